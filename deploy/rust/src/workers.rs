//! Threads for the program's handlers and callbacks, which may block and may use the connection.
use crate::lock;
use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;
use std::{io, thread};

/// Long enough that a steady load starts no threads.
const IDLE: Duration = Duration::from_secs(2);

type Job = Box<dyn FnOnce() + Send>;

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    threads: usize,
    idle: usize,
    is_awaited: bool,
}

pub struct Workers {
    limit: usize,
    state: Mutex<State>,
    arrived: Condvar,
    finished: Condvar,
}

impl Workers {
    pub fn new(limit: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            state: Mutex::default(),
            arrived: Condvar::new(),
            finished: Condvar::new(),
        })
    }

    pub fn run(self: &Arc<Self>, job: impl FnOnce() + Send + 'static) -> io::Result<()> {
        let mut state = lock(&self.state);
        if state.jobs.len() >= state.idle && state.threads < self.limit {
            let workers = self.clone();
            thread::Builder::new()
                .name("twofold-worker".into())
                .spawn(move || workers.work())?;
            state.threads += 1;
        }
        state.jobs.push_back(Box::new(job));
        drop(state);
        self.arrived.notify_one();
        Ok(())
    }

    /// Waits until all jobs have finished, or until the timeout.
    pub fn await_idle(&self, timeout: Duration) {
        let mut state = lock(&self.state);
        state.is_awaited = true;
        let is_busy = |state: &mut State| !state.jobs.is_empty() || state.idle < state.threads;
        drop(self.finished.wait_timeout_while(state, timeout, is_busy));
    }

    fn work(&self) {
        while let Some(job) = self.take() {
            let _ = panic::catch_unwind(AssertUnwindSafe(job)); // the panic hook has reported it
        }
    }

    fn take(&self) -> Option<Job> {
        let mut state = lock(&self.state);
        state.idle += 1;
        if state.is_awaited {
            self.finished.notify_all();
        }
        let (mut state, _) = self
            .arrived
            .wait_timeout_while(state, IDLE, |state| state.jobs.is_empty())
            .unwrap_or_else(PoisonError::into_inner);
        state.idle -= 1;
        if state.jobs.is_empty() {
            state.threads -= 1;
        }
        state.jobs.pop_front()
    }
}
