//! The situations in which correct nodes cannot keep an invariant.

/// Why one check was left undecided. An exemption never covers a whole schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exemption {
    /// The write's only holder crashed. Older writes of the key that other nodes held must survive.
    Crash,
    /// The only holder stopped while a peer was down, stopping or syncing, or within two seconds of
    /// a partition or pause.
    StoppedWhilePeersAway,
    /// A tombstone or registration of the key was within ten seconds of `tombstoneRetention` on
    /// some clock, or past it (MGP1-STO-010).
    Expired,
    /// Only nodes without the profile `archive` hold the key. They can have missed a deletion of
    /// their value, whose tombstone the other nodes have archived (chapter 21).
    KeptWithoutArchive,
    /// A full store may drop the key (MGP1-STO-012). Applies if at least twice `maxEntries` other
    /// keys have a lesser path. For *quiet*, this holds for any written key.
    StoreFull,
    /// A full list may drop the key's tombstone (MGP1-STO-013). Applies if at least `maxTombstones`
    /// other keys can have a tombstone that is as new or newer.
    TombstonesFull,
    /// A write of the key was more than `maxFutureSkew` ahead of some clock. Any requested value
    /// may then win (MGP1-STO-007, MGP1-STO-018).
    FutureDated,
    /// Another node could rewrite its older registration of the key, and had not received the write
    /// (MGP1-STO-017).
    RenewalCrossedWrite,
    /// The registration's writer shares its id with another process (MGP1-LIV-022).
    SharedId,
    /// Another node started, or was still syncing, during the initial sync.
    ConcurrentStart,
    /// A response to the node's previous run can complete the initial sync. Applies if datagrams
    /// can be reordered, and a peer was disturbed less than a second before the initial sync ended.
    StaleResponse,
    /// A peer may have lost track of the writer, and then ends its lease early (MGP1-LEA-005).
    /// Applies if the writer has restarted, and a peer did not list it as ALIVE when it exited.
    LeaseUnknownToPeer,
    /// A peer that starts together with the writer has never seen the writer's lease, and makes the
    /// writer delete its earlier registrations (chapter 18, "Announcing a lease"). Applies if the
    /// writer has deleted the registration, and a peer was starting or syncing at the same time as
    /// the writer, or did not show the registration when the writer restarted.
    RestartedWithPeer,
    /// All seeds have exited for good or moved, and a node may know no other address. Nodes that
    /// list each other must still agree.
    SeedsGone,
    /// A partition, pause or wrong clock lasts beyond the end of the scenario. Nodes on the same
    /// side must still agree.
    PermanentFault,
    /// The node or its member was paused, partitioned or restarted within `failureTimeout` plus two
    /// rounds.
    RecentFault,
    /// For detour and spread: datagrams are lost, latency exceeds 30 ms, or a parameter other than
    /// `fanout` is set.
    SlowNetwork,
    /// The invariant or the violated requirement belongs to a profile that the nodes do not claim.
    ProfileNotClaimed,
}

impl Exemption {
    /// The reason, as `search` prints it.
    pub fn reason(self) -> &'static str {
        match self {
            Self::Crash => "the only holder of the write crashed",
            Self::StoppedWhilePeersAway => "the only holder stopped while a peer was unavailable",
            Self::Expired => "a tombstone or registration of the key may have expired",
            Self::KeptWithoutArchive => "a node without an archive has kept a deleted key",
            Self::StoreFull => "a full store may drop the key",
            Self::TombstonesFull => "a full tombstone list may drop the key's tombstone",
            Self::FutureDated => "clock skew made a write of the key future-dated",
            Self::RenewalCrossedWrite => "a renewal of an older registration crossed the write",
            Self::SharedId => "two processes have the writer's id",
            Self::ConcurrentStart => "another node was starting at the same time",
            Self::StaleResponse => "a response to the node's previous run may have arrived",
            Self::LeaseUnknownToPeer => "a peer may have lost track of the writer before its exit",
            Self::RestartedWithPeer => "the writer and a peer restarted at the same time",
            Self::SeedsGone => "no seed is left at an address that the nodes know",
            Self::PermanentFault => "a partition or a wrong clock is never corrected",
            Self::RecentFault => "one of the two nodes was recently unreachable",
            Self::SlowNetwork => "the network is lossy or slow, or the parameters are unusual",
            Self::ProfileNotClaimed => "the nodes do not claim the profile",
        }
    }
}
