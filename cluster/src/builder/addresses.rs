//! The addresses with which a node starts.

use std::net::ToSocketAddrs;

use crate::protocol::Endpoint;

use super::{NodeBuilder, StartError};
use crate::transport::{AddressError, Transport};

/// The default address of a development node.
pub(super) const FREE_PORT: &str = "127.0.0.1:0";

/// Returns the number of ways in which the node can meet others: its seeds, its sources of seeds, and an address that they
/// may know.
pub fn ways_to_meet(node: &NodeBuilder) -> usize {
    let has_fixed_address =
        node.advertise.is_some() || node.listen.as_ref().is_some_and(|it| it != FREE_PORT);
    node.seeds.len() + node.sources.len() + usize::from(has_fixed_address)
}

pub(super) fn endpoint(
    transport: &dyn Transport,
    setting: &'static str,
    text: &str,
) -> Result<Endpoint, StartError> {
    let endpoint = Endpoint::new(text).map_err(AddressError::from);
    endpoint.and_then(|endpoint| transport.check_address(text).map(|()| endpoint)).map_err(|why| {
        StartError::Endpoint { setting, endpoint: text.chars().take(300).collect(), why }
    })
}

pub(super) fn only_loopback(address: &str) -> Result<(), StartError> {
    let found = address
        .to_socket_addrs()
        .map_err(|source| StartError::Address { address: address.to_owned(), source })?;
    for one in found {
        if !one.ip().is_loopback() {
            return Err(StartError::DevNotLoopback(one.to_string()));
        }
    }
    Ok(())
}
