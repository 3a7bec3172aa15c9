//! Drives the Rust crate for language_packages.py, which describes the commands.
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::{mpsc, Arc, Mutex};
use std::task::{Context, Wake};
use std::time::{Duration, UNIX_EPOCH};
use std::{io, thread};
use twofold::*;

static RELAY: Mutex<Option<Relay>> = Mutex::new(None);
static BORROWED: Mutex<Option<Reference>> = Mutex::new(None);
static LENT: Mutex<Option<Object>> = Mutex::new(None);

fn get<T: Clone>(place: &Mutex<Option<T>>) -> T {
    place.lock().unwrap().clone().unwrap()
}

fn set<T>(place: &Mutex<Option<T>>, value: T) {
    *place.lock().unwrap() = Some(value);
}

/// Like a real executor, this one needs futures that are `Send + 'static`.
struct Task {
    future: Mutex<Option<Pin<Box<dyn Future<Output = ()> + Send>>>>,
    ready: mpsc::SyncSender<Arc<Task>>,
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.ready.send(self.clone()).unwrap();
    }
}

fn poll(task: Arc<Task>) {
    let (mut place, waker) = (task.future.lock().unwrap(), task.clone().into());
    if let Some(mut future) = place.take() {
        let state = future.as_mut().poll(&mut Context::from_waker(&waker));
        *place = state.is_pending().then_some(future);
    }
}

fn reply(tag: &str, outcome: Result<String>) {
    let words = outcome.unwrap_or_else(|e| format!("error {} {} {}", e.code, e.sent, e.message));
    println!("{tag} {words}");
}

fn show(data: &[u8]) -> String {
    data.iter()
        .fold("x".into(), |text, byte| format!("{text}{byte:02x}"))
}

fn body(word: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&word[at..at + 2], 16).unwrap();
    match word.parse() {
        Ok(size) => vec![0; size],
        Err(_) => (1..word.len()).step_by(2).map(byte).collect(),
    }
}

fn number(word: &str) -> usize {
    word.trim_start_matches("timeout=").parse().unwrap()
}

fn ms(word: &str) -> Duration {
    Duration::from_millis(number(word) as u64)
}

macro_rules! options {
    ($kind:ident, $args:expr $(, $name:literal => $set:expr)*) => {
        $args.iter().filter_map(|word| word.split_once('=')).fold($kind::new(), |options, (name, value)| {
            match name {
                "timeout" => options.timeout(ms(value)),
                $($name => $set(options, value),)*
                _ => options.option(name, value),
            }
        })
    };
}

fn handle(call: Request) -> Result<Answer> {
    match call.method.as_str() {
        "lend" => {
            let options = Serve::new().on_drop(|| println!("dropped"));
            set(&LENT, get(&RELAY).export_with(handle, options)?);
            Ok(Answer::object(&get::<Object>(&LENT)))
        }
        "give" => get(&RELAY).export(handle).map(|gift| Answer::object(&gift)),
        "forward" => call.references[0].call("echo", call.body).wait(),
        "recognize" => Ok(Answer::data(
            (call.references[0] == *get(&LENT)).to_string(),
        )),
        "refuse" => Err(Error::new("sold_out", "no tea")),
        "swell" => Ok(Answer::data(vec![0; 2 << 20])),
        "delegate" => get(&RELAY).call("desk/absent", "echo", "").wait(),
        "crash" => panic!("a bug"),
        "hang" => {
            println!("hanging");
            loop {
                thread::park();
            }
        }
        _ => Ok(Answer {
            references: call.references,
            ..Answer::data(call.body)
        }),
    }
}

fn repeat<T>(count: &str, window: usize, start: impl Fn(&Relay) -> Pending<T>) -> Result<()> {
    let (relay, mut flight) = (get(&RELAY), VecDeque::new());
    for _ in 0..number(count) {
        flight.push_back(start(&relay));
        if flight.len() == window {
            flight.pop_front().unwrap().wait()?;
        }
    }
    flight
        .into_iter()
        .try_for_each(|each| each.wait().map(drop))
}

/// A dropped future ends only its wait, and a subscription keeps its connection.
async fn check_drops() -> Result<String> {
    let relay = RELAY.lock().unwrap().take().unwrap();
    let mut news = relay.subscribe("news", Subscribe::new()).await?;
    drop(news.next());
    drop(relay.publish("news", "kept"));
    drop(relay);
    let m = news.next().await?.unwrap();
    assert_eq!(m.body, b"kept");
    Ok(String::new())
}

#[derive(Default)]
struct Driver {
    subs: Vec<Subscription>,
    server: Option<Server>,
    taken: Vec<Message>,
    kept: Option<Pending<Ack>>,
}

impl Driver {
    fn next(&mut self, timeout: Option<&&str>) -> Result<Message> {
        let next = self.subs.last_mut().unwrap().next();
        let message = next.wait_timeout(timeout.map_or(Duration::MAX, |word| ms(word)))?;
        message.ok_or_else(|| Error::new("closed", ""))
    }

