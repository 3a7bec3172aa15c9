//! Checks the crate on single-threaded tokio, for test_language_packages.py. The argument names the check.
use std::sync::mpsc;
use std::time::Duration;
use std::{env, thread};
use tokio::time::{sleep, timeout};
use twofold::*;

const MOMENT: Duration = Duration::from_millis(20);

/// Needs a backlog of 300 in `news`. A slow machine only makes the timer come sooner.
async fn backlog() -> Result<()> {
    let relay = Relay::connect("local").await?;
    let mut news = relay
        .subscribe("news", Subscribe::new().start_first())
        .await?;
    news.next().await?;
    let consume = async {
        for _ in 0..100 {
            thread::sleep(MOMENT / 4); // the work
            news.next().await.unwrap();
        }
    };
    assert!(timeout(MOMENT, consume).await.is_err(), "no timer fired");
    Ok(())
}

/// Needs an outage between its two lines of output.
async fn withdrawal(options: Options) -> Result<()> {
    let relay = options.connect("local").await?;
    println!("connected");
    while relay.is_connected() {
        sleep(MOMENT).await;
    }
    assert!(timeout(MOMENT, relay.publish("news", "late"))
        .await
        .is_err());
    assert!(timeout(MOMENT, relay.call("desk", "hang", ""))
        .await
        .is_err());
    drop(relay.call_with("desk", "hang", "", Call::new().withdraw_on_drop()));
    drop(relay.publish("news", "never polled"));
    relay.lookup_within("desk", MOMENT).await.unwrap_err(); // the client has seen all drops by then
    println!("withdrawn");
    relay.publish("news", "wanted").await?;
    relay.call("desk", "echo", "").await?;
    relay.close_within(Duration::MAX).await
}

struct Guard(Relay, mpsc::SyncSender<Result<Ack>>);

impl Drop for Guard {
    fn drop(&mut self) {
        self.1
            .send(self.0.publish("news", "released").wait())
            .unwrap();
        panic!("a bug in a destructor");
    }
}

async fn destructor() -> Result<()> {
    let relay = Relay::connect("local").await?;
    let (sender, outcomes) = mpsc::sync_channel(1);
    let guard = Guard(relay.clone(), sender);
    drop(relay.export(move |_| Ok(Answer::data(guard.0.id())))?);
    outcomes.recv().unwrap()?;
    relay.publish("news", "after").await?;
    relay.close_within(Duration::MAX).await
}

fn main() -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    match env::args().nth(1).unwrap().as_str() {
        "backlog" => runtime.block_on(backlog()),
        "default" => runtime.block_on(withdrawal(Options::new())),
        "withdraw_on_drop" => runtime.block_on(withdrawal(Options::new().withdraw_on_drop())),
        _ => runtime.block_on(destructor()),
    }
}
