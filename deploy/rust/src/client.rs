//! Routes the library's events to the requests that wait for them.
use crate::library::{self, Event, Events, Handle, Settings, Verb};
use crate::options::Callbacks;
use crate::pending::{pending, Latch, Resolver};
use crate::uncollected::Uncollected;
use crate::workers::Workers;
use crate::{lock, Error, Pending, State};
use std::collections::HashMap;
use std::mem;
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The cookie of the first listener.
pub const FIRST_COOKIE: u64 = 1;
/// Handlers of all objects together. Each object's own limit is the library's.
const HANDLER_THREADS: usize = 1024;
/// A few destructors may block without delaying the others.
const CHORE_THREADS: usize = 16;
/// The process may end right after a close. But a destructor may itself wait for that close.
const CHORE_WAIT: Duration = Duration::from_secs(1);

/// Gets the events of one request, up to either `DONE` or a failure.
pub trait Listener: Send + Sync {
    fn take(&self, client: &Arc<Client>, event: &Event);
    fn fail(&self, error: Error);

    /// Whether dropping it can run the program's destructors.
    fn has_closures(&self) -> bool {
        false
    }
}

type Read<T> = fn(&Arc<Client>, &Event) -> T;

/// The listener of a request that has only an outcome.
pub(crate) struct Outcome<T>(pub Resolver<T>, pub Read<T>);

impl<T: Send> Listener for Outcome<T> {
    fn take(&self, client: &Arc<Client>, event: &Event) {
        if event.kind() == library::DONE {
            self.0.resolve(Ok(self.1(client, event)));
        }
    }

    fn fail(&self, error: Error) {
        self.0.resolve(Err(error));
    }
}

pub struct Client {
    pub handle: Arc<Handle>,
    pub handlers: Arc<Workers>,
    reporter: Arc<Workers>,
    /// Runs destructors and prints warnings, either of which could block the event thread.
    chores: Arc<Workers>,
    pub failures: Arc<Uncollected>,
    /// Bytes of `enqueue` that are not known to have room.
    pub ahead: Arc<AtomicUsize>,
    withdraws_on_drop: bool,
    cookies: AtomicU64,
    listeners: Mutex<HashMap<u64, Arc<dyn Listener>>>,
    is_connected: AtomicBool,
    is_closing: AtomicBool,
    stopped: Latch,
}

impl Client {
    pub fn new(handle: Arc<Handle>, settings: &Settings) -> Arc<Self> {
        Arc::new(Self {
            handle,
            handlers: Workers::new(HANDLER_THREADS),
            reporter: Workers::new(1),
            chores: Workers::new(CHORE_THREADS),
            failures: Arc::default(),
            ahead: Arc::default(),
            withdraws_on_drop: settings.withdraws_on_drop,
            cookies: AtomicU64::new(FIRST_COOKIE),
            listeners: Mutex::default(),
            is_connected: AtomicBool::new(false),
            is_closing: AtomicBool::new(false),
            stopped: Latch::default(),
        })
    }

