//! `consume URI` prints each order. The next run with the same app.key continues there.
//!
//! A signal only sets a flag, so that the current order is finished before the connection closes.
//! A close from another thread would refuse its `done`, and the next run would repeat it. In an
//! async program, select between `orders.next()` and your runtime's signal instead.
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{env, error::Error, os::raw::c_int, time::Duration};
use twofold::{Options, Subscribe};

static IS_STOPPING: AtomicBool = AtomicBool::new(false);

/// The standard library has no signal handling. A crate such as `ctrlc` can replace this function.
fn stop_at_signals() {
    const SIGINT: c_int = 2;
    const SIGTERM: c_int = 15;
    // In the 2024 edition, this block starts with `unsafe extern "C"`.
    extern "C" {
        fn signal(number: c_int, handler: extern "C" fn(c_int)) -> usize;
    }
    extern "C" fn stop(_: c_int) {
        IS_STOPPING.store(true, Relaxed);
    }
    for number in [SIGINT, SIGTERM] {
        // SAFETY: the handler only stores to an atomic.
        unsafe { signal(number, stop) };
    }
}

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let uri = env::args().nth(1).ok_or("usage: consume URI")?;
    let options = Options::new().identity("app.key").no_wait();
    let relay = options.connect(&uri).wait()?;
    let position = Subscribe::new().durable("shipping");
    let mut orders = relay.subscribe("orders", position).wait()?;
    stop_at_signals();
    while !IS_STOPPING.load(Relaxed) {
        let m = match orders.next().wait_timeout(Duration::from_millis(200)) {
            Err(error) if error.code == "timeout" => continue,
            outcome => outcome?.ok_or("the subscription is closed")?,
        };
        // Your work goes here. If it fails, the next run gets this message again.
        println!("{} {:?}", m.fingerprint, String::from_utf8_lossy(&m.body));
        m.done();
    }
    Ok(relay.close().wait()?)
}
