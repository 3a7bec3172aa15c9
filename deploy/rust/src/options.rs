//! The options of each operation. The library checks their values when the operation starts.
use crate::library::Settings;
use crate::{Error, Gap, Reference, State};
use std::fmt;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) type OnGap = Arc<dyn Fn(Gap) + Send + Sync>;
pub(crate) type OnDrop = Arc<dyn Fn() + Send + Sync>;
type OnRefusal = Arc<dyn Fn(&str, Error) + Send + Sync>;

#[derive(Clone, Default)]
pub struct Callbacks {
    pub on_state: Option<Arc<dyn Fn(State) + Send + Sync>>,
    pub on_refusal: Option<OnRefusal>,
}

/// The options of a connection.
#[derive(Clone, Default)]
#[must_use]
pub struct Options {
    pub(crate) settings: Settings,
    pub(crate) callbacks: Callbacks,
}

/// The options of a publish.
#[derive(Clone, Default)]
#[must_use]
pub struct Publish {
    pub(crate) settings: Settings,
}

/// The options of a subscription.
#[derive(Clone, Default)]
#[must_use]
pub struct Subscribe {
    pub(crate) settings: Settings,
    pub(crate) on_gap: Option<OnGap>,
}

/// The options of a call.
#[derive(Clone, Default)]
#[must_use]
pub struct Call {
    pub(crate) settings: Settings,
    pub(crate) references: Vec<Reference>,
}

/// The options of a served or exported object.
#[derive(Clone, Default)]
#[must_use]
pub struct Serve {
    pub(crate) settings: Settings,
    pub(crate) on_drop: Option<OnDrop>,
}

macro_rules! common_options {
    ($($name:ident),*) => {$(
        impl $name {
            /// Starts with the defaults.
            pub fn new() -> Self {
                Self::default()
            }

            /// Makes the operation's future fail with `timeout` after this time.
            pub fn timeout(mut self, timeout: Duration) -> Self {
                self.settings.timeout = Some(timeout);
                self
            }

            /// Sets any option of the C library by its name.
            pub fn option(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
                self.settings.set(name, value.as_ref());
                self
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.settings).finish()
            }
        }
    )*};
}

common_options!(Options, Publish, Subscribe, Call, Serve);

impl Options {
    /// The key file, which is created if it is missing. Ids and durable names belong to the key,
    /// so keep the file.
    pub fn identity(self, file: impl AsRef<Path>) -> Self {
        self.option("identity", file.as_ref().as_os_str().as_bytes())
    }

    /// A directory that keeps each message until the relay has it, also for the next process.
    /// A publish then waits only for the local disk, and connecting not at all.
    pub fn spool(self, directory: impl AsRef<Path>) -> Self {
        self.option("spool", directory.as_ref().as_os_str().as_bytes())
    }

    /// Lets connecting finish before the relay is reached.
    pub fn no_wait(self) -> Self {
        self.option("wait", "no")
    }

    /// Makes connecting wait for a relay that refuses the key. Once connected, a client always treats
    /// a refusal as an outage, unless it has `option("stop_when_refused", "yes")`.
    pub fn keep_dialling(self) -> Self {
        self.option("stop_when_refused", "no")
    }

    /// Makes dropping the future of any publish withdraw it like a call, unless it has left or is in
    /// the spool. Use this with a runtime's `timeout` or `select!`.
    pub fn withdraw_on_drop(mut self) -> Self {
        self.settings.withdraws_on_drop = true;
        self
    }

    /// Is told of each change of the connection's state. By default, an outage is printed to stderr
    /// after two seconds.
    pub fn on_state(mut self, report: impl Fn(State) + Send + Sync + 'static) -> Self {
        self.callbacks.on_state = Some(Arc::new(report));
        self
    }

    /// Is told the channel of a message that is refused after its publish has ended, because it was
    /// spooled or had timed out. By default, that is printed to stderr. It is also told, with an
    /// empty channel, of a handler's answer that cannot be sent, and of a lost name.
    pub fn on_refusal(mut self, report: impl Fn(&str, Error) + Send + Sync + 'static) -> Self {
        self.callbacks.on_refusal = Some(Arc::new(report));
        self
    }
}

