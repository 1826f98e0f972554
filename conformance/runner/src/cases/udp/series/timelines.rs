//! The timelines that peers can play over UDP.

use crate::cases::{Case, Level, Needs, OVER_UDP, Procedure, UdpTimeline, declare};
use crate::spec::fixtures::Vector;
use crate::udp::timeline::{Script, playable};

/// Returns a case for each timeline that a peer can play. The timeline's own id selects it too.
pub(crate) fn cases() -> Vec<Case> {
    playable().into_iter().map(timeline_case).collect()
}

/// The steps are in `fixtures/`, under the case's id without `/over-udp`.
fn timeline_case(vector: Vector<Script>) -> Case {
    let fault = if vector.data.is_wholly_visible() {
        vector.fault.as_str()
    } else {
        "fails the part of this timeline that a peer can see"
    };

    let mut case = declare(&format!("{}{OVER_UDP}", vector.id), fault)
        .of_vector(vector.requirements.clone(), Vec::new())
        .at_level(Level::Timeline)
        .may_skip();
    for profile in vector.data.profiles() {
        case = case.needs_profile(profile);
    }
    case.complete(Needs::Wire, Procedure::Timeline(UdpTimeline(vector)))
}
