//! Waits until a new node answers a PING, and explains why it does not.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::NodeSettings;
use super::key_file::KeyFile;
use super::past_starts::PastStarts;
use crate::implementation::shortage::bind;
use crate::journal::seal::Seal;
use crate::oracle::{self, Decoded, sealed};
use crate::spec::message::{self, wall_ms};
use crate::spec::requirements;

/// How long a node that is already running may take to answer one PING.
const ANSWER_TIMEOUT: Duration = Duration::from_millis(300);
/// The number of PINGs that [`identify`] sends before it gives up.
const IDENTIFY_ATTEMPTS: usize = 7;
/// How long a node may keep giving wrong answers before its start has failed.
const WRONG_ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest pause between two PINGs while a node starts.
const PING_INTERVAL: Duration = Duration::from_millis(50);
/// Room for any UDP datagram, in bytes.
const BUFFER_SIZE: usize = 65_536;

/// Sends PINGs to one node. The socket stays open, so that no other peer gets its port while the
/// node may remember it.
pub struct ReadinessProbe {
    socket: UdpSocket,
    own: SocketAddr,
    address: SocketAddr,
    /// Whether any datagram from the node has been read.
    has_heard: bool,
    /// What was wrong with the last invalid datagram or foreign PONG.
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
    /// reason. `on_silence` gets the time so far after each PING without an answer.
    ///
    /// # Errors
    /// What arrived instead, and what to try.
    pub(super) fn wait(
        &mut self,
        settings: &NodeSettings,
        within: Duration,
        past: &PastStarts,
        on_silence: impl Fn(Duration),
        mut ended: impl FnMut() -> Option<String>,
    ) -> Result<(), String> {
        let began = Instant::now();
        let mut wrong_since = None;
        while began.elapsed() < within && !settings.is_start_canceled.load(Ordering::Relaxed) {
            if let Some(reason) = ended() {
                return Err(reason);
            }

            // A PING that cannot be sent gets no answer either.
            let _ = self.socket.send_to(&ping(self.own, settings), self.address);
            // A compiled node starts in a few milliseconds, and hundreds may wait for their turn.
            let pause = (began.elapsed() / 4).clamp(PING_INTERVAL / 16, PING_INTERVAL);
            if self.read_until_answer(settings, pause) {
                return Ok(());
            }

            // A silent node may have bound its port and still be starting, as a Java node on a busy
            // machine is. A node that answers wrongly has started, so waiting does not help.
            if self.wrong_answer.is_some() {
                let since = *wrong_since.get_or_insert_with(Instant::now);
                if since.elapsed() >= WRONG_ANSWER_TIMEOUT {
                    break;
                }
            }
            on_silence(began.elapsed());
        }
        Err(self.describe_failure(settings, past, began.elapsed()))
    }

    /// Sends a PING in each form that the node may accept, and returns whether any reply arrives.
    pub(super) fn gets_reply(&mut self, settings: &NodeSettings, within: Duration) -> bool {
        let text = || plain_ping(self.own, settings);
        let keyrings = settings.key_file.iter().flat_map(KeyFile::keyrings_so_far);
        let sealed = keyrings.map(|keyring| keyring.keys[0].seal(&text(), wall_ms()));
        for ping in sealed.chain([text()]) {
            // A PING that cannot be sent gets no answer either.
            let _ = self.socket.send_to(&ping, self.address);
        }
        self.read_until_answer(settings, within) || self.wrong_answer.is_some()
    }

    /// Reads the datagrams that the node sent after [`Self::wait`] had last looked.
    pub(super) fn read_late_datagrams(&mut self, settings: &NodeSettings) {
        self.read_until_answer(settings, PING_INTERVAL);
    }

    /// Returns whether any datagram from the node has been read.
    pub(super) fn has_heard(&self) -> bool {
        self.has_heard
    }

    /// Reads datagrams until one is the node's PONG. Returns false if none arrives in time.
    fn read_until_answer(&mut self, settings: &NodeSettings, within: Duration) -> bool {
        if self.socket.set_read_timeout(Some(within)).is_err() {
            return false;
        }

        let mut buffer = vec![0; BUFFER_SIZE];
        let began = Instant::now();
        while began.elapsed() < within {
            let Ok((length, from)) = self.socket.recv_from(&mut buffer) else { continue };
            let datagram = &buffer[..length];
            let is_from_node = from == self.address;
            self.has_heard |= is_from_node;

            match Received::of(datagram, &settings.id) {
                // A PONG from another port counts too, so that a test case can report it
                // (MGP1-ENV-002).
                Received::Answer(message) => {
                    self.first_answer.get_or_insert(message);
                    return true;
                }
                Received::ForeignPong { sender } => {
                    self.wrong_answer = Some(wrong_sender(&sender, &settings.id));
                }
                Received::Invalid { reason } => {
                    if is_from_node {
                        self.invalid_answer = Some(datagram.to_vec());
                    }
                    self.wrong_answer = Some(invalid_datagram(reason, from, datagram));
                }
                Received::OtherMessage => {}
            }
        }
        false
    }

