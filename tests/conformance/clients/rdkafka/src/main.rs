//! The conformance program of rdkafka: see ../README.md.

mod access;
mod client;
mod cluster;
mod groups;
mod harness;
mod records;
mod restart;

use harness::{end, Env};

fn main() {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, scenario, bootstrap, prefix] = arguments.as_slice() else {
        eprintln!("usage: conformance-rdkafka SCENARIO BOOTSTRAP PREFIX");
        std::process::exit(2)
    };
    let env = Env { bootstrap: bootstrap.clone(), prefix: prefix.clone(), login: None };
    if scenario == "rolling-restart" {
        restart::rolling_restart(&env)
    }
    std::thread::spawn(|| {
        std::thread::sleep(std::time::Duration::from_secs(80));
        end(Err("not done within 80 s".into()))
    });
    end(match scenario.as_str() {
        "keyed" => records::keyed(&env),
        "round-robin" => records::round_robin(&env),
        "headers" => records::headers(&env),
        "large-messages" => records::large_messages(&env),
        "idempotent" => records::idempotent(&env),
        "transactions" => cluster::transactions(&env),
        "rebalance" => groups::rebalance(&env),
        "seek-pause-offsets-for-times" => groups::seek_pause_offsets_for_times(&env),
        "commit-and-resume" => groups::commit_and_resume(&env),
        "admin" => cluster::admin_requests(&env),
        "gaps" => records::gaps(&env),
        "leader-killed" => cluster::leader_killed(&env),
        "topic-recreated" => cluster::topic_recreated(&env),
        "group-protocol-classic" => groups::protocol(&env, "classic"),
        "group-protocol-consumer" => groups::protocol(&env, "consumer"),
        "sasl-scram" => access::sasl_scram(&env),
        "sasl-oauthbearer" => access::sasl_oauthbearer(&env),
        "refused-topic" => access::refused_topic(&env),
        "refused-group" => access::refused_group(&env),
        other => match other.strip_prefix("compression-") {
            Some(codec) => records::compression(&env, codec),
            None => Err(format!("no such scenario: {other}")),
        },
    })
}
