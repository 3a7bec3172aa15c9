use crate::library::{Event, Settings, Verb};
use crate::{Pending, Publish, Relay};
use std::time::Duration;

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

impl Relay {
    /// Copies the body and starts to publish it. A channel's messages keep the order of their
    /// calls. Once 64 MiB of them wait, further ones fail with `overloaded`.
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
        self.client()
            .request(verb, &options.settings, |_, event| read_ack(event))
    }

    /// Waits until the relay has answered all earlier publishes, or until the spool is empty. It
    /// fails if a message was refused after its publish had ended.
    pub fn flush(&self) -> Pending<()> {
        self.flush_within(Duration::MAX)
    }

    /// Like [`flush`](Self::flush), with a timeout.
    pub fn flush_within(&self, timeout: Duration) -> Pending<()> {
        self.client()
            .request(Verb::Flush, &Settings::within(timeout), |_, _| ())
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
