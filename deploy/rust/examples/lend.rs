//! `lend URI` lends a door to a second connection, which uses it until it is taken back.
use std::{env, error::Error, time::Duration};
use twofold::{Answer, Call, Relay};

fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let uri = env::args().nth(1).ok_or("usage: lend URI")?;
    let in_time = || Call::new().timeout(Duration::from_secs(60));

    let owner = Relay::connect(&uri).wait()?;
    let door = owner.export(|call| Ok(Answer::data(format!("done: {}", call.method))))?;
    let loan = Answer::object(&door);
    let _desk = owner.serve("desk", move |_| Ok(loan.clone())).wait()?;

    let holder = Relay::connect(&uri).wait()?;
    let answer = holder.call_with("desk", "borrow", "", in_time()).wait()?;
    let borrowed = answer.object.ok_or("the desk has lent nothing")?;
    let answer = borrowed.call_with("unlock", "", in_time()).wait()?;
    println!("{}", String::from_utf8_lossy(&answer.body));

    door.revoke("taken_back", "the loan has ended")?;
    if let Err(error) = borrowed.call_with("unlock", "", in_time()).wait() {
        println!("{error}");
    }
    Ok(())
}
