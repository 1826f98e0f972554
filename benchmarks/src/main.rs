//! Measures clusters. They run in virtual time, and their results repeat exactly, except those of
//! chitchat: its random numbers have no seed.
#![forbid(unsafe_code)]

mod chitchat;
mod join;

use std::process::{ExitCode, Termination};

use clap::{Parser, Subcommand};
use conformance_runner::cluster::{Cluster, FORGERIES, Mixed, Setup, mixed, send_forgeries};
use conformance_runner::implementation::reference::REFERENCE_NODE_COMMAND;
use conformance_runner::verdict::{CaseError, Verdict};
use simulation::random::{Probability, Stream};
use simulation::time::Micros;

/// A write that has not reached all nodes by then counts as lost.
const TIME_LIMIT: Micros = Micros::seconds(60);

/// Measures clusters of the repository's nodes in virtual time.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    measurement: Measurement,
    /// Implementations of the nodes, in turn
    #[arg(long, global = true, value_delimiter = ',', default_value = "rust")]
    mix: Vec<String>,
}

#[derive(Subcommand)]
enum Measurement {
    /// Time until a write reaches all nodes, and traffic of idle nodes, compared with chitchat 0.13
    Broadcast {
        #[arg(long, value_delimiter = ',', default_value = "30,200")]
        nodes: Vec<usize>,
        /// In percent
        #[arg(long, value_delimiter = ',', default_value = "0,25")]
        loss: Vec<u32>,
        #[arg(long, default_value_t = 20)]
        writes: usize,
    },
    /// Time until all nodes mark a killed node DEAD
    FailureDetection {
        #[arg(long, default_value_t = 30)]
        nodes: usize,
        #[arg(long, default_value_t = 20)]
        runs: u64,
    },
    /// How often nodes that are paused for 2 to 4 s are marked DEAD
    Pauses {
        #[arg(long, default_value_t = 30)]
        nodes: usize,
        #[arg(long, default_value_t = 200)]
        pauses: usize,
    },
    /// Time in which a new process loads 65,536 keys from another one over loopback
    Join {
        #[arg(long, default_value_t = 65_536)]
        keys: usize,
    },
    /// Effects of 1,000 forged datagrams per second for ten seconds
    ForgedDatagrams {
        #[arg(long, default_value_t = 12)]
        nodes: usize,
    },
}

fn main() -> ExitCode {
    // The suite starts the Rust node by running the current binary with this argument.
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == REFERENCE_NODE_COMMAND) {
        return mumbai_gossip::cli::main(["mumbai-gossip".into()].into_iter().chain(arguments));
    }
    measure(Arguments::parse()).report()
}

fn measure(Arguments { measurement, mix }: Arguments) -> Result<(), String> {
    if let Measurement::Join { keys } = measurement {
        return mix.iter().try_for_each(|name| join::measure(name, keys));
    }
    let mut adapter = mixed(&mix)?;
    let measured = match measurement {
        Measurement::Broadcast { nodes, loss, writes } => {
            broadcast(&mut adapter, &nodes, &loss, writes)
        }
        Measurement::FailureDetection { nodes, runs } => kill(&mut adapter, nodes, runs),
        Measurement::Pauses { nodes, pauses } => pause(&mut adapter, nodes, pauses),
        Measurement::ForgedDatagrams { nodes } => forged_datagrams(&mut adapter, nodes),
        Measurement::Join { .. } => Ok(()),
    };
    measured.map_err(|error| format!("{:?}", Verdict::from(error)))
}

/// An idle cluster in which all members are ALIVE.
fn settled(adapter: &mut Mixed, setup: Setup) -> Result<Cluster<'_>, CaseError> {
    let mut cluster = Cluster::new(adapter, setup)?;
    cluster.run_for(Micros::seconds(1))?;
    match cluster.run_until(TIME_LIMIT, |cluster| Ok(cluster.all_alive()))? {
        Some(_) => cluster.run_for(Micros::seconds(10))?,
        None => return Err(CaseError::Invalid("the nodes did not all become ALIVE".to_owned())),
    }
    Ok(cluster)
}

/// The results for one kind of node.
pub struct Broadcasts {
    /// Time in which each write reached all nodes; `None` if it did not.
    pub times: Vec<Option<Micros>>,
    /// Bytes per node and second without writes.
    pub idle: f64,
}

impl Broadcasts {
    fn row(&self, name: &str, nodes: usize, loss: u32) {
        let times: Vec<f64> = self.times.iter().flatten().map(|t| t.as_seconds() * 1e3).collect();
        let mean = times.iter().sum::<f64>() / times.len().max(1) as f64;
        let max = times.iter().copied().fold(0.0, f64::max);
        let (done, all) = (times.len(), self.times.len());
        println!(
            "| {nodes} | {loss} % | {name} | {mean:.0} ms | {max:.0} ms | {done} of {all} | {:.0} |",
            self.idle
        );
    }
}

