//! Whether a message really comes from the address that it claims (chapter 17).

use core::net::SocketAddr;

/// How a datagram's UDP source relates to the `address` in its message. It is decided once for
/// each datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The UDP source is the claimed address.
    Direct,
    /// The UDP source differs, as it does behind NAT, but the message echoes a secret (`pingId` or
    /// `run`) that proves the claimed address (MGP1-NET-002).
    Translated { via: SocketAddr },
    /// The UDP source differs, and nothing proves the claimed address.
    Unproven { from: SocketAddr },
}

impl Origin {
    /// Classifies a message that claims one address and arrived `from` a UDP source.
    pub(super) fn classify(
        claimed: SocketAddr,
        from: SocketAddr,
        echoes_secret: impl FnOnce() -> bool,
    ) -> Self {
        if claimed == from {
            Self::Direct
        } else if echoes_secret() {
            Self::Translated { via: from }
        } else {
            Self::Unproven { from }
        }
    }

    /// Whether the message counts as coming from its claimed address. Chapter 1 writes this as
    /// `m.address = source`.
    pub(super) fn is_authentic(self) -> bool {
        !matches!(self, Self::Unproven { .. })
    }

    /// The datagram's true UDP source.
    pub(super) fn udp_source(self, claimed: SocketAddr) -> SocketAddr {
        match self {
            Self::Direct => claimed,
            Self::Translated { via: source } | Self::Unproven { from: source } => source,
        }
    }

    /// The address that the message is attributed to: `source` in chapter 1.
    pub(super) fn source(self, claimed: SocketAddr) -> SocketAddr {
        match self {
            Self::Direct | Self::Translated { .. } => claimed,
            Self::Unproven { from } => from,
        }
    }

    /// Whether a message is a sign of life. A translated message shows only that its sender can
    /// send, so it counts only if it also answers a probe (MGP1-NET-004).
    pub(super) fn is_sign_of_life(self, is_answer: bool) -> bool {
        match self {
            Self::Direct => true,
            Self::Translated { .. } => is_answer,
            Self::Unproven { .. } => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::address;

    #[test]
    fn a_message_from_its_own_address_needs_no_proof() {
        let origin = Origin::classify(address(1), address(1), || false);
        assert_eq!(origin, Origin::Direct);
        assert!(origin.is_authentic());
        assert!(origin.is_sign_of_life(false));
    }

    #[test]
    fn a_secret_proves_the_address_behind_nat_but_only_an_answer_is_a_sign_of_life() {
        let claimed = address(1);
        let nat = address(2);
        let origin = Origin::classify(claimed, nat, || true);
        assert_eq!(origin.source(claimed), claimed);
        assert_eq!(origin.udp_source(claimed), nat);
        assert!(origin.is_sign_of_life(true));
        assert!(!origin.is_sign_of_life(false));
    }

    #[test]
    fn without_a_secret_a_message_belongs_to_its_udp_source() {
        let origin = Origin::classify(address(1), address(2), || false);
        assert_eq!(origin.source(address(1)), address(2));
        assert!(!origin.is_authentic());
        assert!(!origin.is_sign_of_life(true));
    }
}
