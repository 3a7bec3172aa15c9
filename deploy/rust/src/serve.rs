use crate::call::numbers_of;
use crate::client::{Client, Listener};
use crate::library::{self, Event, Handle, Payload, Verb};
use crate::options::OnDrop;
use crate::pending::{pending, Latch, Resolver};
use crate::{lock, Answer, Error, Pending, Reference, Relay, Result, Serve};
use std::fmt;
use std::ops::Deref;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A call, as its handler gets it. The caller chooses all of it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Request {
    /// The method's name.
    pub method: String,
    /// The arguments.
    pub body: Vec<u8>,
    /// The references that accompany them.
    pub references: Vec<Reference>,
    /// When the caller's timeout ends.
    pub deadline: Option<Instant>,
}

type Handler = Arc<dyn Fn(Request) -> Result<Answer> + Send + Sync>;

struct Service {
    handler: Handler,
    on_drop: Option<OnDrop>,
    opening: Mutex<Option<(Resolver<Server>, Relay)>>,
    ended: Arc<Latch>,
}

impl Service {
    fn start_call(&self, client: &Arc<Client>, event: &Event) {
        let promise = event.number("promise\0");
        let timeout = Duration::from_millis(event.number("timeout_ms\0"));
        let request = Request {
            method: event.text("method\0"),
            body: event.bytes("data\0"),
            references: Reference::read_all(client, event),
            deadline: (!timeout.is_zero()).then(|| Instant::now() + timeout),
        };
        let (handler, own_client) = (self.handler.clone(), client.clone());
        let job = move || {
            let method = request.method.clone();
            if let Err(error) = answer(&own_client, promise, &handler, request) {
                own_client.handle.reject(promise, rejection(&method, error));
            }
        };
        if let Err(cause) = client.handlers.run(job) {
            let error = Error::new("unavailable", format!("cannot start a thread: {cause}"));
            client.handle.reject(promise, error);
        }
    }
}

/// The library's own code would tell the caller that its call never started.
fn rejection(method: &str, error: Error) -> Error {
    if !error.is_from_library {
        return error;
    }
    let cause = error.to_string();
    eprintln!("twofold: the handler of the method {method:?} failed: {cause:?}");
    Error::new("failed", "the handler failed")
}

fn answer(client: &Arc<Client>, promise: u64, handler: &Handler, request: Request) -> Result<()> {
    if matches!(request.deadline, Some(deadline) if deadline <= Instant::now()) {
        return Err(Error::new("call_expired", "no thread was free in time"));
    }
    let answer = panic::catch_unwind(AssertUnwindSafe(|| handler(request)))
        .unwrap_or_else(|_| Err(Error::new("failed", "the handler panicked")))?;
    let passed = numbers_of(client, &answer.references)?;
    let handle = &client.handle;
    match &answer.object {
        None => handle.answer(promise, Payload::new(&answer.body, &passed)),
        Some(object) if answer.body.is_empty() && passed.is_empty() => {
            handle.answer_object(promise, object.number_in(client)?)
        }
        Some(_) => return Err(Error::library("usage", "the answer has an object and data")),
    }
    Ok(())
}

impl Listener for Service {
    fn has_closures(&self) -> bool {
        true
    }

    fn take(&self, client: &Arc<Client>, event: &Event) {
        match event.kind() {
            library::CALLED => self.start_call(client, event),
            library::DONE => self.ended.set(Ok(())),
            library::DROPPED => {
                if let Some(on_drop) = self.on_drop.clone() {
                    client.report(move || on_drop());
                }
            }
            library::PUBLISHED => {
                if let Some((resolver, relay)) = lock(&self.opening).take() {
                    resolver.resolve(Ok(Server {
                        relay,
                        cookie: event.number("cookie\0"),
                        ended: self.ended.clone(),
                    }));
                }
            }
            _ => {}
        }
    }

    fn fail(&self, error: Error) {
        match lock(&self.opening).take() {
            Some((resolver, _)) => resolver.resolve(Err(error)),
            None => self.ended.set(error.unless_closed()),
        }
    }
}

