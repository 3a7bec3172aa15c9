//! The failures of publishes whose outcome the program has not read.
use crate::{lock, Error, Result};
use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex};

#[derive(Default)]
pub struct Uncollected(Mutex<State>);

#[derive(Default)]
struct State {
    serials: u64,
    /// Those whose future still exists.
    held: BTreeMap<u64, Failure>,
    /// The first of the others, and their number.
    lost: Option<(Error, u64)>,
    /// Publishes that were withdrawn before their future was polled, which is often a mistake.
    discarded: u64,
    /// Publishes that a close has ended before their future was polled.
    ended: u64,
}

struct Failure {
    error: Error,
    is_awaited: bool,
}

impl State {
    fn lose(&mut self, failure: Failure) {
        self.lost.get_or_insert((failure.error, 0)).1 += 1;
    }
}

impl Uncollected {
    /// Ignores a cancellation, which the program has chosen, and a close, which has its own error.
    pub fn add(self: &Arc<Self>, error: &Error, is_awaited: bool) -> Option<Claim> {
        if error.code == "cancelled" && !is_awaited {
            lock(&self.0).discarded += 1;
        }
        if error.code == "closed" && !is_awaited {
            lock(&self.0).ended += 1;
        }
        if error.code == "cancelled" || error.code == "closed" {
            return None;
        }
        let mut state = lock(&self.0);
        state.serials += 1;
        let (serial, error) = (state.serials, error.clone());
        state.held.insert(serial, Failure { error, is_awaited });
        Some(Claim {
            failures: self.clone(),
            serial,
        })
    }

    pub fn discarded(&self) -> u64 {
        lock(&self.0).discarded
    }

    pub fn ended_by_close(&self) -> u64 {
        lock(&self.0).ended
    }

    /// Reports those whose future was dropped.
    pub fn take_abandoned(&self) -> Result<()> {
        match lock(&self.0).lost.take() {
            None => Ok(()),
            Some((mut error, count)) => {
                let first = error.message;
                error.message = format!("unchecked publishes failed: {count}; the first: {first}");
                Err(error)
            }
        }
    }

    /// Reports all, except those that a task has been woken for.
    pub fn take_all(&self) -> Result<()> {
        let mut state = lock(&self.0);
        for failure in mem::take(&mut state.held).into_values() {
            if !failure.is_awaited {
                state.lose(failure);
            }
        }
        drop(state);
        self.take_abandoned()
    }
}

/// Exists for as long as the program can collect a failure.
pub struct Claim {
    failures: Arc<Uncollected>,
    serial: u64,
}

impl Claim {
    pub fn collect(self) {
        lock(&self.failures.0).held.remove(&self.serial);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut state = lock(&self.failures.0);
        if let Some(failure) = state.held.remove(&self.serial) {
            state.lose(failure);
        }
    }
}
