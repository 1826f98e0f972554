//! Ports for nodes under test.
//!
//! A port is closed between the moment at which the suite chooses it and the moment at which the node
//! binds it, so another run could choose the same port. A run therefore takes its ports from *blocks*,
//! and claims a block by binding the block's first port. Unlike a lock file, that also works between
//! containers that share only the host's network.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::ops::Range;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use crate::implementation::command::spawn;
use crate::implementation::shortage;
use crate::lock;

/// Systems choose higher ports for sockets that are bound to port 0, such as those of the suite.
const PORTS: Range<u16> = 20_000..32_000;
const BLOCK_SIZE: u16 = 100;
/// How long a block stays claimed after its last use. A node can wait that long for its turn to start.
const CLAIM_TIME: Duration = Duration::from_secs(120);

/// The blocks of this process, least recently used first.
static BLOCKS: Mutex<Blocks> = Mutex::new(Blocks(VecDeque::new()));

/// Returns a port on that host that is free now, and that no other run will choose.
pub fn free_port(listen: SocketAddr) -> Result<u16, String> {
    lock(&BLOCKS)
        .free_port(listen)
        .map_err(|error| format!("no free port on {}: {error}", listen.ip()))
}

/// Returns whether another socket keeps a node from listening at this address.
pub(super) fn is_taken(listen: SocketAddr) -> bool {
    // A program that embeds the suite can start its own processes, which hold a probe for a moment.
    const PAUSES_MS: [u64; 4] = [0, 5, 20, 100];
    PAUSES_MS.into_iter().all(|pause| {
        std::thread::sleep(Duration::from_millis(pause));
        probe(listen).is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
    })
}

/// Checks that the address can be bound, and leaves it free.
fn probe(listen: SocketAddr) -> io::Result<()> {
    // A process that inherited the socket would keep the port from the node.
    spawn::while_paused(|| UdpSocket::bind(listen).map(drop))
}

/// The blocks of one run, least recently used first.
struct Blocks(VecDeque<Block>);

/// A range of [`BLOCK_SIZE`] ports.
struct Block {
    /// The port that the claim binds, which no node gets.
    first: u16,
    /// The next port to try.
    next: u16,
    /// When the block last gave out a port.
    used: Instant,
    /// Missing only if other runs had claimed all blocks.
    _claim: Option<UdpSocket>,
}

impl Blocks {
    fn free_port(&mut self, listen: SocketAddr) -> io::Result<u16> {
        self.0.retain(|block| block.used.elapsed() < CLAIM_TIME);

        for _ in PORTS {
            let mut block = match self.0.pop_back_if(|block| block.has_ports_left()) {
                Some(block) => block,
                None => self.next_block(),
            };
            let port = block.next;
            block.next += 1;
            block.used = Instant::now();
            self.0.push_back(block);

            match probe((listen.ip(), port).into()) {
                Ok(()) => return Ok(port),
                Err(error) if error.kind() == ErrorKind::AddrInUse => {}
                // Windows reserves ranges of ports for itself.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                Err(error) => {
                    shortage::note(&error);
                    return Err(error);
                }
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    /// Claims a new block. If none is free, uses the oldest block of this process again.
    fn next_block(&mut self) -> Block {
        let mut firsts = Vec::from_iter(PORTS.step_by(BLOCK_SIZE.into()));
        let offset = rand::random_range(..firsts.len());
        firsts.rotate_left(offset);

        for &first in &firsts {
            if let Ok(claim) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
                return Block::new(first, Some(claim));
            }
        }
        match self.0.pop_front() {
            Some(oldest) => Block::new(oldest.first, oldest._claim),
            None => Block::new(firsts[0], None),
        }
    }
}

impl Block {
    fn new(first: u16, claim: Option<UdpSocket>) -> Self {
        Self { first, next: first + 1, used: Instant::now(), _claim: claim }
    }

    fn has_ports_left(&self) -> bool {
        self.next < self.first + BLOCK_SIZE
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn two_runs_never_choose_the_same_port() {
        let host = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let mut runs = [Blocks(VecDeque::new()), Blocks(VecDeque::new())];
        let ports = (0..1_000).map(|turn| runs[turn % 2].free_port(host).unwrap());
        assert_eq!(BTreeSet::from_iter(ports).len(), 1_000);
    }

    #[cfg(unix)]
    #[test]
    fn a_probed_port_stays_free_while_other_threads_start_processes() {
        use std::process::Command;

        use crate::implementation::build;
        use crate::implementation::command::process_group::Group;

        let mut listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        listen.set_port(free_port(listen).unwrap());

        let starter = std::thread::spawn(|| {
            for _ in 0..200 {
                Group::spawn(&mut Command::new("true")).unwrap().wait().unwrap();
                build::run(&mut Command::new("true"), "`true`").unwrap();
            }
        });
        while !starter.is_finished() {
            probe(listen).expect("no process has inherited the previous probe");
            std::thread::yield_now();
        }
        starter.join().unwrap();
    }
}
