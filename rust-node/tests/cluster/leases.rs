//! Leases for single registrations, which only the Rust library has (chapter 18).

use serde_json::json;

use simulated_cluster::{Network, host};

const LEASE: u64 = 15_000;

#[test]
fn a_refused_registration_does_not_extend_the_lease() {
    let mut net = Network::cluster(2, 1, |_| {});
    net.call(1, |agent, now| agent.register_leased(now, "api/1", &json!(80), LEASE)).unwrap();
    let refused = net.call(1, |agent, now| agent.register_leased(now, "", &json!(1), 600_000));
    assert!(refused.is_err());

    net.run(3_000);
    assert!(net.machine(host(0)).get("api/1").is_some());
    net.kill(1);
    net.until(LEASE + 7_000, |net| net.machine(host(0)).get("api/1").is_none());
}
