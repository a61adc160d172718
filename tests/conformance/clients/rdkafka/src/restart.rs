//! The scenario `rolling-restart`. ../README.md describes the lines that it prints.

use std::io::Read;
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::DeliveryResult;
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};
use rdkafka::{ClientContext, Message};

use crate::client::{config, poll, reader, text};
use crate::harness::{end, number_of, Env};

struct Reporter;

impl ClientContext for Reporter {}

impl ProducerContext for Reporter {
    type DeliveryOpaque = usize;

    fn delivery(&self, result: &DeliveryResult<'_>, number: usize) {
        match result {
            Ok(_) => println!("acknowledged {number}"),
            Err((error, _)) => println!("error producer: {error}"),
        }
    }
}

fn repeat(role: &str, every_ms: u64, mut step: impl FnMut(usize) -> Result<(), String>) {
    for number in 0.. {
        let next = Instant::now() + Duration::from_millis(every_ms);
        if let Err(error) = step(number) {
            println!("error {role}: {error}");
        }
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }
}

/// Lists and describes all groups with a new client.
fn describe_groups(env: &Env) -> Result<(), String> {
    let client: BaseConsumer = config(env, &[]).create().map_err(text)?;
    client.fetch_group_list(None, Duration::from_secs(3)).map_err(text)?;
    println!("described");
    Ok(())
}

pub fn rolling_restart(env: &Env) -> ! {
    // Printing panics once the harness is gone.
    std::panic::set_hook(Box::new(|_| std::process::exit(1)));
    let name = env.name("group");
    let mut settings = config(env, &[("enable.idempotence", "true")]);
    settings.set("acks", "all");
    let producer: ThreadedProducer<Reporter> = settings.create_with_context(Reporter).expect("valid settings");
    let consumer = reader(env, &name, "group", &[("enable.auto.commit", "true")]).expect("valid settings");
    let send = |number: usize| {
        let value = number.to_string();
        let record = BaseRecord::with_opaque_to(&name, number).partition((number % 3) as i32).payload(&value);
        producer.send::<str, String>(record).map_err(|(error, _)| text(error))
    };
    let read = |_| poll(&consumer, |message| number_of(message.payload()).map(|number| println!("read {number}"))).map(drop);
    std::thread::scope(|threads| {
        threads.spawn(|| repeat("producer", 20, send));
        threads.spawn(|| repeat("consumer", 0, read));
        threads.spawn(|| repeat("admin", 500, |_| describe_groups(env)));
        let ended = std::io::stdin().read_to_end(&mut Vec::new());
        end(ended.map(|_| ("the input has ended".into(), Vec::new())).map_err(text))
    })
}
