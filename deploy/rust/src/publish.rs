use crate::client::{Client, Listener};
use crate::library::{self, Event, Settings, Verb};
use crate::pending::{pending, Resolver};
use crate::uncollected::Uncollected;
use crate::{lock, Error, Pending, Publish, Relay};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// This many bytes of `enqueue` go ahead without the library's word that they have room. Otherwise
/// each message would take two thread switches, and a sync of its own in a spool.
const AHEAD_MAX: usize = 1 << 20;
/// Charged for a message, besides its body.
const MESSAGE_BYTES: usize = 512;

/// Says that a message is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Ack {
    /// Its number in the channel, or 0 if it is in a spool.
    pub seq: u64,
    /// An earlier publish with this id had stored it.
    pub duplicate: bool,
    /// One entry for each route, after [`Publish::receipt`].
    pub receipt: Vec<RouteCopy>,
}

/// How a message fared on one route.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteCopy {
    /// `stream` or `datagram`.
    pub kind: String,
    /// `delivered`, `left_out`, `failed` or `unconfirmed`.
    pub state: String,
    /// Why it was left out or has failed.
    pub reason: String,
}

struct Publication {
    ack: Resolver<Ack>,
    failures: Arc<Uncollected>,
}

impl Listener for Publication {
    fn take(&self, _: &Arc<Client>, event: &Event) {
        if event.kind() == library::DONE {
            self.ack.resolve(Ok(read_ack(event)));
        }
    }

    fn fail(&self, error: Error) {
        self.ack.fail_recorded(error, &self.failures);
    }
}

/// The listener of an `enqueue`.
struct Admission {
    /// Until the program may go on.
    waiter: Mutex<Option<Resolver<()>>>,
    /// Its part of `ahead`.
    bytes: AtomicUsize,
    ahead: Arc<AtomicUsize>,
    failures: Arc<Uncollected>,
}

impl Admission {
    fn release_bytes(&self) {
        self.ahead.fetch_sub(self.bytes.swap(0, Relaxed), Relaxed);
    }

    fn admit(&self) {
        let waiter = lock(&self.waiter).take();
        if let Some(waiter) = waiter {
            waiter.resolve(Ok(()));
        }
    }
}

impl Listener for Admission {
    fn take(&self, _: &Arc<Client>, event: &Event) {
        if matches!(event.kind(), library::ROOM | library::DONE) {
            self.release_bytes();
            self.admit();
        }
    }

    fn fail(&self, error: Error) {
        self.release_bytes();
        let waiter = lock(&self.waiter).take();
        match waiter {
            Some(waiter) => waiter.fail_recorded(error, &self.failures),
            None => drop(self.failures.add(&error, false)),
        }
    }
}

struct Flush(Resolver<()>);

impl Listener for Flush {
    fn take(&self, client: &Arc<Client>, event: &Event) {
        if event.kind() != library::DONE {
            return;
        }
        match client.failures.take_abandoned() {
            Ok(()) => self.0.resolve(Ok(())),
            Err(error) => self.0.fail_recorded(error, &client.failures), // it may be dropped too
        }
    }

    fn fail(&self, error: Error) {
        self.0.resolve(Err(error));
    }
}

impl Relay {
    /// Copies the body and starts to publish it. A channel's messages keep the order of their
    /// calls. Once 64 MiB of them wait, further ones fail with `overloaded`; see
    /// [`enqueue`](Self::enqueue). If the future is dropped, a flush or the close reports a failure.
    pub fn publish(&self, channel: &str, body: impl AsRef<[u8]>) -> Pending<Ack> {
        self.publish_with(channel, body, Publish::new())
    }

    /// Like [`publish`](Self::publish), with options.
    pub fn publish_with(
        &self,
        channel: &str,
        body: impl AsRef<[u8]>,
        options: Publish,
    ) -> Pending<Ack> {
        let verb = Verb::Publish(channel, body.as_ref());
        let client = self.client();
        let (ack, outcome) = pending();
        let failures = client.failures.clone();
        let publication = Arc::new(Publication { ack, failures });
        let cookie = client.submit(verb, &options.settings, publication);
        client.withdrawable(outcome, cookie, &options.settings)
    }

    /// Publishes, and waits only while the channel's queue is full. The message keeps its place in
    /// the order. A later failure is reported by [`flush`](Self::flush) or the close. It needs
    /// libtwofold 0.8.
    pub fn enqueue(&self, channel: &str, body: impl AsRef<[u8]>, options: Publish) -> Pending<()> {
        let (client, body) = (self.client(), body.as_ref());
        let settings = options.option("wait_for_room", "yes").settings;
        let bytes = body.len() + MESSAGE_BYTES;
        let may_go_ahead = client.ahead.fetch_add(bytes, Relaxed) + bytes <= AHEAD_MAX;
        let (waiter, room) = pending();
        let admission = Arc::new(Admission {
            waiter: Mutex::new(Some(waiter)),
            bytes: AtomicUsize::new(bytes),
            ahead: client.ahead.clone(),
            failures: client.failures.clone(),
        });
        let cookie = client.submit(Verb::Publish(channel, body), &settings, admission.clone());
        if may_go_ahead {
            admission.admit();
        }
        client.withdrawable(room, cookie, &settings)
    }

    /// Waits until the relay has answered all earlier publishes, or until the spool is empty. It
    /// fails if a message was refused after its publish had ended, or if a publish has failed whose
    /// future was dropped.
    pub fn flush(&self) -> Pending<()> {
        self.flush_within(Duration::MAX)
    }

    /// Like [`flush`](Self::flush), with a timeout.
    pub fn flush_within(&self, timeout: Duration) -> Pending<()> {
        let (client, settings) = (self.client(), Settings::within(timeout));
        let (resolver, outcome) = pending();
        let cookie = client.submit(Verb::Flush, &settings, Arc::new(Flush(resolver)));
        client.withdrawable(outcome, cookie, &settings)
    }
}

fn read_ack(event: &Event) -> Ack {
    let read_copy = |route| {
        Some(RouteCopy {
            kind: event.copy(route, "kind\0")?,
            state: event.copy(route, "state\0")?,
            reason: event.copy(route, "reason\0")?,
        })
    };
    Ack {
        seq: event.number("seq\0"),
        duplicate: event.number("duplicate\0") != 0,
        receipt: (0..).map_while(read_copy).collect(),
    }
}
