//! The address at which the other replicas reach this one.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::timeout;

use crate::error::AppError;
use crate::settings::{Place, Settings};

/// Addresses that are reserved for documentation, so only a default route leads to them. They get no packet.
const ELSEWHERE: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

/// Any port serves to look a route up.
const PORT: u16 = 5432;

const LOOKUP_WITHIN: Duration = Duration::from_secs(10);

/// Completes `cluster.listen`. Unless `cluster.advertise` is set, the result names one interface, which others can dial.
pub(super) async fn to_listen_on(settings: &Settings) -> Result<String, AppError> {
    let port = match (&settings.cluster.listen, &settings.cluster.advertise) {
        (Some(listen), Some(_)) => return Ok(listen.clone()),
        (Some(listen), None) => match listen.parse::<SocketAddr>() {
            Ok(address) if address.ip().is_unspecified() => address.port(),
            _ => return Ok(listen.clone()),
        },
        (None, Some(advertised)) => {
            // The node's start refuses an address without a port before it listens.
            let (host, port) = advertised.rsplit_once(':').unwrap_or_default();
            let all = if host.contains(':') { "[::]" } else { "0.0.0.0" };
            return Ok(format!("{all}:{port}"));
        }
        (None, None) => 0,
    };
    Ok(SocketAddr::new(own_ip(settings).await?, port).to_string())
}

/// Returns the address by which this machine reaches the database, or else that of its default route.
async fn own_ip(settings: &Settings) -> Result<IpAddr, AppError> {
    if settings.place != Place::Process {
        return Ok(Ipv4Addr::LOCALHOST.into());
    }
    let mut servers = Vec::new();
    let mut is_local = true;
    for host in settings.database_hosts() {
        match timeout(LOOKUP_WITHIN, lookup_host((host.as_str(), PORT))).await {
            Ok(Ok(found)) => servers.extend(found.map(|it| it.ip())),
            _ => is_local = false,
        }
    }
    is_local &= servers.iter().all(IpAddr::is_loopback);
    if let Some(own) = servers.into_iter().find_map(source_towards) {
        return Ok(own);
    }
    // The database may be behind a pooler on this machine, while the other replicas are elsewhere.
    if let Some(own) = ELSEWHERE.into_iter().find_map(source_towards) {
        tracing::info!(target: "umbel", "the database's URL leads to no other machine, so this replica advertises {own}, from its default route");
        return Ok(own);
    }
    if !is_local {
        return Err(AppError::start(
            "this replica finds no route to its database, and so no address of its own: check DATABASE_URL, or set `cluster.listen`",
        ));
    }
    tracing::warn!(target: "umbel", "this replica has no default route, so it advertises a loopback address; if others run on other machines, set `cluster.listen`");
    Ok(Ipv4Addr::LOCALHOST.into())
}

/// Returns the sender's address of a packet to `target`, if other machines can dial it. Sends nothing.
fn source_towards(target: IpAddr) -> Option<IpAddr> {
    let all: IpAddr =
        if target.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((all, 0)).ok()?;
    socket.connect((target, PORT)).ok()?;
    let own = socket.local_addr().ok()?.ip().to_canonical();
    let is_link_local = match own {
        IpAddr::V4(own) => own.is_link_local(),
        IpAddr::V6(own) => own.is_unicast_link_local(),
    };
    (!own.is_loopback() && !own.is_unspecified() && !is_link_local).then_some(own)
}
