//! `observe`: checks recorded traffic of a running cluster.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::print;
use crate::exit_status::Conclusion;
use crate::observe::capture::Capture;
use crate::observe::{observe, report};
use crate::oracle::sealed::Keyring;
use crate::spec::parameters;
use crate::text::printable;

pub(super) const NOTES: &str = "\
Example:
  tcpdump -i any -w capture.pcap udp port 9100
  mumbai-conformance observe capture.pcap

The exit status is 3 if datagrams that may belong to a node could not be read, or if the capture or
a --port has no datagram of a node.";

#[derive(Debug, clap::Args)]
pub(super) struct Observe {
    /// A pcap or pcapng file, optionally compressed with gzip; `-` reads standard input
    capture: PathBuf,
    /// Further captures, accepted only to explain how to merge them
    #[arg(hide = true)]
    more: Vec<PathBuf>,
    /// Check only datagrams from or to this UDP port (repeatable)
    #[arg(long = "port", value_name = "PORT")]
    ports: Vec<u16>,
    /// Decrypt datagrams with the cluster's key file
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Check datagrams against this `maxPacketSize`
    #[arg(long, value_name = "BYTES", default_value_t = parameters::default("maxPacketSize"),
        value_parser = clap::value_parser!(u64).range(1_150..=65_507))]
    max_packet_size: u64,
}

pub(super) fn main(options: &Observe) -> Result<Conclusion, String> {
    let path = &options.capture;
    if !options.more.is_empty() {
        let files = [path].into_iter().chain(&options.more);
        let files = Vec::from_iter(files.map(|file| file.display().to_string())).join(" ");
        return Err(format!(
            "observe reads one capture; merge the files with `mergecap -w all.pcapng {files}`"
        ));
    }

    let in_file = |why: String| format!("{}: {why}", path.display());
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        Box::new(File::open(path).map_err(|error| in_file(error.to_string()))?)
    };
    let mut capture = Capture::read(source, &options.ports).map_err(in_file)?;
    let keys = options.key_file.as_deref().map(read_keys).transpose()?;
    capture.unseal(keys.as_ref());
    capture.align_clocks();

    let observation =
        observe(&capture, usize::try_from(options.max_packet_size).unwrap_or(usize::MAX));
    print(&printable(&report::render(&capture, &observation)));

    let mut is_incomplete = observation.nodes.is_empty() || capture.has_unread_datagrams();
    for port in options.ports.iter().filter(|port| !observation.ports.contains(port)) {
        print(&format!("not checked: --port {port}, because no datagram of a node uses it\n"));
        is_incomplete = true;
    }
    Ok(Conclusion::new(!observation.findings.is_empty(), is_incomplete))
}

/// Reads a key file. Error messages never include the file's contents.
fn read_keys(path: &Path) -> Result<Keyring, String> {
    let fault = |why: &str| format!("--key-file {}: {why}", path.display());
    let bytes = crate::read_bytes(path).map_err(|why| fault(&why.to_string()))?;
    // Nodes refuse these encodings too.
    if bytes.starts_with(&[0xef, 0xbb, 0xbf]) || bytes.contains(&0) {
        return Err(fault(
            "the file is UTF-16 or starts with a byte-order mark; save it as plain UTF-8",
        ));
    }
    let expected =
        "not a valid key file; expected 1 to 8 different keys, one per line as 64 hex digits";
    Keyring::read(&String::from_utf8_lossy(&bytes)).ok_or_else(|| fault(expected))
}
