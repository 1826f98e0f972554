//! The test cases that reach a node through its adapter, in virtual time.
//!
//! A case drives either one node with scripted peers ([`crate::virtual_time::run_timeline`]) or a
//! whole [cluster](crate::cluster::Cluster).

mod ch02_framing;
mod ch03_json;
mod ch04_envelope;
mod ch05_members;
mod ch06_store;
mod ch07_dissemination;
mod ch08_sync;
mod ch09_legacy;
mod ch15_sealed;
mod ch16_recovery;
mod ch17_networks;
mod ch18_leases;
mod ch21_archive;
mod series;
mod shared;

pub(crate) use self::ch05_members::single_node::PREREQUISITE_OF_CLUSTERS;
use crate::cases::Case;
use crate::cases::seed::Seed;

pub(super) fn cases(seed: Seed, timeline_repetitions: usize) -> Vec<Case> {
    [
        series::codec_vectors::cases(),
        vec![ch04_envelope::awkward_values()],
        vec![
            ch02_framing::each_bit(),
            ch15_sealed::limits::each_byte(),
            ch03_json::characters_at_limits(),
            ch05_members::single_node::addresses_at_limits(),
        ],
        vec![ch05_members::single_node::first_member()],
        series::state_vectors::cases(seed, timeline_repetitions),
        vec![
            ch07_dissemination::order(),
            ch07_dissemination::jitter(),
            ch04_envelope::restarted(),
            ch05_members::single_node::metadata(),
            ch08_sync::syncs_soon(),
        ],
        series::generated::cases(seed),
        vec![
            ch15_sealed::limits::longest_window(),
            ch03_json::invalid_metadata(),
            ch15_sealed::limits::key_files_at_limits(),
        ],
        ch05_members::pauses::cases(),
        series::last_byte::cases(seed),
        vec![ch09_legacy::named_cluster()],
        ch16_recovery::leaving::cases(),
        ch16_recovery::backlog::cases(),
        ch16_recovery::partners::cases(),
        ch17_networks::cases(seed),
        ch18_leases::cases(seed),
        vec![
            ch05_members::single_node::time_in_transit(),
            ch05_members::clusters::idle_cluster(),
            ch08_sync::newcomer(),
            ch05_members::clusters::no_eviction(),
            ch05_members::clusters::no_impersonation(),
            ch06_store::deleted_keys(),
            ch06_store::full_stores(),
            ch05_members::clusters::wrong_clocks(),
            ch07_dissemination::no_amplification(),
            ch06_store::registrations(),
        ],
        ch15_sealed::clusters::cases(),
        ch16_recovery::clusters::cases(),
        ch21_archive::cases(),
        series::at_scale::cases(),
        series::sequences::cases(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
