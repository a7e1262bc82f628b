//! The addresses of a world. Machine 2 has the name `n2` and the address `10.0.0.2`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::Kernel;
use crate::host::ip_of;

impl Kernel {
    /// Returns the address of a host, if the world has it.
    pub(crate) fn resolve(&self, name: &str) -> Option<IpAddr> {
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        let named = self.shared.fleet().names.iter().position(|it| *it == name);
        let local = (name == "localhost").then_some(Ipv4Addr::LOCALHOST.into());
        let address = named.map(ip_of).or(local).or(name.parse().ok());
        if address.is_none() {
            self.explain(format!(
                "the world has no host {name:?}: add it by `World::outside`, or use no proxy"
            ));
        }
        address
    }

    /// Returns the machine that has an address, as this process sees it.
    pub(super) fn machine_at(&self, address: IpAddr) -> Option<usize> {
        if address.is_loopback() || address.is_unspecified() {
            return Some(self.place.machine);
        }
        (0..self.shared.fleet().names.len()).find(|it| ip_of(*it) == address)
    }
}

/// Returns the network's names for a port: that of a listener for all machines, and that of one on loopback.
pub(super) fn listeners(machine: usize, port: u16) -> [String; 2] {
    [format!("{}:{port}", ip_of(machine)), format!("loopback of {machine}:{port}")]
}

/// Returns an address as a socket of IPv6 shows it.
pub(super) fn as_v6(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        ip if ip.is_loopback() => Ipv6Addr::LOCALHOST,
        ip if ip.is_unspecified() => Ipv6Addr::UNSPECIFIED,
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    (ip, address.port()).into()
}
