//! The IP addresses that count as private.

use std::net::IpAddr;

/// Returns whether an address is one that the internet does not route.
pub fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(it) => {
            // VPNs and the networks of pods use the shared range of RFC 6598.
            let is_shared = matches!(it.octets(), [100, 64..=127, ..]);
            it.is_loopback() || it.is_private() || it.is_link_local() || is_shared
        }
        IpAddr::V6(it) => it.is_loopback() || it.is_unique_local() || it.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests;