    fn describe_failure(
        &self,
        settings: &NodeSettings,
        past: &PastStarts,
        waited: Duration,
    ) -> String {
        let seconds = waited.as_secs_f64().round();
        let failure = format!("answered no PING on {} within {seconds} s", self.address);
        match &self.wrong_answer {
            Some(wrong_answer) => format!("{failure}: {wrong_answer}"),
            None => {
                format!("{failure} (--start-timeout): {}", self.explain_silence(settings, past))
            }
        }
    }

    /// Explains why the node sent no answer, as far as that is visible from outside.
    fn explain_silence(&self, settings: &NodeSettings, past: &PastStarts) -> String {
        let result = ask(self.address, settings, PING_INTERVAL);
        let (cause, remedy, has_worked) = if result.as_ref().is_err_and(is_closed_port) {
            (
                format!("nothing listens on UDP {}", self.address),
                "make the node listen on UDP at the {host} and {port} from its command line; \
                 a container also needs `--network host`",
                past.has_answered(),
            )
        } else if settings.keyring().is_some() {
            (
                "it sent nothing in response to an encrypted PING".to_owned(),
                "decrypt each datagram with the keys in {key_file}, and encrypt the PONG \
                 (MGP1-SEA-009, MGP1-SEA-001)",
                past.has_answered_with_keys(),
            )
        } else {
            (
                "it sent nothing".to_owned(),
                "look for an error in the node's output; the node must answer a PING with a PONG \
                 that has the same `pingId` (MGP1-LIV-001)",
                past.has_answered(),
            )
        };

        let advice = if has_worked { HUNG_START } else { remedy };
        format!("{cause}\n  try: {advice}")
    }
}

/// The advice for a silent node whose command has worked before.
const HUNG_START: &str = "check this start's options and output, because another start of the \
                          command has answered; to refuse an option, the process must exit, even \
                          if it has started threads";

/// What a datagram means to a probe that waits for a node.
enum Received {
    /// A PONG with the node's id.
    Answer(Value),
    /// A PONG with another id.
    ForeignPong { sender: String },
    /// A valid message of another type.
    OtherMessage,
    /// A datagram that receivers reject.
    Invalid { reason: &'static str },
}

impl Received {
    fn of(datagram: &[u8], node_id: &str) -> Self {
        if let Some(reason) = Seal::of(datagram).and_then(|seal| seal.reason()) {
            return Self::Invalid { reason };
        }
        match oracle::decode(&sealed::readable(datagram)) {
            Decoded::Rejected { reason } => Self::Invalid { reason },
            Decoded::Accepted { message, .. } if !message.kind.is_pong() => Self::OtherMessage,
            Decoded::Accepted { message, .. } if sender_of(&message) == node_id => {
                Self::Answer(message.json)
            }
            Decoded::Accepted { message, .. } => {
                Self::ForeignPong { sender: sender_of(&message).to_owned() }
            }
        }
    }
}

/// Sends a PING from a socket without waiting. A PING that cannot be sent gets no answer either.
pub(super) fn send_ping(socket: &UdpSocket, settings: &NodeSettings) {
    if let Ok(own) = socket.local_addr() {
        let _ = socket.send_to(&ping(own, settings), settings.address());
    }
}

/// Reads what has arrived at a socket, and returns whether the node's answer to a probe is among it.
pub(super) fn has_unread_answer(socket: &UdpSocket, settings: &NodeSettings) -> bool {
    if socket.set_nonblocking(true).is_err() {
        return false;
    }

    let mut buffer = vec![0; BUFFER_SIZE];
    while let Ok((length, from)) = socket.recv_from(&mut buffer) {
        let received = Received::of(&buffer[..length], &settings.id);
        if from == settings.address() && matches!(received, Received::Answer(_)) {
            return true;
        }
    }
    false
}

/// The advice for a node that keeps running after the suite has signaled its process.
pub(crate) const NO_SIGNAL: &str =
    "start the node itself, because `go run` and scripts without `exec` do not pass signals on";

/// Explains that a wrapper has exited on SIGTERM, and has left its node running.
pub(crate) fn swallowed_sigterm() -> String {
    format!("SIGTERM does not reach the node: {NO_SIGNAL}")
}

/// Returns whether anything answers PINGs at an address.
pub(crate) fn still_answers(address: SocketAddr) -> bool {
    const ATTEMPTS: usize = 3;
    let settings = NodeSettings::default();
    (0..ATTEMPTS).any(|_| ask(address, &settings, ANSWER_TIMEOUT).is_ok())
}

/// Returns whether the node with these settings answers a single PING.
pub(crate) fn answers_now(settings: &NodeSettings) -> bool {
    connect(settings.address()).is_ok_and(|socket| answers_at(&socket, settings))
}

/// Returns whether the node answers a new or an earlier PING from a socket of [`connect`].
pub(crate) fn answers_at(socket: &UdpSocket, settings: &NodeSettings) -> bool {
    const TIMEOUT: Duration = Duration::from_millis(500);
    ask_from(socket, settings, TIMEOUT).is_ok()
}

/// Opens a socket for PINGs to a node. A connected socket gets an error at once if the port is
/// closed.
pub(crate) fn connect(address: SocketAddr) -> io::Result<UdpSocket> {
    let socket = bind((address.ip(), 0))?;
    socket.connect(address)?;
    Ok(socket)
}

/// Sends a PING and waits for any datagram.
fn ask(address: SocketAddr, settings: &NodeSettings, within: Duration) -> io::Result<()> {
    ask_from(&connect(address)?, settings, within)
}

fn ask_from(socket: &UdpSocket, settings: &NodeSettings, within: Duration) -> io::Result<()> {
    socket.set_read_timeout(Some(within))?;
    socket.send(&ping(socket.local_addr()?, settings))?;
    socket.recv(&mut [0; 2_048]).map(drop)
}

/// Returns the id of the node that answers PINGs at an address.
///
/// # Errors
/// What arrived instead, and what to try.
pub(crate) fn identify(address: SocketAddr) -> Result<String, String> {
    let datagram = first_datagram_from(address).map_err(|error| explain(address, &error))?;
    match oracle::decode(&datagram) {
        Decoded::Accepted { message, .. } => Ok(sender_of(&message).to_owned()),
        Decoded::Rejected { reason } => Err(invalid_datagram(reason, address, &datagram)),
    }
}

/// Sends PINGs until any datagram comes back. Fails with the error of the last attempt.
fn first_datagram_from(address: SocketAddr) -> io::Result<Vec<u8>> {
    let socket = UdpSocket::bind((host_toward(address), 0))?;
    let own = socket.local_addr()?;
    socket.connect(address)?;
    socket.set_read_timeout(Some(ANSWER_TIMEOUT))?;

    let mut buffer = vec![0; BUFFER_SIZE];
    let mut attempt = 1;
    loop {
        socket.send(&ping(own, &NodeSettings::default()))?;
        match socket.recv(&mut buffer) {
            Ok(length) => return Ok(buffer[..length].to_vec()),
            Err(error) if attempt == IDENTIFY_ATTEMPTS => return Err(error),
            Err(_) => attempt += 1,
        }
    }
}

/// Explains why no datagram came from a node that should already be running.
fn explain(address: SocketAddr, error: &io::Error) -> String {
    if is_closed_port(error) {
        format!(
            "nothing listens on UDP {address}\n  try: start the node first, and check its host and \
             port"
        )
    } else if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) {
        format!(
            "{address} answered no PING\n  try: check the address and the firewall; the node must \
             have no cluster name and no keys"
        )
    } else {
        format!("{address}: {error}")
    }
}

