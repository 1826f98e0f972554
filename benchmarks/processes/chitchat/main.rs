//! A node of chitchat, for `../measure.py load`.
#![forbid(unsafe_code)]

use std::collections::BTreeSet;
use std::error::Error;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, io, thread};

use chitchat::transport::UdpTransport;
use chitchat::{Chitchat, ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion};
use tokio::sync::{Mutex, mpsc};

// The runtime and the input thread are the same as in `../rust`, so that they cost the same.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let [id, host, port, seed_host, seed] = &arguments[..] else {
        return Err("usage: chitchat-node ID HOST PORT SEED-HOST SEED-PORT".into());
    };
    let address = format!("{host}:{port}").parse()?;
    let interval = env::var("BENCHMARK_BROADCAST_INTERVAL").map_or(Ok(1_000), |ms| ms.parse())?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(id.clone(), 0, address),
        cluster_id: "benchmark".to_owned(),
        gossip_interval: Duration::from_millis(interval),
        listen_addr: address,
        seed_nodes: Vec::from_iter((seed != port).then(|| format!("{seed_host}:{seed}"))),
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let handle = chitchat::spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let node = handle.chitchat();
    tokio::spawn(report_members(handle.chitchat()));

    let (sender, mut lines) = mpsc::channel(64);
    thread::spawn(move || {
        let lines = io::stdin().lines().map_while(Result::ok);
        lines.map(|line| sender.blocking_send(line)).all(|sent| sent.is_ok())
    });
    let (recorder, arrivals) = std::sync::mpsc::channel();
    while let Some(line) = lines.recv().await {
        let mut node = node.lock().await;
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["set", key, value] => node.self_node_state().set(key, value),
            ["entries"] => {
                let entries = node.node_states().values().flat_map(|state| state.key_values());
                let entries = entries.map(|(key, value)| format!(" {key}={value}"));
                println!("entries{}", String::from_iter(entries));
            }
            ["record"] => {
                let recorder = recorder.clone();
                let listener = node.subscribe_event("", move |change| {
                    if let Some(Ok(value)) = change.value.split(':').next().map(str::parse::<u64>) {
                        recorder.send((value, micros())).ok();
                    }
                });
                listener.forever();
            }
            ["arrivals"] => {
                let arrivals = arrivals.try_iter().map(|(value, at)| format!(" {value}={at}"));
                println!("arrivals{}", String::from_iter(arrivals));
            }
            _ => return Err(format!("unknown command `{line}`").into()),
        }
    }
    Ok(())
}

/// Reports each member once, when it first counts as live.
async fn report_members(node: Arc<Mutex<Chitchat>>) {
    let mut live = node.lock().await.live_nodes_watcher();
    let mut known = BTreeSet::new();
    loop {
        for member in live.borrow_and_update().keys() {
            if known.insert(member.node_id.clone()) {
                println!("member {} ALIVE {}", member.node_id, micros());
            }
        }
        if live.changed().await.is_err() {
            return;
        }
    }
}

fn micros() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros()
}
