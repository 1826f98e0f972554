//! The timelines that peers can play over UDP.

use crate::cases::{Case, Level, Needs, OVER_UDP, Procedure, UdpTimeline, declare};
use crate::spec::fixtures::Vector;
use crate::udp::timeline::{Script, playable};

/// Returns a case for each timeline that a peer can play. The timeline's own id selects it too.
pub(crate) fn cases() -> Vec<Case> {
    let case = |vector: Vector<Script>| {
        let fault = match vector.data.is_wholly_visible() {
            true => vector.fault.as_str(),
            false => "fails the part of this timeline that a peer can see",
        };
        let case = declare(&format!("{}{OVER_UDP}", vector.id), fault)
            .of_vector(vector.requirements.clone(), Vec::new())
            .at_level(Level::Timeline)
            .conditional();
        let case = vector.data.profiles().fold(case, |case, profile| case.needs_profile(profile));
        case.complete(Needs::Wire, Procedure::Timeline(UdpTimeline(vector)))
    };
    playable().into_iter().map(case).collect()
}
