//! `consume URI` prints each order. The next run with the same app.key continues there.
//!
//! The standard library cannot handle signals, so Ctrl-C can repeat the last orders. To avoid that,
//! let your runtime's signal handling call `close` on a clone of the relay, which ends the loop.
use std::{env, error::Error};
use twofold::{Options, Subscribe};

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let uri = env::args().nth(1).ok_or("usage: consume URI")?;
    let options = Options::new().identity("app.key").no_wait();
    let relay = options.connect(&uri).wait()?;
    let position = Subscribe::new().durable("shipping").start_first();
    let mut orders = relay.subscribe("orders", position).wait()?;
    while let Some(m) = orders.next().wait()? {
        // Your work goes here. If it fails, the next run gets this message again.
        println!("{} {:?}", m.fingerprint, String::from_utf8_lossy(&m.body));
        m.done();
    }
    Ok(relay.close().wait()?)
}
