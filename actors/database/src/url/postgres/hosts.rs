//! The hosts of a URL, as libpq reads them: `host=a,b`, `hostaddr=10.0.0.1,10.0.0.2` and `port=5432,5433`.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;
use std::path::Path;

use super::options::Options;
use super::syntax::ESCAPE;

const DEFAULT_PORT: u16 = 5432;

/// The place of a server.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Host {
    /// A name, an IP address, or the directory of a socket. A certificate must have it.
    pub(crate) name: String,
    /// The address that is dialled instead of the name.
    pub(crate) address: Option<IpAddr>,
    port: Option<NonZeroU16>,
}

impl Host {
    /// Returns the hosts in the options. There is at least one.
    pub(super) fn list(options: &Options) -> Result<Vec<Self>, String> {
        let list = |name| -> Vec<&str> {
            options.get(name).into_iter().flat_map(|it| it.split(',')).map(str::trim).collect()
        };
        let (names, addresses, ports) = (list("host"), list("hostaddr"), list("port"));
        if !names.is_empty() && !addresses.is_empty() && names.len() != addresses.len() {
            return Err(options.invalid("hostaddr", "one address for each host"));
        }
        let count = names.len().max(addresses.len()).max(1);
        if ports.len() > 1 && ports.len() != count {
            return Err("name one port for all hosts, or one for each".into());
        }
        let host = |index: usize| {
            let address = addresses.get(index).filter(|it| !it.is_empty()).map(|it| it.parse());
            let address: Option<IpAddr> =
                address.transpose().map_err(|_| options.invalid("hostaddr", "an IP address"))?;
            let port = ports.get(index).or(ports.first()).filter(|it| !it.is_empty());
            let port = port.map(|it| it.parse()).transpose();
            let port = port.map_err(|_| options.invalid("port", "a number from 1 to 65535"))?;
            let name = match (names.get(index).copied().unwrap_or_default(), address) {
                (name, Some(address)) if name.is_empty() || name.starts_with('/') => {
                    address.to_string()
                }
                ("", None) if count > 1 => {
                    return Err("the list of hosts has an empty entry".to_owned());
                }
                ("", None) => default_name().to_owned(),
                (name, _) => name.trim_prefix('[').trim_suffix(']').to_owned(),
            };
            if !is_name(&name) {
                let expected = "a name, an IP address or the directory of a socket";
                return Err(format!("{}; {ESCAPE}", options.invalid("host", expected)));
            }
            Ok(Self { address: address.or(name.parse().ok()), name, port })
        };
        (0..count).map(host).collect()
    }

    /// Returns the host with this address and port.
    pub(crate) fn at(socket: SocketAddr) -> Self {
        let (address, port) = (socket.ip(), NonZeroU16::new(socket.port()));
        Self { name: address.to_string(), address: Some(address), port }
    }

    pub(crate) fn port(&self) -> u16 {
        self.port.map_or(DEFAULT_PORT, NonZeroU16::get)
    }

    pub(crate) fn is_socket(&self) -> bool {
        self.name.starts_with('/')
    }

    /// Returns the address that is dialled, or else the name.
    pub(crate) fn dialled(&self) -> String {
        self.address.map_or_else(|| self.name.clone(), |it| it.to_string())
    }

    /// Returns whether the server is on this machine.
    pub(super) fn is_local(&self) -> bool {
        match self.address {
            Some(address) => address.is_loopback(),
            None => self.is_socket() || self.name.eq_ignore_ascii_case("localhost"),
        }
    }
}

/// Returns the host of a URL that names none. libpq's packages differ in this directory.
fn default_name() -> &'static str {
    const OF_LINUX_PACKAGES: &str = "/var/run/postgresql";
    if cfg!(not(unix)) {
        "localhost"
    } else if Path::new(OF_LINUX_PACKAGES).is_dir() {
        OF_LINUX_PACKAGES
    } else {
        "/tmp"
    }
}

fn is_name(name: &str) -> bool {
    let is_plain = |it: &str| it.chars().all(|it| it.is_alphanumeric() || "._-".contains(it));
    // An address of IPv6 can name an interface.
    let (address, interface) = name.split_once('%').unwrap_or((name, ""));
    name.starts_with('/')
        || (is_plain(name) && !name.is_empty())
        || (address.parse::<Ipv6Addr>().is_ok() && is_plain(interface))
}

/// Returns the URL of a database on these hosts, for display.
pub(super) fn show(hosts: &[Host], user: Option<&str>, database: Option<&str>) -> String {
    let database = database.unwrap_or_default();
    let shown = if let [host] = hosts
        && host.is_socket()
    {
        let port = host.port.map(|port| format!("&port={port}")).unwrap_or_default();
        let user = user.map(|user| format!("&user={user}")).unwrap_or_default();
        format!("postgres:///{database}?host={}{port}{user}", host.name)
    } else {
        let user = user.map(|user| format!("{user}@")).unwrap_or_default();
        let addresses: Vec<_> = hosts.iter().map(show_address).collect();
        let further = match hosts {
            [host] if host.dialled() != host.name => format!("?hostaddr={}", host.dialled()),
            _ => String::new(),
        };
        format!("postgres://{user}{}/{database}{further}", addresses.join(","))
    };
    shown.escape_debug().to_string()
}

fn show_address(host: &Host) -> String {
    let port = host.port.map(|port| format!(":{port}")).unwrap_or_default();
    if host.name.contains(':') && !host.is_socket() {
        format!("[{}]{port}", host.name)
    } else {
        format!("{}{port}", host.name.replace('/', "%2F"))
    }
}
