//! The DNS server behind `run --dns`.

mod message;
mod zone;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::services::Directory;
use message::{MAX_QUERY_SIZE, Query};

/// Connections served at once. Clients connect only after a truncated UDP response.
const MAX_CONNECTIONS: usize = 64;
/// Time for the next query of a connection.
const IDLE: Duration = Duration::from_secs(5);
/// Pause after an error of a socket, such as too many open files.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The sockets of the interface, both at one port.
#[derive(Debug)]
pub(crate) struct Sockets {
    udp: UdpSocket,
    tcp: TcpListener,
}

impl Sockets {
    pub(crate) async fn bind(address: SocketAddr) -> io::Result<Self> {
        let tcp = TcpListener::bind(address).await?;
        let udp = UdpSocket::bind(tcp.local_addr()?).await?;
        Ok(Self { udp, tcp })
    }

    pub(crate) fn address(&self) -> io::Result<SocketAddr> {
        self.udp.local_addr()
    }

    /// Answers queries until it is dropped.
    pub(crate) async fn serve(self, directory: Directory) {
        tokio::join!(datagrams(self.udp, &directory), connections(self.tcp, &directory));
    }
}

async fn datagrams(socket: UdpSocket, directory: &Directory) {
    let mut buffer = vec![0; MAX_QUERY_SIZE.into()];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };
        if let Some(query) = Query::parse(&buffer[..length]) {
            let answer = respond(&query, directory, query.udp_size()).await;
            // The client asks again if this is lost.
            let _ = socket.send_to(&answer, client).await;
        }
    }
}

async fn connections(listener: TcpListener, directory: &Directory) {
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&free).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };

        let directory = directory.clone();
        tokio::spawn(async move {
            let _permit = permit;
            // A client that goes away needs no answer.
            let _ = connection(stream, &directory).await;
        });
    }
}

/// Serves a TCP connection, on which each message is preceded by its length.
async fn connection(mut stream: TcpStream, directory: &Directory) -> io::Result<()> {
    loop {
        let length = timeout(IDLE, stream.read_u16()).await??;
        let mut bytes = vec![0; length.into()];
        timeout(IDLE, stream.read_exact(&mut bytes)).await??;

        let Some(query) = Query::parse(&bytes) else { return Ok(()) };
        let answer = respond(&query, directory, u16::MAX).await;

        let length = u16::try_from(answer.len()).unwrap_or(u16::MAX);
        let message = [&length.to_be_bytes(), &answer[..]].concat();
        timeout(IDLE, stream.write_all(&message)).await??;
    }
}

async fn respond(query: &Query, directory: &Directory, max_size: u16) -> Vec<u8> {
    let entries = match zone::prefix(query) {
        // Before its initial sync, the node would deny services that are running.
        Some(prefix) if directory.is_loaded().await == Ok(true) => {
            directory.served(&prefix).await.ok()
        }
        _ => None,
    };
    query.respond(&zone::answer(query, entries.as_deref()), max_size)
}
