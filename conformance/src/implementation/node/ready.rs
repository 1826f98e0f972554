//! Waits until a new node answers a PING, and explains why it does not.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::Once;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::NodeSettings;
use crate::implementation::shortage::bind;
use crate::oracle::{self, Decoded, sealed};
use crate::spec::message::{self, wall_ms};
use crate::spec::requirements;

/// How long a process that should have ended may take to answer.
const ANSWER_AFTER_THE_END: Duration = Duration::from_millis(300);
/// PINGs to a node that already runs.
const IDENTIFY_ATTEMPTS: usize = 7;
/// The user is told after this time that the suite still waits.
const REPORT_AFTER: Duration = Duration::from_secs(5);
/// The longest pause between two PINGs while a node starts.
const PING_INTERVAL: Duration = Duration::from_millis(50);

/// Sends PINGs to one node. The socket stays open, so that no other peer gets its port while the
/// node may remember it.
pub struct ReadinessProbe {
    socket: UdpSocket,
    own: SocketAddr,
    address: SocketAddr,
    /// Whether any datagram has come from the node.
    has_heard: bool,
    /// Why the last datagram was no answer.
    wrong_answer: Option<String>,
    /// The last datagram from the node that receivers reject.
    pub(super) invalid_answer: Option<Vec<u8>>,
    /// The first valid PONG from the node.
    pub(super) first_answer: Option<Value>,
}

impl ReadinessProbe {
    /// Prepares PINGs to a node that will listen on that address.
    pub fn new(address: SocketAddr) -> Result<Self, String> {
        let socket = bind((address.ip(), 0))
            .map_err(|error| format!("cannot open a UDP socket on {}: {error}", address.ip()))?;
        let own = socket.local_addr().map_err(|error| error.to_string())?;
        Ok(Self {
            socket,
            own,
            address,
            has_heard: false,
            wrong_answer: None,
            invalid_answer: None,
            first_answer: None,
        })
    }

    /// Sends PINGs until the node answers. Fails after the time limit, or if `ended` returns a
    /// reason. `slow_start` reports only the first slow start of a command.
    ///
    /// # Errors
    /// What arrived instead, and what to try.
    pub fn wait(
        &mut self,
        settings: &NodeSettings,
        within: Duration,
        slow_start: &Once,
        mut ended: impl FnMut() -> Option<String>,
    ) -> Result<(), String> {
        let began = Instant::now();
        let mut wrong_since = None;
        while began.elapsed() < within {
            if let Some(end) = ended() {
                return Err(end);
            }
            // A PING that cannot be sent gets no answer either.
            let _ = self.socket.send_to(&ping(self.own, settings), self.address);
            // A compiled node starts in a few milliseconds, and hundreds may wait for their turn.
            let pause = (began.elapsed() / 4).clamp(PING_INTERVAL / 16, PING_INTERVAL);
            if self.has_answered(settings, pause) {
                return Ok(());
            }
            // A silent node may have bound its port and still be starting, as a Java node on a busy
            // machine is. A node that answers wrongly has started, so waiting does not help.
            if self.wrong_answer.is_some() {
                let since = *wrong_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= REPORT_AFTER {
                    break;
                }
            }
            if began.elapsed() >= REPORT_AFTER && within > 2 * REPORT_AFTER {
                slow_start.call_once(|| {
                    eprintln!(
                        "  no PONG from {} after {} s; waiting for up to {} s (--start-timeout)",
                        self.address,
                        REPORT_AFTER.as_secs(),
                        within.as_secs()
                    );
                });
            }
        }
        let limit = if self.wrong_answer.is_some() { "" } else { " (--start-timeout)" };
        Err(format!(
            "answered no PING on {} within {} s{limit}{}",
            self.address,
            began.elapsed().as_secs_f64().round(),
            self.diagnosis(settings)
        ))
    }

    /// Returns whether the node has sent anything to this socket, including an unread datagram.
    pub(super) fn has_heard(&mut self, settings: &NodeSettings) -> bool {
        self.has_answered(settings, PING_INTERVAL);
        self.has_heard
    }

    fn has_answered(&mut self, settings: &NodeSettings, within: Duration) -> bool {
        let mut buffer = vec![0; 65_536];
        let began = Instant::now();
        while began.elapsed() < within && self.socket.set_read_timeout(Some(within)).is_ok() {
            let Ok((length, from)) = self.socket.recv_from(&mut buffer) else {
                continue;
            };
            self.has_heard |= from == self.address;
            match oracle::decode(&sealed::readable(&buffer[..length])) {
                Decoded::Accepted { message, .. } => {
                    let sender = message["senderId"].as_str().unwrap_or_default();
                    if message["type"] != "PONG" {
                        continue;
                    }
                    // A PONG from another port counts too, so that a test case can report it
                    // (MGP1-ENV-002).
                    if sender == settings.id {
                        self.first_answer.get_or_insert(message);
                        return true;
                    }
                    self.wrong_answer = Some(format!(
                        "the PONG has the senderId `{sender}`, not `{}`\n  try: use {{id}} as the node id",
                        settings.id
                    ));
                }
                Decoded::Rejected { reason } => {
                    if from == self.address {
                        self.invalid_answer = Some(buffer[..length].to_vec());
                    }
                    self.wrong_answer = Some(invalid_datagram(reason, from, &buffer[..length]));
                }
            }
        }
        false
    }

