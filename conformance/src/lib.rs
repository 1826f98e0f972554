//! Tests implementations of the Mumbai Gossip Protocol and names the requirements that they break.
//!
//! | module | contents |
//! |---|---|
//! | [`spec`] | requirements, parameters and golden vectors, read from the repository |
//! | [`oracle`] | reference decoder and store; a separate crate that depends on no node |
//! | [`implementation`] | what is tested and how to reach it: adapters and node processes |
//! | [`virtual_time`] | runs the nodes of an adapter in virtual time |
//! | [`udp`] | the suite as a peer of node processes over UDP |
//! | [`cases`] | the test cases; each ends in a [`verdict`] |
//! | [`cluster`] | clusters of state machines in virtual time, and what must hold in them |
//! | [`search`] | random schedules of faults for such clusters |
//! | [`run`] | runs cases on implementations |
//! | [`observe`] | checks recorded traffic of a running cluster |
//! | [`report`] | shows verdicts, and writes what is needed to repeat a case |
//! | [`audit`] | runs the suite on deliberately broken nodes |
//! | [`cli`] | the command line |
#![forbid(unsafe_code)]

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

pub mod audit;
pub mod cases;
pub mod cli;
pub mod cluster;
pub mod implementation;
pub mod observe;
pub mod report;
pub mod run;
pub mod search;
pub mod spec;
pub mod udp;
pub mod verdict;
pub mod virtual_time;

pub use conformance_oracle as oracle;

/// Locks, also after another thread has panicked with the lock.
fn lock<T: ?Sized>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The text of a file that people write: UTF-8, or UTF-16 as PowerShell saves it.
fn read_text(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(path)?;
    let units = |unit: fn([u8; 2]) -> u16| {
        let pairs = bytes[2..].as_chunks::<2>().0;
        String::from_utf16(&pairs.iter().map(|pair| unit(*pair)).collect::<Vec<_>>()).ok()
    };
    let text = match &bytes[..] {
        [0xff, 0xfe, ..] => units(u16::from_le_bytes),
        [0xfe, 0xff, ..] => units(u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] => String::from_utf8(rest.to_vec()).ok(),
        _ => String::from_utf8(bytes).ok(),
    };
    text.ok_or_else(|| io::Error::other("it is neither UTF-8 nor UTF-16; save it as UTF-8"))
}

/// The content of a file that people write.
fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    const MAX: u64 = 16 << 20;
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX {
        return Err(io::Error::other("it has more than 16 MB, so it is probably another file"));
    }
    Ok(bytes)
}
