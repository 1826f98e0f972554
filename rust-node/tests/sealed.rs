//! The Rust machine's API for encryption keys. `conformance/cluster-tests` has the scenarios.

use mumbai_gossip::protocol::{Config, ConfigError};
use mumbai_gossip::sealed::{Keyring, Plain};
use mumbai_gossip::wire::Reason;
use simulated_cluster::{Network, host};

const OLD: &str = "0000000000000000000000000000000000000000000000000000000000000000";
const NEW: &str = "1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f";

fn keyring(text: &str) -> Option<Keyring> {
    Some(text.parse().unwrap())
}

#[test]
fn keys_cannot_be_replaced_on_a_node_that_started_without_keys() {
    let mut net = Network::cluster(1, 1, |_| ());
    let replaced = net.call(host(0), |machine, _| machine.replace_keys(NEW.parse().unwrap()));
    assert_eq!(replaced, Err(ConfigError::NoKeys));
}

#[test]
fn accepted_datagrams_are_counted_by_key() {
    let mut net = Network::new(1);
    for (n, keys) in [OLD.to_owned(), format!("{NEW}\n{OLD}")].iter().enumerate() {
        let mut config = Config::new(format!("node-{n}"), host(n));
        config.seeds = vec![host(1 - n)];
        config.keyring = keyring(keys);
        net.start(config, 0);
    }
    net.run(5_000);

    let counters = net.machine(host(1)).counters();
    let old = keyring(OLD).unwrap().first();
    let accepted: Vec<_> = counters.accepted_by_key().collect();
    assert_eq!(accepted, [(Some(old), counters.get(Reason::SealOtherKey))]);
    assert!(net.machine(host(0)).counters().get(Reason::SealKey) > 0);
}

#[test]
fn a_configuration_that_the_seal_forbids_is_an_error() {
    let mut config = Config::new("a", host(1));
    config.keyring = keyring(NEW);
    config.legacy = true;
    assert_eq!(config.check(), Err(ConfigError::LegacyRefused));

    config.plain = Plain::Accept;
    assert_eq!(config.check(), Ok(()));

    config.parameters.tombstone_retention = 3 * config.parameters.seal_window - 1;
    let error = config.check().unwrap_err().to_string();
    assert_eq!(error, "`sealWindow` must be at most 299999, not 300000");
}

#[test]
fn debug_texts_and_errors_show_no_key() {
    let mut shown = format!("{:?}", keyring(&format!("{OLD}\n{NEW}")));
    assert_eq!(shown, "Some([6620b31f, d93409d9])");

    for text in [format!("{NEW}0"), NEW.replace('f', "x"), format!("{NEW}\n{NEW}")] {
        let error = text.parse::<Keyring>().unwrap_err();
        shown += &format!("{error} {error:?}");
    }
    assert!(!shown.contains("1f1f"), "{shown}");
    assert!(!shown.contains("1x1x"), "{shown}");
}