    pub fn is_connected(&self) -> bool {
        self.is_connected.load(Relaxed)
    }

    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Relaxed)
    }

    pub fn close(&self, timeout: Duration) -> Pending<()> {
        self.is_closing.store(true, Relaxed);
        self.handle.close(timeout);
        self.stopped.future()
    }

    pub fn listen(&self, listener: Arc<dyn Listener>) -> u64 {
        let cookie = self.cookies.fetch_add(1, Relaxed);
        lock(&self.listeners).insert(cookie, listener);
        cookie
    }

    pub fn fail(&self, cookie: u64, error: Error) {
        let listener = lock(&self.listeners).remove(&cookie);
        if let Some(listener) = listener {
            listener.fail(error);
            self.retire(listener);
        }
    }

    fn retire(&self, listener: Arc<dyn Listener>) {
        if listener.has_closures() {
            let _ = self.chores.run(move || drop(listener)); // without a thread, it is dropped here
        }
    }

    fn warn(&self, text: String) {
        if let Err(error) = self.chores.run(move || eprintln!("twofold: {text}")) {
            eprintln!("twofold: cannot start a thread for a warning: {error}");
        }
    }

    /// Returns the cookie. Any failure goes to the listener.
    pub fn submit(&self, verb: Verb, settings: &Settings, listener: Arc<dyn Listener>) -> u64 {
        let cookie = self.listen(listener);
        if let Err(error) = self.handle.submit(verb, cookie, settings) {
            self.fail(cookie, error);
        }
        cookie
    }

    /// Dropping the future withdraws the request, unless it has left.
    pub fn request<T: Send + 'static>(
        &self,
        verb: Verb,
        settings: &Settings,
        read: Read<T>,
    ) -> Pending<T> {
        let (resolver, outcome) = pending();
        let cookie = self.submit(verb, settings, Arc::new(Outcome(resolver, read)));
        outcome.cancelled_by_drop(self.handle.clone(), cookie)
    }

    /// Applies the option `withdraw_on_drop` of a publish or of the connection.
    pub fn withdrawable<T>(
        &self,
        outcome: Pending<T>,
        cookie: u64,
        settings: &Settings,
    ) -> Pending<T> {
        if self.withdraws_on_drop || settings.withdraws_on_drop {
            outcome.cancelled_by_drop(self.handle.clone(), cookie)
        } else {
            outcome
        }
    }

    /// Runs the program's callbacks one at a time.
    pub fn report(&self, callback: impl FnOnce() + Send + 'static) {
        if let Err(error) = self.reporter.run(callback) {
            eprintln!("twofold: cannot start a thread for a callback: {error}");
        }
    }

    /// Dispatches events until the client stops.
    pub fn pull(self: Arc<Self>, mut events: Events, callbacks: Callbacks) {
        loop {
            match events.pull() {
                Some(event) if event.kind() == library::STOPPED => {
                    return self.stop(event.error(), &callbacks)
                }
                Some(event) => survive_panic(|| self.dispatch(&event, &callbacks)),
                None => {}
            }
        }
    }

    fn dispatch(self: &Arc<Self>, event: &Event, callbacks: &Callbacks) {
        let cookie = event.number("cookie\0");
        let listener = match event.kind() {
            library::CONNECTED => return self.set_state(None, callbacks),
            library::DISCONNECTED => return self.report_outage(event.error(), callbacks),
            library::REFUSED => return self.report_refusal(event, callbacks),
            library::WARNING => return self.report_warning(event.error(), callbacks),
            library::FAILED => return self.fail(cookie, event.error()),
            library::DONE => lock(&self.listeners).remove(&cookie),
            _ => lock(&self.listeners).get(&cookie).cloned(),
        };
        if let Some(listener) = listener {
            listener.take(self, event);
            if event.kind() == library::DONE {
                self.retire(listener);
            }
        }
    }

    fn set_state(&self, outage: Option<&Error>, callbacks: &Callbacks) {
        let connected = outage.is_none();
        let (code, reason) = outage
            .map(|cause| (cause.code.clone(), cause.message.clone()))
            .unwrap_or_default();
        self.is_connected.store(connected, Relaxed);
        if let Some(on_state) = callbacks.on_state.clone() {
            self.report(move || {
                on_state(State {
                    connected,
                    reason,
                    code,
                })
            });
        }
    }

    fn report_outage(&self, cause: Error, callbacks: &Callbacks) {
        self.set_state(Some(&cause), callbacks);
        if callbacks.on_state.is_none() && cause.code == "wrong_host" {
            self.report(move || eprintln!("twofold: {cause}"));
        }
    }

    fn report_warning(&self, warning: Error, callbacks: &Callbacks) {
        if warning.code != "outage" || callbacks.on_state.is_none() {
            self.warn(warning.message);
        }
    }

    fn report_refusal(&self, event: &Event, callbacks: &Callbacks) {
        let (channel, error) = (event.text("channel\0"), event.error());
        match callbacks.on_refusal.clone() {
            Some(on_refusal) => self.report(move || on_refusal(&channel, error)),
            None => self.warn(error.to_string()),
        }
    }

    fn stop(&self, cause: Error, callbacks: &Callbacks) {
        self.is_connected.store(false, Relaxed);
        let failure = if self.is_closing() {
            Error::closed()
        } else {
            self.set_state(Some(&cause), callbacks);
            cause.clone()
        };
        let listeners = mem::take(&mut *lock(&self.listeners));
        for listener in listeners.into_values() {
            survive_panic(|| listener.fail(failure.clone()));
            self.retire(listener);
        }
        let unchecked = self.failures.take_all();
        if let Err(error) = &unchecked {
            self.warn(error.to_string());
        }
        let ended = self.failures.ended_by_close();
        if ended > 0 && !cause.code.is_empty() {
            self.warn(format!(
                "unchecked publishes had no ack at the close: {ended}"
            ));
        }
        let discarded = self.failures.discarded();
        if discarded > 0 {
            self.warn(format!(
                "withdraw_on_drop cancelled publishes that were never awaited: {discarded}"
            ));
        }
        self.chores.await_idle(CHORE_WAIT);
        self.stopped.set(if cause.code.is_empty() {
            unchecked
        } else {
            Err(cause)
        });
    }
}

/// An executor's waker can panic, and all other futures still need the event thread.
fn survive_panic(work: impl FnOnce()) {
    let _ = panic::catch_unwind(AssertUnwindSafe(work)); // the panic hook has reported it
}
