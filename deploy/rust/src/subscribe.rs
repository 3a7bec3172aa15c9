use crate::client::{Client, Listener};
use crate::library::{self, Event, Handle, Verb};
use crate::options::OnGap;
use crate::pending::{block_on, pending, Latch, Resolver};
use crate::{lock, Error, Pending, Relay, Result, Subscribe};
use std::collections::{BTreeMap, VecDeque};
use std::future::Future;
use std::ops::Range;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use std::{fmt, mem, thread};

/// A backlog yields to the executor this often. tokio may look at its timers and signals only after
/// 61 yields.
const TIME_SLICE: Duration = Duration::from_millis(1);

/// A message that was stored in a channel.
#[derive(Clone)]
pub struct Message {
    /// The channel's name.
    pub channel: String,
    /// Its number in the channel.
    pub seq: u64,
    /// The published bytes.
    pub body: Vec<u8>,
    /// The metadata, or nothing.
    pub meta: Vec<u8>,
    /// The same whenever this message is delivered again.
    pub fingerprint: String,
    /// Names this stored copy.
    pub uid: String,
    /// The sender's id for it.
    pub client_id: String,
    /// The node id of the sender's key.
    pub sender: String,
    /// When it was stored.
    pub time: SystemTime,
    /// When it expires.
    pub expires: Option<SystemTime>,
    /// After a bridge: its number at the source.
    pub source_seq: Option<u64>,
    /// After a bridge: when the source stored it.
    pub source_time: Option<SystemTime>,
    handle: Arc<Handle>,
    history: u64,
    deadline: u64,
}

impl Message {
    /// Marks the message as finished. The stored position moves only past finished messages. This
    /// does not wait; closing does. False: the subscription is not durable, or the connection is closed.
    pub fn done(&self) -> bool {
        self.handle.done(self.history, self.seq)
    }

    /// Like [`done`](Self::done), but also finishes the channel's earlier messages.
    pub fn confirm(&self) -> bool {
        self.handle.confirm(self.history, self.seq)
    }

    fn read(client: &Client, event: &Event) -> Self {
        let time = |ms| UNIX_EPOCH.checked_add(Duration::from_millis(ms));
        let optional = |field| Some(event.number(field)).filter(|&number| number != 0);
        let source_seq = optional("source_seq\0");
        let expires_ms = optional("expires_ms\0");
        Self {
            channel: event.text("channel\0"),
            seq: event.number("seq\0"),
            body: event.bytes("body\0"),
            meta: event.bytes("meta\0"),
            fingerprint: event.text("fingerprint\0"),
            uid: event.text("id\0"),
            client_id: event.text("client_id\0"),
            sender: event.text("sender\0"),
            time: time(event.number("timestamp_ms\0")).unwrap_or(UNIX_EPOCH),
            expires: expires_ms.and_then(time),
            source_seq,
            source_time: source_seq.and_then(|_| time(optional("source_time\0")?)),
            handle: client.handle.clone(),
            history: event.number("history\0"),
            deadline: expires_ms.map_or(0, |_| event.number("deadline\0")),
        }
    }

    fn has_expired(&self) -> bool {
        self.handle.has_passed(self.deadline)
    }

    /// Finishes a message that has expired in the buffer.
    fn skip(self) -> Gap {
        self.done();
        Gap {
            channel: self.channel,
            seqs: self.seq..self.seq + 1,
            code: "expired".into(),
            message: format!("message {} was skipped: \"expired\"", self.seq),
        }
    }
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Message")
            .field("channel", &self.channel)
            .field("seq", &self.seq)
            .field("body", &self.body)
            .finish_non_exhaustive()
    }
}

/// Messages that cannot be delivered, or a channel that a pattern has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The channel's name.
    pub channel: String,
    /// The skipped messages. It is empty if they are unknown.
    pub seqs: Range<u64>,
    /// Such as `trimmed`, `expired`, `epoch` or `deleted`.
    pub code: String,
    /// An explanation for a person.
    pub message: String,
}

