//! The DNS interface of `run --dns`, for programs without any client of their own.

mod answers;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use answers::Query;
use mumbai_gossip::Node;

/// Connections served at once. Programs only connect for answers that no datagram holds.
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
    pub(crate) async fn serve(self, node: Arc<Node>) {
        tokio::join!(datagrams(self.udp, &node), connections(self.tcp, &node));
    }
}

async fn datagrams(socket: UdpSocket, node: &Node) {
    let mut buffer = [0; 4096];
    loop {
        let Ok((length, client)) = socket.recv_from(&mut buffer).await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };
        if let Some(query) = Query::read(&buffer[..length])
            && let Some(answer) = answer(&query, node, query.most_bytes()).await
        {
            // The client asks again if this is lost.
            let _ = socket.send_to(&answer, client).await;
        }
    }
}

async fn connections(listener: TcpListener, node: &Arc<Node>) {
    let free = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&free).acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ERROR_PAUSE).await;
            continue;
        };
        let node = Arc::clone(node);
        tokio::spawn(async move {
            let _permit = permit;
            // A client that goes away needs no answer.
            let _ = connection(stream, &node).await;
        });
    }
}

/// Each message has its length in front.
async fn connection(mut stream: TcpStream, node: &Node) -> io::Result<()> {
    loop {
        let length = timeout(IDLE, stream.read_u16()).await??;
        let mut bytes = vec![0; length.into()];
        timeout(IDLE, stream.read_exact(&mut bytes)).await??;
        let Some(query) = Query::read(&bytes) else { return Ok(()) };
        let Some(answer) = answer(&query, node, u16::MAX).await else { return Ok(()) };
        let length = u16::try_from(answer.len()).unwrap_or(u16::MAX);
        let message = [&length.to_be_bytes(), &answer[..]].concat();
        timeout(IDLE, stream.write_all(&message)).await??;
    }
}

async fn answer(query: &Query<'_>, node: &Node, most_bytes: u16) -> Option<Vec<u8>> {
    let entries = match query.path() {
        // A node that still loads would hide services that run.
        Some(_) if !node.is_loaded().await.ok()? => None,
        Some(path) => Some(node.visible_entries(path).await.ok()?),
        None => Some(Vec::new()),
    };
    query.answer(entries.as_deref(), most_bytes)
}