    /// Explains why the node did not answer, as far as that is visible from outside.
    fn diagnosis(&self, settings: &NodeSettings) -> String {
        if let Some(wrong_answer) = &self.wrong_answer {
            return format!(": {wrong_answer}");
        }
        if self.is_refused(settings) {
            return format!(
                ": nothing listens on UDP {}\n  try: make the node listen on UDP at the {{host}} and {{port}} from its command line",
                self.address
            );
        }
        if settings.keyring().is_some() {
            return ": it sent nothing in response to an encrypted PING\n  try: decrypt each datagram with the keys in {key_file}, and encrypt the PONG (MGP1-SEA-009, MGP1-SEA-001)"
                .to_owned();
        }
        ": it sent nothing\n  try: answer every PING with a PONG that has the same `pingId` (MGP1-LIV-001)"
            .to_owned()
    }

    /// Whether the port is closed.
    fn is_refused(&self, settings: &NodeSettings) -> bool {
        ask(self.address, settings, PING_INTERVAL).is_err_and(|error| {
            matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
        })
    }
}

/// The advice for a node that keeps running after the suite has signaled its process.
pub(crate) const NO_SIGNAL: &str =
    "start the node itself, because `go run` and scripts without `exec` do not pass signals on";

/// Explains that a wrapper has exited on SIGTERM, and has left its node running.
pub(crate) fn swallowed_sigterm() -> String {
    format!("SIGTERM does not reach the node: {NO_SIGNAL}")
}

/// Whether anything answers PINGs at an address.
pub(crate) fn still_answers(address: SocketAddr) -> bool {
    const ATTEMPTS: usize = 3;
    let settings = NodeSettings::default();
    (0..ATTEMPTS).any(|_| ask(address, &settings, ANSWER_AFTER_THE_END).is_ok())
}

/// Returns whether the node with these settings answers a single PING.
pub(crate) fn answers_now(settings: &NodeSettings) -> bool {
    const TIMEOUT: Duration = Duration::from_millis(500);
    ask(settings.address(), settings, TIMEOUT).is_ok()
}

/// Sends a PING and waits for any datagram.
fn ask(address: SocketAddr, settings: &NodeSettings, within: Duration) -> std::io::Result<()> {
    let socket = bind((address.ip(), 0))?;
    // A connected socket gets an error at once if the port is closed.
    socket.connect(address)?;
    socket.set_read_timeout(Some(within))?;
    socket.send(&ping(socket.local_addr()?, settings))?;
    socket.recv(&mut [0; 2_048]).map(drop)
}

/// The id of the node that answers PINGs at an address.
///
/// # Errors
/// What arrived instead, and what to try.
pub(crate) fn identify(address: SocketAddr) -> Result<String, String> {
    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset => format!(
            "nothing listens on UDP {address}\n  try: start the node first, and check its host and port"
        ),
        ErrorKind::WouldBlock | ErrorKind::TimedOut => format!(
            "{address} answered no PING\n  try: check the address and the firewall; the node must have no cluster name and no keys"
        ),
        _ => format!("{address}: {error}"),
    };
    let socket = UdpSocket::bind((host_toward(address), 0)).map_err(failed)?;
    let own = socket.local_addr().map_err(failed)?;
    socket.connect(address).map_err(failed)?;
    socket.set_read_timeout(Some(ANSWER_AFTER_THE_END)).map_err(failed)?;
    let mut buffer = vec![0; 65_536];
    let mut result = Ok(0);
    for _ in 0..IDENTIFY_ATTEMPTS {
        socket.send(&ping(own, &NodeSettings::default())).map_err(failed)?;
        result = socket.recv(&mut buffer);
        let Ok(length) = result else { continue };
        match oracle::decode(&buffer[..length]) {
            Decoded::Accepted { message, .. } => {
                return Ok(message["senderId"].as_str().unwrap_or_default().to_owned());
            }
            Decoded::Rejected { reason } => {
                return Err(invalid_datagram(reason, address, &buffer[..length]));
            }
        }
    }
    Err(result.map_or_else(failed, |_| String::new()))
}

/// The address of this machine from which datagrams reach that node.
pub(crate) fn host_toward(node: SocketAddr) -> IpAddr {
    let any: IpAddr = match node {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let route = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect(node)?;
        socket.local_addr()
    });
    route.map_or(any, |own| own.ip())
}

/// Describes an invalid datagram of the node, with the requirement that it breaks.
fn invalid_datagram(reason: &str, from: SocketAddr, bytes: &[u8]) -> String {
    let rule = oracle::reasons::requirement_of(reason).and_then(requirements::find);
    let rule =
        rule.map_or_else(String::new, |rule| format!("\n  rule: {} {}", rule.id, rule.sentence));
    format!(
        "the datagram from {from} is invalid ({reason}): {}{rule}\n  try: `mumbai-conformance spec 13` shows a PONG byte by byte",
        oracle::beginning(bytes)
    )
}

/// A PING. The suite does not answer the probe that follows, so it does not become a member.
fn ping(own: SocketAddr, settings: &NodeSettings) -> Vec<u8> {
    let (id, now) = (format!("{:016x}", rand::random::<u64>()), wall_ms());
    let address = settings.readiness_address.unwrap_or(own);
    let mut ping = message::envelope("PING", "probe", address, now, now, json!({"pingId": id}));
    if !settings.cluster.is_empty() {
        ping["cluster"] = json!(settings.cluster);
    }
    let text = ping.to_string().into_bytes();
    settings.keyring().map_or(text.clone(), |keyring| keyring.keys[0].seal(&text, now))
}
