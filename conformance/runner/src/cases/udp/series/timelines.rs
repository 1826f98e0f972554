//! The timelines that peers can play over UDP.

use std::sync::LazyLock;

use crate::cases::{Case, CaseKind, Level, Needs, OVER_UDP, Procedure, declare};
use crate::spec::fixtures::Vector;
use crate::trace::Trace;
use crate::udp::timeline::{UdpTimeline, plan, playable};

/// Returns a case for each timeline that a peer can play. The timeline's own id selects it too.
pub(crate) fn cases() -> Vec<Case> {
    playable().into_iter().map(timeline_case).collect()
}

/// Looks the timeline up again, because a copy in each case would slow down every run.
fn plan_of(id: &str) -> Trace {
    static TIMELINES: LazyLock<Vec<Vector<UdpTimeline>>> = LazyLock::new(playable);
    TIMELINES.iter().find(|vector| vector.id == id).map_or_default(plan)
}

fn timeline_case(vector: Vector<UdpTimeline>) -> Case {
    let fault = if vector.data.is_wholly_visible() {
        vector.fault.clone()
    } else {
        format!("{}, if a peer can see that", vector.fault)
    };

    let id = vector.id.clone();
    let mut case = declare(&format!("{id}{OVER_UDP}"), &fault)
        .because(vector.why.clone())
        .with_script(vector.file.clone(), move || plan_of(&id))
        .of_vector(vector.requirements.clone(), Vec::new())
        .of_kind(CaseKind::TimelineOverUdp)
        .at_level(Level::Timeline)
        .may_skip();
    for profile in vector.data.profiles() {
        case = case.needs_profile(profile);
    }
    case.complete(Needs::Wire, Procedure::Timeline(Box::new(vector)))
}
