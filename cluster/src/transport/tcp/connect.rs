//! Connecting to a host that has several addresses.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::Instant;

use super::Descriptor;
use crate::transport::{DialOptions, Step};

/// The delay between the start of one attempt and the next (RFC 8305, section 8: "Connection
/// Attempt Delay").
const ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Connects to `host:port`. If the host has several addresses, the attempts overlap, so that an
/// address that does not respond does not block the others.
pub(super) async fn connect(address: &str, options: &DialOptions) -> io::Result<TcpStream> {
    options.sensor.begin(Step::Resolving);
    let addresses = tokio::net::lookup_host(address).await?;
    options.sensor.begin(Step::Connecting);
    let attempt = |address| connect_to(address, options.packet_bytes_max);
    first_of(alternate_families(addresses.collect()), attempt).await
}

async fn connect_to(address: SocketAddr, packet_bytes_max: Option<u16>) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    if let Some(bytes_max) = packet_bytes_max {
        Descriptor::of(&socket).limit_packets(bytes_max);
    }
    socket.connect(address).await
}

/// Orders addresses so that IPv4 and IPv6 alternate, beginning with the family of the first one
/// (RFC 8305, section 4). Within a family, the system's order is kept.
fn alternate_families(addresses: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let begins_with_v6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (first, second): (Vec<_>, Vec<_>) =
        addresses.into_iter().partition(|address| address.is_ipv6() == begins_with_v6);
    let (mut first, mut second) = (first.into_iter(), second.into_iter());
    let mut ordered = Vec::new();
    loop {
        let before = ordered.len();
        ordered.extend(first.next());
        ordered.extend(second.next());
        if ordered.len() == before {
            return ordered;
        }
    }
}

/// Returns the first connection that succeeds. The next attempt starts as soon as one has failed,
/// or after [`ATTEMPT_DELAY`]. All other attempts are dropped in the end.
async fn first_of<C, F: Future<Output = io::Result<C>>>(
    addresses: Vec<SocketAddr>,
    attempt: impl Fn(SocketAddr) -> F,
) -> io::Result<C> {
    let mut waiting = addresses.into_iter();
    let mut running = FuturesUnordered::new();
    let mut failure = io::Error::new(io::ErrorKind::NotFound, "the host has no address");
    let mut next_at = Instant::now();
    loop {
        tokio::select! {
            biased;
            Some(ended) = running.next() => match ended {
                Ok(connection) => return Ok(connection),
                Err(why) => {
                    failure = why;
                    next_at = Instant::now();
                }
            },
            () = tokio::time::sleep_until(next_at), if waiting.len() > 0 => {
                running.extend(waiting.next().map(&attempt));
                next_at = Instant::now() + ATTEMPT_DELAY;
            }
            else => return Err(failure),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn address_families_alternate() {
        let found = addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "1.1.1.1:1", "1.1.1.2:1"]);
        let ordered = addresses(&["[::1]:1", "1.1.1.1:1", "[::2]:1", "1.1.1.2:1", "[::3]:1"]);
        assert_eq!(alternate_families(found), ordered);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_does_not_respond_delays_the_next_by_the_attempt_delay() {
        let began = Instant::now();
        let connected = first_of(addresses(&["[::1]:1", "1.1.1.1:1"]), async |address| {
            if address.is_ipv6() {
                std::future::pending::<()>().await;
            }
            Ok(address)
        });
        assert_eq!(connected.await.unwrap(), "1.1.1.1:1".parse().unwrap());
        assert_eq!(began.elapsed(), ATTEMPT_DELAY);
    }

    #[tokio::test(start_paused = true)]
    async fn an_address_that_refuses_does_not_delay_the_next() {
        let began = Instant::now();
        let connected = first_of(addresses(&["[::1]:1", "1.1.1.1:1"]), async |address| {
            if address.is_ipv6() { Err(io::ErrorKind::ConnectionRefused.into()) } else { Ok(()) }
        });
        connected.await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn when_all_addresses_fail_the_last_error_is_returned() {
        let failed = first_of(addresses(&["[::1]:1", "1.1.1.1:1"]), async |address| {
            let why = if address.is_ipv6() { "first" } else { "last" };
            Err::<(), _>(io::Error::other(why))
        });
        assert_eq!(failed.await.unwrap_err().to_string(), "last");
        let none = first_of(Vec::new(), async |_| Ok(()));
        assert_eq!(none.await.unwrap_err().kind(), io::ErrorKind::NotFound);
    }
}
