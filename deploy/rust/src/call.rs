use crate::client::Client;
use crate::library::{Event, Handle, Payload, Settings, Verb};
use crate::{Call, Error, Pending, Relay, Result};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The result of a call: either a body with any references, or one object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Answer {
    /// The data.
    pub body: Vec<u8>,
    /// The references that accompany the data.
    pub references: Vec<Reference>,
    /// An object, instead of both.
    pub object: Option<Reference>,
}

impl Answer {
    /// An answer that has only a body.
    pub fn data(body: impl Into<Vec<u8>>) -> Self {
        Self {
            body: body.into(),
            ..Self::default()
        }
    }

    /// An answer that is a reference or an exported object.
    pub fn object(object: &Reference) -> Self {
        Self {
            object: Some(object.clone()),
            ..Self::default()
        }
    }

    fn read(client: &Arc<Client>, event: &Event) -> Self {
        let has_object = event.number("object\0") != 0;
        Self {
            body: event.bytes("data\0"),
            references: Reference::read_all(client, event),
            object: has_object.then(|| Reference::read(client, event)),
        }
    }
}

/// The permission to call one object. It works while its connection is open, and is given up when
/// its last clone is dropped. References to the same object are equal.
#[derive(Clone)]
pub struct Reference(pub(crate) Arc<Hold>);

pub(crate) struct Hold {
    pub client: Arc<Client>,
    pub number: u64,
    release: fn(&Handle, u64),
}

impl Drop for Hold {
    fn drop(&mut self) {
        (self.release)(&self.client.handle, self.number);
    }
}

impl Reference {
    /// Calls the object, like [`Relay::call`].
    pub fn call(&self, method: &str, body: impl AsRef<[u8]>) -> Pending<Answer> {
        self.call_with(method, body, Call::new())
    }

    /// Like [`call`](Self::call), with options.
    pub fn call_with(
        &self,
        method: &str,
        body: impl AsRef<[u8]>,
        options: Call,
    ) -> Pending<Answer> {
        let client = &self.0.client;
        numbers_of(client, &options.references).map_or_else(Pending::failed, |passed| {
            let args = Payload::new(body.as_ref(), &passed);
            let verb = Verb::CallObject(self.0.number, method, args);
            client.request(verb, &options.settings, Answer::read)
        })
    }

    pub(crate) fn new(client: &Arc<Client>, number: u64, release: fn(&Handle, u64)) -> Self {
        Self(Arc::new(Hold {
            client: client.clone(),
            number,
            release,
        }))
    }

    pub(crate) fn read_all(client: &Arc<Client>, event: &Event) -> Vec<Self> {
        let hold = |number| Self::new(client, number, Handle::drop_reference);
        event.references().map(hold).collect()
    }

    pub(crate) fn number_in(&self, client: &Arc<Client>) -> Result<u64> {
        if Arc::ptr_eq(&self.0.client, client) {
            Ok(self.0.number)
        } else {
            Err(Error::library(
                "usage",
                "the reference belongs to another connection",
            ))
        }
    }

    fn read(client: &Arc<Client>, event: &Event) -> Self {
        Self::new(client, event.number("object\0"), Handle::drop_reference)
    }
}

impl PartialEq for Reference {
    fn eq(&self, other: &Self) -> bool {
        other.number_in(&self.0.client) == Ok(self.0.number)
    }
}

impl Eq for Reference {}

impl fmt::Debug for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reference").field(&self.0.number).finish()
    }
}

pub(crate) fn numbers_of(client: &Arc<Client>, passed: &[Reference]) -> Result<Vec<u64>> {
    passed.iter().map(|each| each.number_in(client)).collect()
}

impl Relay {
    /// Calls the object that is served under a name. A call is never repeated. Dropping the future
    /// withdraws it, unless it has left.
    pub fn call(&self, name: &str, method: &str, body: impl AsRef<[u8]>) -> Pending<Answer> {
        self.call_with(name, method, body, Call::new())
    }

    /// Like [`call`](Self::call), with options. A call never starts after its [`Call::timeout`].
    pub fn call_with(
        &self,
        name: &str,
        method: &str,
        body: impl AsRef<[u8]>,
        options: Call,
    ) -> Pending<Answer> {
        numbers_of(self.client(), &options.references).map_or_else(Pending::failed, |passed| {
            let verb = Verb::Call(name, method, Payload::new(body.as_ref(), &passed));
            self.client().request(verb, &options.settings, Answer::read)
        })
    }

    /// A reference to the object that has this name now.
    pub fn lookup(&self, name: &str) -> Pending<Reference> {
        self.lookup_within(name, Duration::MAX)
    }

    /// Like [`lookup`](Self::lookup), with a timeout.
    pub fn lookup_within(&self, name: &str, timeout: Duration) -> Pending<Reference> {
        let settings = Settings::within(timeout);
        self.client()
            .request(Verb::Lookup(name), &settings, Reference::read)
    }
}