impl Publish {
    /// Like [`Options::withdraw_on_drop`], for this publish alone.
    pub fn withdraw_on_drop(mut self) -> Self {
        self.settings.withdraws_on_drop = true;
        self
    }

    /// Makes the publish safe to repeat: a channel stores each id of one key once. An id has
    /// characters from `A-Z a-z 0-9 . _ : ~ -`.
    pub fn id(self, id: impl AsRef<str>) -> Self {
        self.option("id", id.as_ref())
    }

    /// Attaches up to 16 KiB to the message.
    pub fn meta(self, meta: impl AsRef<[u8]>) -> Self {
        let halves = meta.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let digits = halves.map(|half| b"0123456789abcdef"[usize::from(half)]);
        self.option("meta_hex", digits.collect::<Vec<u8>>())
    }

    /// Makes subscribers skip the message this long after the call that published it.
    pub fn ttl(self, ttl: Duration) -> Self {
        self.option("ttl", format!("{}ms", ttl.as_millis()))
    }

    /// Makes subscribers skip the message after this time.
    pub fn expires(self, at: SystemTime) -> Self {
        let since_1970 = at.duration_since(UNIX_EPOCH).unwrap_or_default();
        self.option("expires_ms", since_1970.as_millis().max(1).to_string()) // 0 means never
    }

    /// How the channel shares a slow link: `high`, `normal` or `low`.
    pub fn priority(self, class: &str) -> Self {
        self.option("priority", class)
    }

    /// Waits for every route, and fills in the ack's receipt.
    pub fn receipt(self) -> Self {
        self.option("receipt", "yes")
    }
}

impl Subscribe {
    /// Makes the relay keep the position, under this name and the connection's key. The start then
    /// applies only the first time, and its default is `start_first`.
    pub fn durable(self, name: impl AsRef<str>) -> Self {
        self.option("durable", name.as_ref())
    }

    /// Starts at the next new message. This is the default without `durable`.
    pub fn start_new(self) -> Self {
        self.option("start", "new")
    }

    /// Starts at the oldest stored message.
    pub fn start_first(self) -> Self {
        self.option("start", "first")
    }

    /// Starts at the newest stored message.
    pub fn start_last(self) -> Self {
        self.option("start", "last")
    }

    /// Starts at a sequence number.
    pub fn start_seq(self, seq: u64) -> Self {
        self.option("start", seq.to_string())
    }

    /// Starts at the first message that is at most this old.
    pub fn start_ago(self, age: Duration) -> Self {
        self.option("start", format!("{}ms", age.as_millis()))
    }

    /// Takes one worker's part of a pattern's channels. Workers count from 1.
    pub fn share(self, worker: u32, workers: u32) -> Self {
        self.option("share", format!("{worker}/{workers}"))
    }

    /// Is called inside `next` for each gap, in order with the messages. By default, gaps are
    /// printed to stderr.
    pub fn on_gap(mut self, report: impl Fn(Gap) + Send + Sync + 'static) -> Self {
        self.on_gap = Some(Arc::new(report));
        self
    }
}

impl Call {
    /// Has no effect, because dropping a call's future always withdraws it.
    #[doc(hidden)]
    pub fn withdraw_on_drop(self) -> Self {
        self
    }

    /// Passes one more reference or object along with the call.
    pub fn reference(mut self, reference: &Reference) -> Self {
        self.references.push(reference.clone());
        self
    }
}

impl Serve {
    /// Limits the handlers that run at once. The default is 16, and 1 handles calls in order.
    pub fn concurrency(self, handlers: u32) -> Self {
        self.option("concurrency", handlers.to_string())
    }

    /// Is called whenever an exported object's last holder has gone.
    pub fn on_drop(mut self, report: impl Fn() + Send + Sync + 'static) -> Self {
        self.on_drop = Some(Arc::new(report));
        self
    }
}
