//! The test cases that reach a node through its adapter, in virtual time.
//!
//! `codec` and `state_machine` turn the golden vectors into cases. The other files hold the cases that
//! a vector cannot express, such as those about whole clusters.

mod clusters;
mod codec;
mod decoding;
mod generated;
mod leases;
mod leaving;
mod networks;
mod packing;
mod partners;
mod pauses;
mod recovery;
mod sealed_clusters;
mod sequences;
mod settings;
mod state_machine;

pub(crate) use self::clusters::PREREQUISITE_OF_CLUSTERS;
pub(super) use self::networks::{SAFE_SIZE, check_sizes};
use super::Case;
use super::seed::Seed;

pub(super) fn cases(seed: Seed, timeline_repetitions: usize) -> Vec<Case> {
    let mut cases = codec::cases();
    cases.extend(decoding::cases());
    cases.extend(state_machine::cases(seed, timeline_repetitions));
    cases.extend(generated::cases(seed));
    cases.extend(settings::cases());
    cases.extend(pauses::cases());
    cases.extend(packing::cases(seed));
    cases.extend(leaving::cases());
    cases.extend(partners::cases());
    cases.extend(networks::cases(seed));
    cases.extend(leases::cases(seed));
    cases.extend(clusters::cases());
    cases.extend(sealed_clusters::cases());
    cases.extend(recovery::cases());
    cases.extend(sequences::cases());
    cases
}