fn is_closed_port(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::ConnectionReset)
}

fn sender_of(message: &Value) -> &str {
    message["senderId"].as_str().unwrap_or_default()
}

/// Returns the address of this machine from which datagrams reach that node.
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

fn wrong_sender(sender: &str, node_id: &str) -> String {
    format!(
        "the PONG has the senderId `{sender}`, not `{node_id}`\n  try: use {{id}} as the node id"
    )
}

/// Describes an invalid datagram of the node, with the requirement that it violates.
fn invalid_datagram(reason: &str, from: SocketAddr, bytes: &[u8]) -> String {
    let rule = match oracle::reasons::requirement_of(reason).and_then(requirements::find) {
        Some(requirement) => format!("\n  rule: {} {}", requirement.id, requirement.sentence),
        None => String::new(),
    };
    format!(
        "the datagram from {from} is invalid ({reason}): {}{rule}\n  try: `mumbai-conformance spec 13` shows a PONG byte by byte",
        oracle::beginning(bytes)
    )
}

/// Returns a PING, which is encrypted if the node has keys.
fn ping(own: SocketAddr, settings: &NodeSettings) -> Vec<u8> {
    let text = plain_ping(own, settings);
    match settings.keyring() {
        Some(keyring) => keyring.keys[0].seal(&text, wall_ms()),
        None => text,
    }
}

/// Returns a PING. The suite does not answer the node's probe, so the suite never becomes a member.
fn plain_ping(own: SocketAddr, settings: &NodeSettings) -> Vec<u8> {
    let id = format!("{:016x}", rand::random::<u64>());
    let now = wall_ms();
    let address = settings.readiness_address.unwrap_or(own);
    let mut ping = message::envelope("PING", "probe", address, now, now, json!({"pingId": id}));
    if !settings.cluster.is_empty() {
        ping["cluster"] = json!(settings.cluster);
    }
    ping.to_string().into_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silent_node_is_told_how_to_answer_only_if_no_earlier_start_has_answered() {
        let node = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let probe = ReadinessProbe::new(node.local_addr().unwrap()).unwrap();
        let settings = NodeSettings::default();
        let past = PastStarts::new();
        assert!(probe.explain_silence(&settings, &past).contains("`pingId`"));

        past.note_success(&settings, Duration::ZERO);
        assert!(probe.explain_silence(&settings, &past).ends_with(HUNG_START));
    }
}
