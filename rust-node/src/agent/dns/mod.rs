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

use crate::agent::open_files;
use crate::agent::services::Directory;
use message::{MAX_QUERY_SIZE, Query};

/// How long each read or write on a connection may take, including the wait for the next query.
const IDLE: Duration = Duration::from_secs(5);
/// The pause after a socket has failed, for example because too many files are open.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// The server's UDP and TCP sockets, which have the same port.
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

    /// Answers queries until this future is dropped.
    pub(crate) async fn serve(self, directory: Directory) {
        tokio::join!(serve_udp(self.udp, &directory), serve_tcp(self.tcp, &directory));
    }
}

async fn serve_udp(socket: UdpSocket, directory: &Directory) {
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

async fn serve_tcp(listener: TcpListener, directory: &Directory) {
    let free = Arc::new(Semaphore::new(open_files::dns_connections()));
    loop {
        let Ok(permit) = Arc::clone(&free).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };

        let directory = directory.clone();
        tokio::spawn(async move {
            let _permit = permit;
            // A client that has disconnected or timed out needs no answer.
            let _ = serve_connection(stream, &directory).await;
        });
    }
}

/// Serves a TCP connection, on which each message is preceded by its length.
async fn serve_connection(mut stream: TcpStream, directory: &Directory) -> io::Result<()> {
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
    let addresses = match zone::path(query) {
        // Before its initial sync, the node would deny services that are running.
        Some(path) if directory.is_loaded().await == Ok(true) => {
            directory.addresses(&path).await.ok()
        }
        _ => None,
    };
    query.respond(&zone::answer(query, addresses.as_deref(), max_size), max_size)
}