impl Gap {
    fn read(event: &Event) -> Self {
        Self {
            channel: event.text("channel\0"),
            seqs: event.number("first\0")..event.number("seq\0"),
            code: event.text("code\0"),
            message: event.text("text\0"),
        }
    }
}

enum Item {
    Message(Message),
    Gap(Gap),
}

#[derive(Default)]
struct Inbox {
    items: VecDeque<Item>,
    end: Option<Result<()>>,
    /// The end of the consumer's time slice. `None`: it has just yielded or waited.
    yield_at: Option<Instant>,
    /// By the number of their future.
    wakers: BTreeMap<u64, Waker>,
}

struct Feed {
    client: Arc<Client>,
    on_gap: Option<OnGap>,
    inbox: Mutex<Inbox>,
    ended: Latch,
}

impl Feed {
    fn change(&self, change: impl FnOnce(&mut Inbox)) {
        let mut inbox = lock(&self.inbox);
        change(&mut inbox);
        let wakers = mem::take(&mut inbox.wakers);
        drop(inbox);
        wakers.into_values().for_each(Waker::wake);
    }

    fn push(&self, item: Item) {
        self.change(|inbox| {
            if inbox.end.is_none() {
                inbox.items.push_back(item);
            }
        });
    }

    fn end(&self, outcome: Result<()>) {
        self.change(|inbox| {
            if matches!(&outcome, Err(error) if error.code == "taken_over") {
                inbox.items.clear(); // the successor gets them
            }
            inbox.end = Some(outcome.clone());
        });
        self.ended.set(outcome);
    }

    fn must_yield(&self) -> bool {
        let now = Instant::now();
        let mut inbox = lock(&self.inbox);
        let is_due = now >= *inbox.yield_at.get_or_insert(now + TIME_SLICE);
        if is_due {
            inbox.yield_at = None;
        }
        is_due && !inbox.items.is_empty()
    }

    fn pop(&self, cookie: u64, future: u64, waker: &Waker) -> Poll<Result<Option<Item>>> {
        if self.client.is_closing() {
            return Poll::Ready(Ok(None));
        }
        let mut inbox = lock(&self.inbox);
        if let Some(item) = inbox.items.pop_front() {
            self.client.handle.taken(cookie);
            return Poll::Ready(Ok(Some(item)));
        }
        if let Some(end) = inbox.end.clone() {
            return Poll::Ready(end.map(|()| None));
        }
        inbox.yield_at = None;
        inbox.wakers.insert(future, waker.clone());
        Poll::Pending
    }

    fn report(&self, gap: Gap) {
        match &self.on_gap {
            Some(on_gap) => on_gap(gap),
            None => eprintln!("twofold: channel {:?}: {}", gap.channel, gap.message),
        }
    }
}

struct Subscriber {
    feed: Arc<Feed>,
    opening: Mutex<Option<(Resolver<Subscription>, Relay)>>,
}

impl Listener for Subscriber {
    fn has_closures(&self) -> bool {
        self.feed.on_gap.is_some()
    }

    fn take(&self, client: &Arc<Client>, event: &Event) {
        match event.kind() {
            library::ACTIVITY => self.feed.push(Item::Message(Message::read(client, event))),
            library::GAP => self.feed.push(Item::Gap(Gap::read(event))),
            library::DONE => self.feed.end(Ok(())),
            library::SUBSCRIBED => {
                if let Some((resolver, relay)) = lock(&self.opening).take() {
                    resolver.resolve(Ok(Subscription {
                        relay,
                        futures: 0,
                        cookie: event.number("cookie\0"),
                        feed: self.feed.clone(),
                    }));
                }
            }
            _ => {}
        }
    }

    fn fail(&self, error: Error) {
        match lock(&self.opening).take() {
            Some((resolver, _)) => resolver.resolve(Err(error)),
            None => self.feed.end(error.unless_closed()),
        }
    }
}

