//! The socket of a node that runs on a thread of the test process.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

/// Binds the address as soon as it is free. A process that another thread is starting holds a copy
/// of every socket until it calls `exec`, including the socket of the node's previous run.
pub fn bind(listen: SocketAddr) -> io::Result<UdpSocket> {
    let deadline = Instant::now() + Duration::from_secs(10);
    loop {
        match UdpSocket::bind(listen) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() < deadline => {
                std::thread::sleep(Duration::from_millis(1));
            }
            result => return result,
        }
    }
}