    fn run(&mut self, verb: &str, args: &[&str]) -> Result<String> {
        match verb {
            "connect" if args.contains(&"plain") => set(&RELAY, Relay::connect(args[0]).wait()?),
            "connect" => {
                let options = options!(Options, args)
                    .on_state(|state| println!("connected {} {}", state.connected, state.code))
                    .on_refusal(|channel, error| println!("refused {channel} {}", error.code));
                set(&RELAY, options.connect(args[0]).wait()?);
            }
            "subscribe" => {
                let options = options!(Subscribe, args).on_gap(|gap| {
                    let (first, count) = (gap.seqs.start, gap.seqs.count());
                    println!("gap {} {} {first} {count}", gap.channel, gap.code);
                });
                self.subs
                    .push(get(&RELAY).subscribe(args[0], options).wait()?);
            }
            "next" => {
                let m = self.next(args.first())?;
                self.taken.push(m.clone());
                let time = m.time.duration_since(UNIX_EPOCH).unwrap().as_millis();
                let content = [m.channel, m.seq.to_string(), show(&m.body), show(&m.meta)];
                let names = [m.fingerprint, m.uid, m.client_id, m.sender];
                return Ok(format!("{} {time}", [content, names].concat().join(" ")));
            }
            "done" => return Ok(self.taken[number(args[0])].done().to_string()),
            "confirm" => return Ok(self.taken[number(args[0])].confirm().to_string()),
            "unsubscribe" if args.is_empty() => self.subs.last().unwrap().close().wait()?,
            "unsubscribe" => self.subs.last().unwrap().close_within(ms(args[0])).wait()?,
            "expiry" => {
                let expires = self.taken.last().unwrap().expires.unwrap_or(UNIX_EPOCH);
                let since_1970 = expires.duration_since(UNIX_EPOCH).unwrap();
                return Ok(since_1970.as_millis().to_string());
            }
            "abandon" => drop(get(&RELAY).publish(args[0], body(args[1]))),
            "keep" => self.kept = Some(get(&RELAY).publish(args[0], body(args[1]))),
            "collect" => drop(self.kept.take().unwrap().wait()?),
            "stream" => {
                for n in 0..number(args[1]) {
                    let options = Publish::new().id(format!("n{n}"));
                    get(&RELAY)
                        .enqueue(args[0], body(args[2]), options)
                        .wait()?;
                    println!("queued {n}");
                }
            }
            "flush" => get(&RELAY).flush().wait()?,
            "close" if args.is_empty() => get(&RELAY).close().wait()?,
            "close" => get(&RELAY).close_within(ms(args[0])).wait()?,
            "serve" => {
                let options = options!(Serve, args);
                self.server = Some(get(&RELAY).serve_with(args[0], handle, options).wait()?);
            }
            "withdraw" => self.server.take().unwrap().close().wait()?,
            "lookup" => set(&BORROWED, get(&RELAY).lookup(args[0]).wait()?),
            "drop" | "forget" => *BORROWED.lock().unwrap() = None,
            "revoke" => get(&LENT).revoke("taken_back", "")?,
            "flood" => repeat(args[1], 1000, |relay| relay.publish(args[0], body(args[2])))?,
            "borrow" => repeat(args[1], 50, |relay| relay.call(args[0], "give", ""))?,
            "drain" => {
                for _ in 0..number(args[0]) {
                    self.next(None)?.done();
                }
            }
            _ => panic!("unknown command {verb}"),
        }
        Ok(String::new())
    }
}

fn publish(args: &[&str]) -> impl Future<Output = Result<String>> {
    let ttl = |options: Publish, value| options.ttl(ms(value));
    let meta = |options: Publish, value| options.meta(body(value));
    let options = options!(Publish, args, "ttl" => ttl, "meta" => meta);
    let pending = get(&RELAY).publish_with(args[0], body(args[1]), options);
    async {
        let ack = pending.await?;
        Ok(format!(
            "{} {} {}",
            ack.seq,
            ack.duplicate,
            ack.receipt.len()
        ))
    }
}

fn call(args: &[&str]) -> impl Future<Output = Result<String>> {
    let pass = |options: Call, _| options.reference(&get(&BORROWED));
    let options = options!(Call, args, "passes" => pass);
    let pending = match args[0] {
        "@" => get(&BORROWED).call_with(args[1], body(args[2]), options),
        name => get(&RELAY).call_with(name, args[1], body(args[2]), options),
    };
    async {
        let answer = pending.await?;
        if let Some(object) = answer.object {
            set(&BORROWED, object);
        }
        Ok(format!(
            "{} {}",
            show(&answer.body),
            answer.references.len()
        ))
    }
}

fn main() {
    let mut driver = Driver::default();
    let (ready, tasks) = mpsc::sync_channel(4096);
    thread::spawn(move || tasks.iter().for_each(poll));
    for line in io::stdin().lines().map(io::Result::unwrap) {
        let words: Vec<&str> = line.split(' ').collect();
        let (tag, args) = (words[0].to_string(), &words[2..]);
        let outcome: Pin<Box<dyn Future<Output = _> + Send>> = match words[1] {
            "publish" => Box::pin(publish(args)),
            "call" => Box::pin(call(args)),
            "check_online" => Box::pin(check_drops()),
            verb => {
                reply(&tag, driver.run(verb, args));
                continue;
            }
        };
        let future = Box::pin(async move { reply(&tag, outcome.await) });
        Arc::new(Task {
            future: Mutex::new(Some(future)),
            ready: ready.clone(),
        })
        .wake();
    }
}