impl Relay {
    /// Subscribes to a channel, or to a pattern such as `car/*`.
    pub fn subscribe(&self, name: &str, mut options: Subscribe) -> Pending<Subscription> {
        if options.settings.has("durable") {
            options.settings.set_default("start", "first"); // libtwofold 0.8 has another default
        }
        let client = self.client();
        let (resolver, subscription) = pending();
        let feed = Arc::new(Feed {
            client: client.clone(),
            on_gap: options.on_gap,
            inbox: Mutex::default(),
            ended: Latch::default(),
        });
        let opening = Mutex::new(Some((resolver, self.clone())));
        let subscriber = Arc::new(Subscriber { feed, opening });
        let cookie = client.submit(Verb::Subscribe(name), &options.settings, subscriber);
        subscription.cancelled_by_drop(client.handle.clone(), cookie)
    }
}

/// The messages of a channel or a pattern. Beyond a few MiB, those that are unread stay at the
/// relay. Dropping it closes it.
pub struct Subscription {
    relay: Relay,
    futures: u64,
    cookie: u64,
    feed: Arc<Feed>,
}

impl Subscription {
    /// The next message, or `None` once the subscription or its connection is closed. An error, such
    /// as `taken_over`, is final. Dropping the future loses nothing.
    #[allow(clippy::should_implement_trait)] // it is named like that of a stream
    pub fn next(&mut self) -> Next {
        self.futures += 1;
        Next {
            number: self.futures,
            shares_thread: true,
            cookie: self.cookie,
            feed: self.feed.clone(),
        }
    }

    /// Discards the unread messages, and waits for the confirmations while a route works. Messages
    /// that were taken can still be finished.
    pub fn close(&self) -> Pending<()> {
        self.feed.change(|inbox| {
            inbox.items.clear();
            inbox.end = Some(Ok(()));
        });
        self.relay.client().handle.cancel(self.cookie);
        self.feed.ended.future()
    }

    /// Like [`close`](Self::close), but fails with `timeout` after this time. The confirmations may
    /// still be stored.
    pub fn close_within(&self, timeout: Duration) -> Pending<()> {
        let closed = self.close();
        let (resolver, outcome) = pending();
        let explain = |mut error: Error| {
            if error.code == "timeout" {
                error.message = "the last confirmations may not be stored".into();
                error.sent = true;
            }
            error
        };
        let timer = move || resolver.resolve(block_on(closed, Some(timeout)).map_err(explain));
        match thread::Builder::new().spawn(timer) {
            Ok(_) => outcome,
            Err(cause) => Pending::failed(Error::library(
                "io",
                format!("cannot start a thread: {cause}"),
            )),
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        drop(self.close());
    }
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription").finish_non_exhaustive()
    }
}

/// The future of [`Subscription::next`].
#[must_use = "it takes a message only when it is awaited"]
pub struct Next {
    shares_thread: bool,
    number: u64,
    cookie: u64,
    feed: Arc<Feed>,
}

impl Next {
    /// Blocks this thread until the result is known.
    pub fn wait(mut self) -> Result<Option<Message>> {
        self.shares_thread = false;
        block_on(self, None)
    }

    /// Like [`wait`](Self::wait), but fails with `timeout` after this time. Nothing is lost then.
    pub fn wait_timeout(mut self, timeout: Duration) -> Result<Option<Message>> {
        self.shares_thread = false;
        block_on(self, Some(timeout))
    }
}

impl Future for Next {
    type Output = Result<Option<Message>>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            if self.shares_thread && self.feed.must_yield() {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            match self.feed.pop(self.cookie, self.number, context.waker())? {
                Poll::Ready(Some(Item::Gap(gap))) => self.feed.report(gap),
                Poll::Ready(Some(Item::Message(message))) if message.has_expired() => {
                    self.feed.report(message.skip())
                }
                Poll::Ready(Some(Item::Message(message))) => return Poll::Ready(Ok(Some(message))),
                Poll::Ready(None) => return Poll::Ready(Ok(None)),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}

impl Drop for Next {
    fn drop(&mut self) {
        let waker = lock(&self.feed.inbox).wakers.remove(&self.number);
        drop(waker); // outside the lock, since it may own a task
    }
}
