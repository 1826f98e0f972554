//! The options that select implementations and set their limits.

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use super::{init, times};
use crate::implementation::build::checkout;
use crate::implementation::command::{CommandLine, show};
use crate::implementation::node::placeholders;
use crate::implementation::{
    self, Implementation, Limits, Needs, NodeSource, Shutdown, Source, absent, built_in,
    check_profiles, names,
};
use crate::run::{NotRun, Part};
use crate::udp::slowdown;

const EXAMPLE: &str =
    "mumbai-conformance run -- ./my-node --id {id} --host {host} --port {port} --seed {seed}";

/// The options that select node processes, which `interop` shares with the other commands.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct NodeOptions {
    /// Test this implementation: rust, java, python, mixed (simulated clusters of all three), or an
    /// implementation file such as `init` writes (repeatable) [default in a checkout of the suite:
    /// all reference nodes]
    #[arg(long = "impl", value_name = "NAME|FILE")]
    implementations: Vec<String>,
    /// Test the node that this command starts, with placeholders such as {port} (repeatable)
    #[arg(long, value_name = "COMMAND")]
    wire: Vec<String>,
    /// Name each --wire or --adapter in reports, in order [default: the executable's name]
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// Claim these profiles for --wire or --adapter [default: the adapter's profiles, or
    /// core,membership]
    #[arg(long = "profile", value_name = "PROFILE,…", value_delimiter = ',',
        value_parser = |name: &str| Ok::<_, String>(name.trim().to_owned()))]
    profiles: Vec<String>,
    /// Wait this long for the first response of a new node or adapter, in seconds or as in 2m
    #[arg(long, value_name = "TIME", default_value_t = Limits::default().start.as_secs(),
        value_parser = times::timeout)]
    start_timeout: u64,
    /// Stop nodes with SIGTERM unless a test needs a crash, and adapters by closing their input, so
    /// that coverage tools can write their results
    #[arg(long)]
    graceful_stop: bool,
    /// The command that starts a node, unquoted, as an alternative to --wire:
    /// mumbai-conformance run -- ./my-node --id {id} --port {port}
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

#[derive(Debug, Clone, clap::Args)]
pub(super) struct ImplementationOptions {
    #[command(flatten)]
    nodes: NodeOptions,
    /// Test a node that is already running, and skip the test cases that must start one. Never use
    /// a production node: the suite sends it members, entries and invalid datagrams
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["wire", "command"])]
    target: Option<String>,
    /// Test the adapter that this command starts; see `spec adapter` (repeatable). One --wire and
    /// one --adapter count as one implementation
    #[arg(long, value_name = "COMMAND")]
    adapter: Vec<String>,
    /// Wait this long for each response of an adapter, in seconds or as in 2m. By default, the
    /// suite waits 10 seconds, or longer if the machine is busy
    #[arg(long, value_name = "TIME", value_parser = times::timeout)]
    answer_timeout: Option<u64>,
}

impl NodeOptions {
    /// Returns whether the options name any implementation.
    pub(super) fn names_any(&self) -> bool {
        [&self.implementations, &self.wire, &self.command].iter().any(|given| !given.is_empty())
    }
}

impl From<NodeOptions> for ImplementationOptions {
    fn from(nodes: NodeOptions) -> Self {
        Self { nodes, target: None, adapter: Vec::new(), answer_timeout: None }
    }
}

impl ImplementationOptions {
    /// The selected implementations, and those of this repository that are missing here.
    pub(super) fn select(&self) -> Result<(Vec<Implementation>, Vec<NotRun>), String> {
        let mut selected = Vec::new();
        for wanted in &self.nodes.implementations {
            selected.push(named(wanted)?);
        }
        selected.extend(self.given_by_command()?);

        let mut not_run = Vec::new();
        if selected.is_empty() {
            if checkout().is_err() {
                return Err(no_node(EXAMPLE));
            }
            selected = built_in();
            for absent in absent() {
                not_run.push(NotRun::by_choice(&absent.name, Part::Everything, absent.why));
            }
        }

        for implementation in &mut selected {
            implementation.options.limits = self.limits(implementation);
        }
        check_unique_names(&selected)?;
        Ok((selected, not_run))
    }

    fn limits(&self, implementation: &Implementation) -> Limits {
        Limits {
            start: Duration::from_secs(self.nodes.start_timeout),
            answer: self.answer_timeout.map(Duration::from_secs),
            shutdown: if self.nodes.graceful_stop { Shutdown::Graceful } else { Shutdown::Kill },
            ..default_limits(implementation)
        }
    }

    /// Returns whether the options name any implementation.
    fn names_any(&self) -> bool {
        self.nodes.names_any() || !self.adapter.is_empty() || self.target.is_some()
    }

