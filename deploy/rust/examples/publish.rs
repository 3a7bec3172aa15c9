//! `publish URI ID TEXT` stores one order, once, however often it runs with the same app.key.
//! In an async program, write `.await` for `.wait()`.
use std::{env, error::Error, time::Duration};
use twofold::{Options, Publish};

const TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let words: Vec<String> = env::args().skip(1).collect();
    let [uri, id, text]: [String; 3] = words.try_into().or(Err("usage: publish URI ID TEXT"))?;
    let options = Options::new().identity("app.key").timeout(TIMEOUT);
    let relay = options.connect(&uri).wait()?;
    let once = Publish::new().id(&id).timeout(TIMEOUT);
    let ack = relay.publish_with("orders", text, once).wait()?;
    println!("stored {id} as message {}", ack.seq);
    Ok(relay.close().wait()?)
}
