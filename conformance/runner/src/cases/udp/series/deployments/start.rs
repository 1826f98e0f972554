//! Where a deployed node listens, and which address it advertises.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use crate::implementation::node::process::free_port;
use crate::implementation::{NodeSettings, NotLaunched, shortage};
use crate::udp::{LOCALHOST, Node, UdpHarness, can_send_from, crashed_at_start};
use crate::verdict::CaseError;

/// An address for documentation (RFC 5737). The suite never sends to it, and never names it.
const PUBLIC_HOST: Ipv4Addr = Ipv4Addr::new(203, 0, 113, 5);
/// To a peer on 127.0.0.1, the system sends from 127.0.0.1 unless the node chooses this source.
const SECOND_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Network {
    Loopback,
    /// The node listens on all addresses, and advertises one that its host lacks, as in Docker.
    Nat,
    /// The node advertises another port, which a proxy occupies.
    ForwardedPort,
    /// The node listens on all addresses, and advertises one of them.
    Wildcard,
    Ipv6,
}

impl Network {
    /// Returns settings with the node's addresses, and the proxy's socket, which must stay open.
    pub(super) fn addresses(self) -> Result<(NodeSettings, Option<UdpSocket>), CaseError> {
        let skip = |reason: String| Err(CaseError::Skipped(reason));
        let host: IpAddr = match self {
            Self::Nat if UdpSocket::bind((PUBLIC_HOST, 0)).is_ok() => {
                return skip(format!("this system lets a node bind {PUBLIC_HOST}"));
            }
            Self::Wildcard if !can_send_from(SECOND_HOST.into()).unwrap_or(false) => {
                return skip(format!("this system does not send from {SECOND_HOST}"));
            }
            Self::Ipv6 if shortage::bind((Ipv6Addr::LOCALHOST, 0)).is_err() => {
                return skip("this system has no IPv6 loopback address".to_owned());
            }
            Self::Loopback | Self::ForwardedPort => LOCALHOST,
            Self::Nat | Self::Wildcard => Ipv4Addr::UNSPECIFIED.into(),
            Self::Ipv6 => Ipv6Addr::LOCALHOST.into(),
        };
        let port = free_port((host, 0).into()).map_err(CaseError::Suite)?;

        let no_proxy = |error| CaseError::Suite(format!("no socket for a proxy: {error}"));
        let mut proxy = None;
        let advertise = match self {
            Self::Nat => Some((PUBLIC_HOST, port).into()),
            Self::Wildcard => Some((SECOND_HOST, port).into()),
            Self::ForwardedPort => {
                let socket = proxy.insert(shortage::bind((host, 0)).map_err(no_proxy)?);
                Some(socket.local_addr().map_err(no_proxy)?)
            }
            Self::Loopback | Self::Ipv6 => None,
        };

        Ok((NodeSettings { listen: (host, port).into(), advertise, ..Default::default() }, proxy))
    }

    /// Starts a node. A node that exits, or that does not listen, does not support this network.
    pub(super) fn start(
        self,
        harness: &UdpHarness<'_>,
        settings: NodeSettings,
    ) -> Result<Arc<Node>, CaseError> {
        if self == Self::Loopback {
            return harness.start_node(settings);
        }

        let mut task = format!("listen on {}", settings.listen.ip());
        if let Some(advertised) = settings.advertise {
            task += &format!(" while it advertises {advertised}");
        }

        let (started, has_listened) = start_and_watch_port(harness, settings);

        // Without the profile `networks`, MGP1-ENV-002 forbids sending from any other address.
        let is_relocated = matches!(self, Self::Nat | Self::ForwardedPort);
        let requirement = if is_relocated { "MGP1-NET-003" } else { "MGP1-LIV-001" };
        match started {
            Ok(node) => Ok(node),
            Err(NotLaunched::Silent(why)) if has_listened && harness.applies(requirement) => {
                let expected = format!("a valid PONG from a node that has begun to {task}");
                Err(CaseError::violated(requirement, expected, why))
            }
            Err(NotLaunched::Crashed(exit)) if has_listened => Err(crashed_at_start(&exit)),
            Err(NotLaunched::NotOffered(reason)) => Err(CaseError::Skipped(reason)),
            Err(NotLaunched::Failed(why)) => Err(CaseError::Suite(why)),
            Err(error) => Err(crate::udp::unsupported_start(&error, &task)),
        }
    }
}

/// Starts a node, and also returns whether its address was open at any time during the start.
fn start_and_watch_port(
    harness: &UdpHarness<'_>,
    settings: NodeSettings,
) -> (Result<Arc<Node>, NotLaunched>, bool) {
    let address = settings.address();
    std::thread::scope(|scope| {
        let starting = scope.spawn(|| harness.try_to_start(settings));
        let mut has_listened = false;
        while !starting.is_finished() {
            has_listened = has_listened || is_open(address);
            std::thread::sleep(Duration::from_millis(50));
        }

        let started = starting.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        (started, has_listened)
    })
}

/// Returns whether a socket is bound to this address. Otherwise the system reports an error for a
/// datagram that is sent there.
fn is_open(address: SocketAddr) -> bool {
    /// On the loopback interface, the error for a closed port arrives at once.
    const ERROR_WAIT: Duration = Duration::from_millis(200);

    let reply = UdpSocket::bind((address.ip(), 0)).and_then(|socket| {
        socket.connect(address)?;
        socket.set_read_timeout(Some(ERROR_WAIT))?;
        socket.send(&[0])?;
        socket.recv(&mut [0])
    });
    reply.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}
