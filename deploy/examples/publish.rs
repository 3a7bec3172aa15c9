//! Publishes and consumes through the C library, without a crate.
//! For a new program, use the crate in deploy/rust, which has many publishes in flight, options and calls.
//!
//! ```sh
//! rustc --edition 2021 -o orders publish.rs
//! ./orders publish URI CHANNEL   # sends each line of stdin; its first word is its id
//! ./orders consume URI CHANNEL   # prints each message, and continues there in the next run
//! ```
use std::ffi::{CStr, CString};
use std::io::{self, Write};
use std::os::raw::{c_char, c_int, c_void};
use std::process::ExitCode;
use std::{env, fmt, ptr, slice};

const TF_OK: c_int = 0;
const TF_ERR_GAP: c_int = 4;
const TF_FOREVER: c_int = -1;
/// Outlasts a restart of the relay.
const TIMEOUT_MS: c_int = 60_000;
/// For the last confirmation, without holding up a shutdown.
const CLOSE_MS: c_int = 5_000;

type Text = *const c_char;
type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

// In the 2024 edition, write `unsafe extern`.
#[link(name = "twofold")]
extern "C" {
    fn tf_relay_connect(out: *mut *mut c_void, uri: Text, options: *const Text, ms: c_int)
        -> c_int;
    fn tf_relay_publish(
        relay: *mut c_void,
        channel: Text,
        body: *const u8,
        len: usize,
        options: *const Text,
        ms: c_int,
    ) -> c_int;
    fn tf_relay_subscribe(relay: *mut c_void, name: Text, options: *const Text, ms: c_int)
        -> c_int;
    fn tf_relay_next(relay: *mut c_void, event: *mut *const c_void, ms: c_int) -> c_int;
    fn tf_relay_confirm(relay: *mut c_void, ms: c_int) -> c_int;
    fn tf_relay_close(relay: *mut c_void, ms: c_int) -> c_int;
    fn tf_event_bytes(event: *const c_void, field: Text, len: *mut usize) -> *const u8;
    fn tf_error_code() -> Text;
    fn tf_error_text() -> Text;
}

/// A failure of the library. `code` is stable, such as "forbidden", "timeout" or "interrupted".
#[derive(Debug)]
pub struct Error {
    pub code: String,
    pub text: String,
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

/// A received message. One that is delivered again has the same `fingerprint`.
pub struct Message {
    pub channel: String,
    pub fingerprint: String,
    pub body: Vec<u8>,
}

/// A connection that reconnects by itself. Its methods block.
pub struct Relay(*mut c_void);

// SAFETY: any thread may use a client, one at a time, which `&mut self` ensures.
unsafe impl Send for Relay {}

impl Relay {
    /// Takes a URI, a remote's name or "local". Does not wait for the relay.
    pub fn connect(uri: &str) -> Result<Self> {
        let uri = CString::new(uri)?;
        let mut client = ptr::null_mut();
        // SAFETY: the arguments outlive the call, and the library keeps no pointer to them.
        check(unsafe { tf_relay_connect(&mut client, uri.as_ptr(), ptr::null(), 0) })?;
        Ok(Self(client))
    }

    /// Returns when the relay has stored the message. After a timeout or an interruption it may
    /// still be stored, and a retry with the same id is safe.
    pub fn publish(&mut self, channel: &str, id: &str, body: &[u8]) -> Result<()> {
        let channel = CString::new(channel)?;
        let (data, len) = (body.as_ptr(), body.len());
        // SAFETY: the client is open, and the arguments outlive the call.
        with_options(&[("id", id)], |options| unsafe {
            tf_relay_publish(self.0, channel.as_ptr(), data, len, options, TIMEOUT_MS)
        })
    }

    /// Continues after the last message that was confirmed under the name `durable`.
    pub fn subscribe(&mut self, channel: &str, durable: &str) -> Result<()> {
        let channel = CString::new(channel)?;
        let options = [
            ("durable", durable),
            ("start", "first"),
            ("wait_for_channel", "yes"),
        ];
        // SAFETY: the client is open, and the arguments outlive the call.
        with_options(&options, |options| unsafe {
            tf_relay_subscribe(self.0, channel.as_ptr(), options, TF_FOREVER)
        })
    }