    /// Returns the names of the `selected` implementations, unless the suite has chosen them.
    pub(super) fn named_among(&self, selected: &[Implementation]) -> Vec<String> {
        let named = if self.names_any() { selected } else { &[] };
        named.iter().map(|implementation| implementation.name.clone()).collect()
    }

    /// Whether [`Self::select`] finds nothing to test.
    pub(super) fn is_empty(&self) -> bool {
        !self.names_any() && checkout().is_err()
    }

    /// The implementations of `--wire`, `--adapter`, `--target` and `--`.
    fn given_by_command(&self) -> Result<Vec<Implementation>, String> {
        let mut wires = self.nodes.wire.clone();
        if !self.nodes.command.is_empty() {
            wires.push(show(&self.nodes.command));
        }
        wires.extend(self.target.clone());
        let pairs = pair_up(&wires, &self.adapter)?;
        self.check_names_and_profiles(pairs.len())?;

        let mut found: Vec<Implementation> = Vec::new();
        for (index, commands) in pairs.into_iter().enumerate() {
            let name = match self.nodes.name.get(index) {
                Some(name) => name.clone(),
                None => self.default_name(commands, &found),
            };
            found.push(self.given_by(&name, commands)?);
        }
        Ok(found)
    }

    /// Checks that `--name` and `--profile` fit this number of implementations.
    fn check_names_and_profiles(&self, count: usize) -> Result<(), String> {
        if let Some(name) = self.nodes.name.get(count) {
            return Err(format!(
                "--name {name} has no --wire or --adapter; for --impl, set `name` in the \
                 implementation file"
            ));
        }
        if self.nodes.profiles.is_empty() {
            return Ok(());
        }
        if count == 0 {
            return Err(
                "--profile needs a --wire or --adapter; for --impl, set `profiles` in the file"
                    .to_owned(),
            );
        }
        check_profiles(&self.nodes.profiles).map_err(|why| format!("--profile: {why}"))
    }

    /// Names an implementation after its executable, with a number if that name is taken.
    fn default_name(&self, commands: Commands<'_>, taken: &[Implementation]) -> String {
        let Commands { wire, adapter } = commands;
        let command = if self.target.is_some() { adapter } else { wire.or(adapter) };
        let program = command.and_then(|command| command.split_whitespace().next());
        let base = program.and_then(|program| init::name_of(Path::new(program)));
        let base = base.unwrap_or_else(|| "node".to_owned());

        let numbered = (2..).map(|number| format!("{base}-{number}"));
        let mut names = std::iter::once(base.clone()).chain(numbered);
        let is_free = |name: &String| taken.iter().all(|node| node.name != *name);
        names.find(is_free).unwrap_or(base.clone())
    }

    /// Creates an implementation from its commands.
    fn given_by(&self, name: &str, commands: Commands<'_>) -> Result<Implementation, String> {
        let mut implementation = Implementation::named(name);
        let profiles = self.nodes.profiles.clone();
        if !profiles.is_empty() {
            implementation.profiles.clone_from(&profiles);
            implementation.has_given_profiles = true;
        }

        let adapter = commands.adapter.map(|text| CommandLine::parse_without_placeholders(text));
        let adapter = adapter.transpose().map_err(|why| format!("--adapter: {why}"))?;
        implementation.adapter_command.clone_from(&adapter);

        let mut node = None;
        if let Some(target) = &self.target {
            implementation.target = Some(resolve_target(target)?);
            node = Some(NodeSource::Target(target.clone()));
        } else if let Some(text) = commands.wire {
            let is_after_dashes = *text == show(&self.nodes.command);
            let option = if is_after_dashes { "the command after --" } else { "--wire" };
            let command = CommandLine::parse(text).map_err(|why| format!("{option}: {why}"))?;
            placeholders::check(&command).map_err(|why| format!("{option}: {why}"))?;
            implementation.wire_command = Some(command.clone());
            node = Some(NodeSource::Command(command));
        }

        implementation.source = Source::Commands { name: name.to_owned(), profiles, node, adapter };
        Ok(implementation)
    }
}

/// Returns the default limits, in which an adapter gets more time if the machine is busy.
pub(super) fn default_limits(implementation: &Implementation) -> Limits {
    static SLOWDOWN: LazyLock<u32> = LazyLock::new(|| u32::try_from(slowdown()).unwrap_or(1));
    // The measurement takes a moment, which a node without an adapter need not wait for.
    let slowdown = if implementation.offers(Needs::Cluster) { *SLOWDOWN } else { 1 };
    Limits { slowdown, ..Limits::default() }
}

