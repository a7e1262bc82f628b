use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::net::{TcpListener, lookup_host};

const EXPECTED: &str =
    "write a host and a port, as in 127.0.0.1:8080 or localhost:8080, or :8080 for all interfaces";

/// Maximum number of attempts to find a port that is free at all addresses.
const PORTS_MAX: usize = 16;

/// Binds an address: `HOST:PORT`, or `:PORT` or `PORT` for all interfaces. A name is bound at each
/// of its addresses on this machine, with the same port.
///
/// # Errors
/// Returns an error if the text is not an address, if one of the addresses is in use, or if this
/// machine has none of them.
pub(crate) async fn listen(address: &str) -> io::Result<Vec<TcpListener>> {
    let address = ListenAddress::read(address.trim())
        .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, EXPECTED))?;
    let addresses: Vec<SocketAddr> = match address {
        ListenAddress::Exactly(address) => vec![address],
        ListenAddress::AllInterfaces(port) => vec![
            SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port),
            SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port),
        ],
        ListenAddress::Name(host, port) => lookup_host((host, port)).await?.collect(),
    };
    bind(&addresses).await
}

/// An address as written by a user.
#[derive(Debug, PartialEq)]
enum ListenAddress<'a> {
    Exactly(SocketAddr),
    AllInterfaces(u16),
    Name(&'a str, u16),
}

impl<'a> ListenAddress<'a> {
    fn read(text: &'a str) -> Option<Self> {
        if let Ok(address) = text.parse() {
            return Some(Self::Exactly(address));
        }
        let (host, port) = text.rsplit_once(':').unwrap_or(("", text));
        // `parse` alone would accept a sign.
        let port = port.bytes().all(|byte| byte.is_ascii_digit()).then_some(port)?.parse().ok()?;
        match host {
            "" | "*" => Some(Self::AllInterfaces(port)),
            name if name.contains([':', '/', '[', ']']) => None,
            name => Some(Self::Name(name, port)),
        }
    }
}

async fn bind(addresses: &[SocketAddr]) -> io::Result<Vec<TcpListener>> {
    let mut ports_left = PORTS_MAX;
    loop {
        ports_left -= 1;
        match bind_once(addresses).await {
            Err(why)
                if why.kind() == io::ErrorKind::AddrInUse
                    && addresses.iter().all(|address| address.port() == 0)
                    && ports_left > 0 => {}
            outcome => return outcome,
        }
    }
}

/// Binds all addresses to one port. If the port is 0, the first address determines it.
async fn bind_once(addresses: &[SocketAddr]) -> io::Result<Vec<TcpListener>> {
    let (mut listeners, mut refused) = (Vec::new(), None);
    let (mut port, mut has_ipv6_wildcard) = (None, false);
    for (index, address) in addresses.iter().enumerate() {
        // A name can have the same address twice, for example by two lines of a hosts file.
        if addresses[..index].contains(address) {
            continue;
        }
        let mut address = *address;
        address.set_port(port.unwrap_or(address.port()));
        match TcpListener::bind(address).await {
            Ok(listener) => {
                // The default backlog of 128 overflows when the clients of another node reconnect.
                #[cfg(target_os = "linux")]
                let _ = socket2::SockRef::from(&listener).listen(4096);
                port = Some(listener.local_addr()?.port());
                has_ipv6_wildcard |= address.ip() == IpAddr::from(Ipv6Addr::UNSPECIFIED);
                listeners.push(listener);
            }
            // On most systems an IPv6 socket for all interfaces also accepts IPv4 connections.
            Err(why) if why.kind() == io::ErrorKind::AddrInUse && has_ipv6_wildcard => {}
            // Otherwise some clients would reach another program at this address, or none.
            Err(why)
                if matches!(
                    why.kind(),
                    io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied
                ) =>
            {
                return Err(why);
            }
            // This machine does not have the address; for example, it may not support IPv6.
            Err(why) => refused = Some(why),
        }
    }
    match refused {
        Some(why) if listeners.is_empty() => Err(why),
        _ if listeners.is_empty() => Err(io::ErrorKind::AddrNotAvailable.into()),
        _ => Ok(listeners),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_parsed_in_all_common_forms() {
        for text in ["8080", ":8080", "*:8080"] {
            assert_eq!(
                ListenAddress::read(text),
                Some(ListenAddress::AllInterfaces(8080)),
                "{text}"
            );
        }
        assert_eq!(ListenAddress::read("localhost:80"), Some(ListenAddress::Name("localhost", 80)));
        for text in ["127.0.0.1:80", "[::1]:80", "0.0.0.0:80"] {
            assert_eq!(
                ListenAddress::read(text),
                Some(ListenAddress::Exactly(text.parse().unwrap()))
            );
        }
        for text in ["", ":", "localhost", "::1:80", "::1", "http://a:80", "a:+80", "a:99999"] {
            assert_eq!(ListenAddress::read(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn all_addresses_of_a_name_are_bound_to_the_same_port() {
        let loopback = |ip: IpAddr| SocketAddr::new(ip, 0);
        let v4 = loopback(Ipv4Addr::LOCALHOST.into());
        let v4_too = loopback(Ipv4Addr::new(127, 0, 0, 2).into());
        // An address that no machine has: it is reserved for documentation.
        let nowhere = loopback(Ipv4Addr::new(192, 0, 2, 1).into());
        let listeners = bind(&[v4, nowhere, v4_too, v4]).await.unwrap();
        let bound: Vec<_> = listeners.iter().map(|it| it.local_addr().unwrap()).collect();
        assert_eq!(bound.len(), 2);
        assert_eq!(bound[0].port(), bound[1].port());

        // The first address is free, the second one is in use.
        let taken =
            [SocketAddr::new(Ipv4Addr::new(127, 0, 0, 3).into(), bound[0].port()), bound[0]];
        assert_eq!(bind(&taken).await.unwrap_err().kind(), io::ErrorKind::AddrInUse);
        bind(&[nowhere]).await.unwrap_err();
    }
}