    /// Waits for a message. Reports those that have expired or were deleted unread on stderr.
    pub fn receive(&mut self) -> Result<Message> {
        let mut event = ptr::null();
        loop {
            // SAFETY: the client is open.
            let result = unsafe { tf_relay_next(self.0, &mut event, TF_FOREVER) };
            match check(result) {
                Ok(()) => break,
                Err(gap) if result == TF_ERR_GAP => eprintln!("{gap}"),
                Err(error) => return Err(error),
            }
        }
        // SAFETY: the event is valid until the next tf_relay_next.
        unsafe {
            Ok(Message {
                channel: String::from_utf8(field(event, "channel")?)?,
                fingerprint: String::from_utf8(field(event, "fingerprint")?)?,
                body: field(event, "body")?,
            })
        }
    }

    /// Marks every received message as done. Does not wait, which would cost a round trip for
    /// each message, so a program that is killed can get the last ones again.
    pub fn confirm(&mut self) -> Result<()> {
        // SAFETY: the client is open.
        check(unsafe { tf_relay_confirm(self.0, 0) })
    }
}

impl Drop for Relay {
    /// Waits until the relay has stored the confirmations.
    fn drop(&mut self) {
        // SAFETY: the client is open, and is not used again.
        unsafe { tf_relay_close(self.0, CLOSE_MS) };
    }
}

fn check(result: c_int) -> Result<()> {
    if result == TF_OK {
        return Ok(());
    }
    // SAFETY: both strings belong to this thread, and are never null.
    let [code, text] = unsafe { [tf_error_code(), tf_error_text()].map(|s| CStr::from_ptr(s)) };
    Err(Box::new(Error {
        code: code.to_string_lossy().into(),
        text: text.to_string_lossy().into(),
    }))
}

/// Passes options as the library takes them: names, values and a final null.
fn with_options(options: &[(&str, &str)], call: impl FnOnce(*const Text) -> c_int) -> Result<()> {
    let mut strings = Vec::new();
    for &(name, value) in options {
        strings.extend([CString::new(name)?, CString::new(value)?]);
    }
    let mut pointers: Vec<Text> = strings.iter().map(|string| string.as_ptr()).collect();
    pointers.push(ptr::null());
    check(call(pointers.as_ptr()))
}

/// Copies a field of an event, which must be valid.
#[deny(unsafe_op_in_unsafe_fn)]
unsafe fn field(event: *const c_void, name: &str) -> Result<Vec<u8>> {
    let name = CString::new(name)?;
    let mut len = 0;
    // SAFETY: the event is valid, and the arguments outlive the call.
    let data = unsafe { tf_event_bytes(event, name.as_ptr(), &mut len) };
    if data.is_null() {
        return Err(format!("an event has no field {name:?}").into());
    }
    // SAFETY: the event holds `len` bytes at `data`.
    Ok(unsafe { slice::from_raw_parts(data, len) }.to_vec())
}

fn publish(uri: &str, channel: &str) -> Result<()> {
    let mut relay = Relay::connect(uri)?;
    for line in io::stdin().lines() {
        let line = line?;
        let id = line.split(' ').next().unwrap_or_default();
        relay.publish(channel, id, line.as_bytes())?;
        writeln!(io::stdout(), "stored {id}")?;
    }
    Ok(())
}

fn consume(uri: &str, channel: &str) -> Result<()> {
    let mut relay = Relay::connect(uri)?;
    relay.subscribe(channel, "orders-rust")?;
    loop {
        let message = relay.receive()?;
        // Your work goes here. If it fails, the next run gets this message again.
        let text = String::from_utf8_lossy(&message.body);
        writeln!(io::stdout(), "{} {text:?}", message.fingerprint)?;
        relay.confirm()?;
    }
}

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    let result = match args.as_slice() {
        [command, uri, channel] if command == "publish" => publish(uri, channel),
        [command, uri, channel] if command == "consume" => consume(uri, channel),
        _ => Err("usage: orders publish|consume URI CHANNEL".into()),
    };
    if let Err(error) = result {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