fn broadcast(
    adapter: &mut Mixed,
    nodes: &[usize],
    loss: &[u32],
    writes: usize,
) -> Result<(), CaseError> {
    println!(
        "| nodes | loss | | write to all nodes, mean | maximum | reached all nodes | idle bytes/s per node |\n|---|---|---|---|---|---|---|"
    );
    for &nodes in nodes {
        for &loss in loss {
            let mut setup = Setup::new(nodes, 7);
            setup.link.loss = Probability::new(f64::from(loss) / 100.0).unwrap_or_default();
            let chitchat = chitchat::measure(&setup, writes)
                .map_err(|error| CaseError::Invalid(format!("{error:#}")))?;
            mumbai_gossip(adapter, setup, writes)?.row("mumbai-gossip", nodes, loss);
            chitchat.row("chitchat", nodes, loss);
        }
    }
    Ok(())
}

fn mumbai_gossip(
    adapter: &mut Mixed,
    setup: Setup,
    writes: usize,
) -> Result<Broadcasts, CaseError> {
    let nodes = setup.nodes;
    let mut random = Stream::new(setup.seed, "writes");
    let mut cluster = settled(adapter, setup)?;
    let before = cluster.bytes;
    cluster.run_for(Micros::seconds(10))?;
    let idle = (cluster.bytes - before) as f64 / 10.0 / nodes as f64;
    let mut times = Vec::new();
    for number in 0..writes {
        cluster.run_for(Micros::millis(1_000 + u64::from(random.below(1_000))))?;
        cluster.reports.clear();
        let (at, writer, key) =
            (cluster.now(), random.below(nodes as u32) as usize, format!("key-{number}"));
        cluster.set(writer, &key, number)?;
        cluster.run_until(TIME_LIMIT, |cluster| Ok(cluster.spread(at, writer, &key).is_some()))?;
        times.push(cluster.spread(at, writer, &key));
    }
    Ok(Broadcasts { times, idle })
}

fn kill(adapter: &mut Mixed, nodes: usize, runs: u64) -> Result<(), CaseError> {
    let mut times = Vec::new();
    for seed in 0..runs {
        let mut cluster = settled(adapter, Setup::new(nodes, seed))?;
        let (victim, began) = (nodes / 2, cluster.now());
        cluster.kill(victim)?;
        let address = cluster.nodes()[victim].address;
        let is_dead = |cluster: &Cluster<'_>| {
            let mut others = cluster.nodes().iter().filter(|node| node.is_up());
            others.all(|node| node.members.get(&address).is_none_or(|state| state == "DEAD"))
        };
        cluster.run_until(TIME_LIMIT, |cluster| Ok(is_dead(cluster)))?;
        times.push(cluster.now().since(began).as_seconds());
    }
    let mean = times.iter().sum::<f64>() / times.len() as f64;
    let max = times.iter().copied().fold(0.0, f64::max);
    println!(
        "{nodes} nodes, {runs} runs: all nodes mark a killed node DEAD after {mean:.1} s on average, {max:.1} s at most"
    );
    Ok(())
}

fn pause(adapter: &mut Mixed, nodes: usize, pauses: usize) -> Result<(), CaseError> {
    let mut random = Stream::new(1, "pauses");
    let mut cluster = settled(adapter, Setup::new(nodes, 1))?;
    cluster.reports.clear();
    let mut paused: Vec<(Micros, usize)> = Vec::new();
    for _ in 0..pauses {
        let next = cluster.now() + Micros::millis(u64::from(random.below(2_000)));
        paused.sort();
        while let Some(&(until, node)) = paused.first().filter(|(until, _)| *until <= next) {
            cluster.run_for(until.since(cluster.now()))?;
            cluster.resume(node)?;
            paused.remove(0);
        }
        cluster.run_for(next.since(cluster.now()))?;
        let node = random.below(nodes as u32) as usize;
        if cluster.nodes()[node].is_up() {
            cluster.pause(node);
            paused.push((next + Micros::millis(2_000 + u64::from(random.below(2_000))), node));
        }
    }
    let deaths = cluster.reports.iter().filter(|report| report.event["to"] == "DEAD").count();
    println!("{nodes} nodes, {pauses} pauses of 2 to 4 s: {deaths} times marked DEAD");
    Ok(())
}

/// The forgeries of [`send_forgeries`], by kind.
const FORGED: [&str; FORGERIES as usize] = [
    "heartbeats",
    "entries",
    "invented members",
    "identities at other addresses",
    "restarts",
    "leave messages",
    "answers",
    "heartbeats in the name of a member",
];

fn forged_datagrams(adapter: &mut Mixed, nodes: usize) -> Result<(), CaseError> {
    println!("| forged | live members marked DEAD | all ALIVE again after |\n|---|---|---|");
    for kind in (0..FORGERIES).map(Some).chain([None]) {
        let mut cluster = settled(adapter, Setup::new(nodes, 1))?;
        send_forgeries(&mut cluster, kind, 10_000, Micros::seconds(10))?;
        let healed = cluster.run_until(TIME_LIMIT, |cluster| Ok(cluster.all_alive()))?;
        let name = kind.map_or("all of these", |kind| FORGED[kind as usize]);
        let healed =
            healed.map_or("never".to_owned(), |time| format!("{:.1} s", time.as_seconds()));
        println!("| {name} | {} | {healed} |", cluster.wrong_deaths.len());
    }
    Ok(())
}