impl Relay {
    /// Serves an object under a name, also after each reconnection. The handler runs on the
    /// connection's own threads, where it may block. An error from [`Error::new`] reaches the caller.
    /// Any other, such as that of a nested call, is printed and becomes the code `failed`, like a panic.
    ///
    /// A call that leads back to the same object needs a further free handler. Give it a timeout, or
    /// all handlers can wait for each other.
    pub fn serve<H>(&self, name: &str, handler: H) -> Pending<Server>
    where
        H: Fn(Request) -> Result<Answer> + Send + Sync + 'static,
    {
        self.serve_with(name, handler, Serve::new())
    }

    /// Like [`serve`](Self::serve), with options.
    pub fn serve_with<H>(&self, name: &str, handler: H, options: Serve) -> Pending<Server>
    where
        H: Fn(Request) -> Result<Answer> + Send + Sync + 'static,
    {
        if options.on_drop.is_some() {
            return Pending::failed(Error::library(
                "usage",
                "on_drop is only for exported objects",
            ));
        }
        let client = self.client();
        let (resolver, server) = pending();
        let service = Arc::new(Service {
            handler: Arc::new(handler),
            on_drop: None,
            opening: Mutex::new(Some((resolver, self.clone()))),
            ended: Arc::default(),
        });
        let cookie = client.submit(Verb::Serve(name), &options.settings, service);
        server.cancelled_by_drop(client.handle.clone(), cookie)
    }

    /// Creates an object without a name, with a handler like that of [`serve`](Self::serve).
    pub fn export<H>(&self, handler: H) -> Result<Object>
    where
        H: Fn(Request) -> Result<Answer> + Send + Sync + 'static,
    {
        self.export_with(handler, Serve::new())
    }

    /// Like [`export`](Self::export), with options.
    pub fn export_with<H>(&self, handler: H, options: Serve) -> Result<Object>
    where
        H: Fn(Request) -> Result<Answer> + Send + Sync + 'static,
    {
        let client = self.client();
        let cookie = client.listen(Arc::new(Service {
            handler: Arc::new(handler),
            on_drop: options.on_drop,
            opening: Mutex::default(),
            ended: Arc::default(),
        }));
        match client.handle.export(cookie, &options.settings) {
            Ok(number) => Ok(Object {
                reference: Reference::new(client, number, Handle::release),
                cookie,
            }),
            Err(error) => {
                client.fail(cookie, error.clone());
                Err(error)
            }
        }
    }
}

/// Serves an object under a name, until it is closed or dropped.
#[must_use = "dropping it withdraws the name"]
pub struct Server {
    relay: Relay,
    cookie: u64,
    ended: Arc<Latch>,
}

impl Server {
    /// Waits until serving has ended. That is no error if the server or its connection was closed.
    pub fn ended(&self) -> Pending<()> {
        self.ended.future()
    }

    /// Withdraws the name, and waits for that while a route works. Running handlers can still answer.
    pub fn close(&self) -> Pending<()> {
        self.relay.client().handle.cancel(self.cookie);
        self.ended()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.close());
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").finish_non_exhaustive()
    }
}

/// An exported object, which is passed like a [`Reference`]. It lives until it is closed, or until
/// neither the program nor any holder refers to it.
#[derive(Clone, Debug)]
pub struct Object {
    reference: Reference,
    cookie: u64,
}

impl Object {
    /// Makes all further calls fail with this code, of 1 to 64 bytes, and message, of up to 256.
    pub fn revoke(&self, code: &str, message: &str) -> Result<()> {
        let hold = &self.reference.0;
        hold.client.handle.revoke(hold.number, false, code, message)
    }

    /// Also frees the object's entries at the relays, so its references lose their identity.
    pub fn revoke_hard(&self, code: &str, message: &str) -> Result<()> {
        let hold = &self.reference.0;
        hold.client.handle.revoke(hold.number, true, code, message)
    }

    /// Revokes and deletes the object.
    pub fn close(&self) {
        self.reference.0.client.handle.cancel(self.cookie);
    }
}

impl Deref for Object {
    type Target = Reference;

    fn deref(&self) -> &Reference {
        &self.reference
    }
}