/// The commands of one implementation. With `--target`, `wire` is the node's address instead.
#[derive(Clone, Copy)]
struct Commands<'a> {
    wire: Option<&'a String>,
    adapter: Option<&'a String>,
}

/// One node and one adapter form one implementation. Otherwise each command is an implementation.
fn pair_up<'a>(wires: &'a [String], adapters: &'a [String]) -> Result<Vec<Commands<'a>>, String> {
    let only_wire = |wire| Commands { wire: Some(wire), adapter: None };
    let only_adapter = |adapter| Commands { wire: None, adapter: Some(adapter) };
    match (wires, adapters) {
        ([wire], [adapter]) => Ok(vec![Commands { wire: Some(wire), adapter: Some(adapter) }]),
        (_, []) => Ok(wires.iter().map(only_wire).collect()),
        ([], _) => Ok(adapters.iter().map(only_adapter).collect()),
        _ => Err("--wire and --adapter can form only one pair; to test more implementations, \
                  write a file for each (`mumbai-conformance init`)"
            .to_owned()),
    }
}

fn resolve_target(target: &str) -> Result<SocketAddr, String> {
    let mut addresses = target.to_socket_addrs().map_err(|error| {
        format!("--target {target}: {error}; expected HOST:PORT, such as 127.0.0.1:9100")
    })?;
    // The suite uses IPv4 on its own host.
    addresses.find(|address| address.is_ipv4() || !address.ip().is_loopback()).ok_or_else(|| {
        format!(
            "--target {target}: the suite reaches nodes on its own host over IPv4 only; \
             let the node listen on 127.0.0.1"
        )
    })
}

fn check_unique_names(implementations: &[Implementation]) -> Result<(), String> {
    let mut names = Vec::from_iter(implementations.iter().map(|node| node.name.as_str()));
    names.sort_unstable();
    if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
        return Err(format!("two implementations are named {}; rename one with --name", pair[0]));
    }
    Ok(())
}

/// Says how to name a node. `example` is a command that starts one.
pub(super) fn no_node(example: &str) -> String {
    let file = init::DEFAULT_FILE;
    if Path::new(file).is_file() {
        return format!("no node to test; to test the node of {file}, add `--impl {file}`");
    }
    format!("no node to test; give the command that starts your node:\n  {example}")
}

/// The implementation with that name or in that file.
pub(super) fn named(wanted: &str) -> Result<Implementation, String> {
    if let Some(known) = built_in().into_iter().find(|node| node.name == wanted) {
        return Ok(known);
    }
    if let Some(absent) = absent().into_iter().find(|node| node.name == wanted) {
        return Err(format!("--impl {wanted}: {}", absent.why));
    }

    let path = Path::new(wanted);
    if path.is_file() || path.components().count() > 1 || wanted.ends_with(".toml") {
        return implementation::read(path).map_err(|mistake| mistake.to_string());
    }
    Err(format!(
        "--impl {wanted}: unknown implementation; use {} or an implementation file",
        names().join(", ")
    ))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments {
        #[command(flatten)]
        options: ImplementationOptions,
    }

    fn select(arguments: &[&str]) -> Result<Vec<Implementation>, String> {
        let arguments = ["conformance"].iter().chain(arguments);
        Arguments::parse_from(arguments).options.select().map(|(selected, _)| selected)
    }

    #[test]
    fn a_command_is_an_implementation_with_its_name_and_the_default_profiles() {
        let command = ["--", "./my-node", "--id", "{id}", "--port", "{port}"];
        let selected = &select(&command).unwrap()[0];
        assert_eq!(selected.name, "my-node");
        assert_eq!(selected.profiles, ["core", "membership"]);
    }

    #[test]
    fn nodes_of_the_same_program_get_different_names() {
        let selected = select(&["--wire", "n {id} {port}", "--wire", "n -x {id} {port}"]).unwrap();
        assert_eq!(selected[1].name, "n-2");
    }

    #[test]
    fn a_mistake_in_the_options_is_reported_in_one_line() {
        let node = "n {id} {port}";
        for (arguments, part) in [
            (&["--wire", "./n --id {id}"][..], "{port}"),
            (&["--wire", "./n 'x"], "never closed"),
            (&["--adapter", "./a {id}"], "{id}"),
            (&["--wire", node, "--profile", "membership"], "core"),
            (&["--impl", "cobol"], "unknown"),
            (&["--wire", node, "--name", "a", "--name", "b"], "--name b"),
            (&["--wire", node, "--wire", "m {id} {port}", "--adapter", "a"], "one pair"),
        ] {
            let line = select(arguments).expect_err("a mistake");
            assert!(line.contains(part), "{line}");
            assert!(!line.contains('\n'), "{line}");
        }
    }
}
