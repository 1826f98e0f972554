//! Checks the host name that a node advertises. A container on two networks has two addresses under
//! its name.

use std::net::{IpAddr, ToSocketAddrs};

use super::Settings;

impl Settings {
    /// Returns a warning if `chosen` was resolved from a name that has further addresses of the same
    /// IP version, because their order can change from one start to the next.
    pub(in crate::cli) fn ambiguous_name(&self, chosen: IpAddr) -> Option<String> {
        let given = self.advertise.as_deref().or(self.host.as_deref())?;
        // Only an IPv6 address has further colons besides the one before the port.
        let name = match given.split(':').collect::<Vec<_>>()[..] {
            [name] | [name, _] => name.trim_matches(['[', ']']),
            _ => return None,
        };

        let mut addresses = Vec::new();
        for address in (name, 0).to_socket_addrs().ok()? {
            let text = address.ip().to_string();
            if address.is_ipv6() == chosen.is_ipv6() && !addresses.contains(&text) {
                addresses.push(text);
            }
        }

        (addresses.len() > 1).then(|| {
            format!(
                "`{name}` has several addresses ({}), and this node advertises {chosen}, which its \
                 peers may not reach; advertise an address, or a name that has only one",
                addresses.join(", ")
            )
        })
    }
}
