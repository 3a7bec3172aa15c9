use crate::library::Handle;
use crate::uncollected::{Claim, Uncollected};
use crate::{lock, Error, Result};
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use std::{fmt, mem};

struct Slot<T> {
    outcome: Option<Result<T>>,
    waker: Option<Waker>,
    claim: Option<Claim>,
}

/// The outcome of an operation that has started. Dropping it withdraws a call that has not left.
/// A publish goes on, unless it has [`withdraw_on_drop`](crate::Options::withdraw_on_drop).
#[must_use = "the operation has started, but its failure would go unnoticed"]
pub struct Pending<T> {
    slot: Arc<Mutex<Slot<T>>>,
    to_cancel: Option<(Arc<Handle>, u64)>,
}

pub(crate) struct Resolver<T>(Arc<Mutex<Slot<T>>>);

pub(crate) fn pending<T>() -> (Resolver<T>, Pending<T>) {
    let slot = Arc::new(Mutex::new(Slot {
        outcome: None,
        waker: None,
        claim: None,
    }));
    (
        Resolver(slot.clone()),
        Pending {
            slot,
            to_cancel: None,
        },
    )
}

impl<T> Resolver<T> {
    pub fn resolve(&self, outcome: Result<T>) {
        let mut slot = lock(&self.0);
        slot.outcome = Some(outcome);
        let waker = slot.waker.take();
        drop(slot);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Also records the failure, until the program reads it.
    pub fn fail_recorded(&self, error: Error, failures: &Arc<Uncollected>) {
        let mut slot = lock(&self.0);
        slot.claim = failures.add(&error, slot.waker.is_some());
        drop(slot);
        self.resolve(Err(error));
    }

    fn is_awaited(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

impl<T> Pending<T> {
    /// Blocks this thread until the outcome is known.
    pub fn wait(self) -> Result<T> {
        block_on(self, None)
    }

    /// A connection, subscription or server always needs this, since it would be dropped when it
    /// arrives. During an outage, such requests would otherwise pile up.
    pub(crate) fn cancelled_by_drop(mut self, handle: Arc<Handle>, cookie: u64) -> Self {
        self.to_cancel = Some((handle, cookie));
        self
    }

    pub(crate) fn failed(error: Error) -> Self {
        let (resolver, outcome) = pending();
        resolver.resolve(Err(error));
        outcome
    }
}

impl<T> Future for Pending<T> {
    type Output = Result<T>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Result<T>> {
        let this = self.get_mut();
        let mut slot = lock(&this.slot);
        match slot.outcome.take() {
            Some(outcome) => {
                this.to_cancel = None;
                if let Some(claim) = slot.claim.take() {
                    claim.collect();
                }
                Poll::Ready(outcome)
            }
            None => {
                slot.waker = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl<T> Drop for Pending<T> {
    fn drop(&mut self) {
        if let Some((handle, cookie)) = &self.to_cancel {
            handle.cancel(*cookie);
        }
    }
}

impl<T> fmt::Debug for Pending<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pending").finish_non_exhaustive()
    }
}

/// An outcome that any number of futures can await, also after it has come.
#[derive(Default)]
pub(crate) struct Latch(Mutex<LatchState>);

#[derive(Default)]
struct LatchState {
    outcome: Option<Result<()>>,
    waiting: Vec<Resolver<()>>,
}

impl Latch {
    pub fn future(&self) -> Pending<()> {
        let (resolver, future) = pending();
        let mut state = lock(&self.0);
        if let Some(outcome) = &state.outcome {
            resolver.resolve(outcome.clone());
        } else {
            state.waiting.retain(Resolver::is_awaited);
            state.waiting.push(resolver);
        }
        future
    }

    pub fn set(&self, outcome: Result<()>) {
        let mut state = lock(&self.0);
        state.outcome = Some(outcome.clone());
        let waiting = mem::take(&mut state.waiting);
        drop(state);
        for resolver in waiting {
            resolver.resolve(outcome.clone());
        }
    }
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

pub(crate) fn block_on<T>(
    mut future: impl Future<Output = Result<T>> + Unpin,
    timeout: Option<Duration>,
) -> Result<T> {
    let deadline = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        if let Poll::Ready(outcome) = Pin::new(&mut future).poll(&mut Context::from_waker(&waker)) {
            return outcome;
        }
        match deadline.map(|deadline| deadline.saturating_duration_since(Instant::now())) {
            None => thread::park(),
            Some(Duration::ZERO) => {
                return Err(Error::library("timeout", "nothing arrived in time"))
            }
            Some(left) => thread::park_timeout(left),
        }
    }
}
