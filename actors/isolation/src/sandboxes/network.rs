//! The decisions on which addresses a sandbox may reach.

mod guard;

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use serde::{Deserialize, Serialize};

pub(crate) use self::guard::Guard;
use crate::sandboxes::error::require;
use crate::sandboxes::{SandboxError, Template};

/// The networks that are not part of the public internet, or that can wrap such an address.
#[rustfmt::skip]
const NOT_PUBLIC: [&str; 16] = [
    "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.0.0.0/24",
    "192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "224.0.0.0/3",
    "::/3", "2001::/23", "2002::/16", "3fff::/20", "4000::/2", "8000::/1",
];

/// The link-local networks, and the other addresses at which clouds serve credentials.
const METADATA: [&str; 5] =
    ["169.254.0.0/16", "fe80::/10", "fd00:ec2::/32", "100.100.100.200/32", "168.63.129.16/32"];

/// The kind of network access of a sandbox. It is always outgoing TCP only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Network {
    /// No access.
    #[default]
    None,
    /// Access to the addresses in `allow`.
    Restricted,
    /// Access to the addresses in `allow`, and through an HTTP proxy to all public ones.
    Open,
}

/// A host and a port, in their canonical spelling.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    host: String,
    port: u16,
}

impl Target {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text
            .rsplit_once(':')
            .filter(|(host, _)| host.starts_with('[') || !host.contains(':'))?;
        Some(Self { host: canonical(host)?, port: port.parse().ok().filter(|port| *port > 0)? })
    }

    /// Returns the name that a sandbox has for the host, if that is an address.
    fn alias(&self) -> String {
        format!("ip-{}", self.host.replace(['.', ':'], "-"))
    }

    /// Returns whether the host is a name, and not an address or the end of one.
    fn is_name(&self) -> bool {
        let last = self.host.rsplit('.').next().unwrap_or_default();
        !self.host.contains(':') && last.starts_with(|first: char| first.is_ascii_alphabetic())
    }

    fn is_below(&self, domain: &Self) -> bool {
        self.port == domain.port
            && self.host.strip_suffix(&domain.host).is_some_and(|rest| rest.ends_with('.'))
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

fn canonical(host: &str) -> Option<String> {
    if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        return Some(address.to_canonical().to_string());
    }
    let name = host.strip_suffix('.').unwrap_or(host);
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    (name.len() <= 253 && name.split('.').all(is_label)).then(|| name.to_ascii_lowercase())
}

/// An entry of `deny`.
#[derive(Clone, Debug)]
enum Rule {
    /// A host with all names below it, on one port or on all.
    Host(String, Option<u16>),
    Network(IpAddr, u32),
}

impl Rule {
    fn parse(text: &str) -> Option<Self> {
        if let Some((address, bits)) = text.split_once('/') {
            let (address, bits): (IpAddr, u32) = (address.parse().ok()?, bits.parse().ok()?);
            return (bits <= if address.is_ipv4() { 32 } else { 128 })
                .then_some(Self::Network(address, bits));
        }
        let with_port =
            Target::parse(text).map(|target| Self::Host(target.host, Some(target.port)));
        with_port.or_else(|| Some(Self::Host(canonical(text)?, None)))
    }

    fn matches(&self, target: &Target) -> bool {
        match (self, target.host.parse()) {
            (Self::Host(host, port), _) => {
                port.is_none_or(|port| port == target.port)
                    && target
                        .host
                        .strip_suffix(host)
                        .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
            }
            (Self::Network(IpAddr::V4(base), bits), Ok(IpAddr::V4(ip))) => {
                (base.to_bits() ^ ip.to_bits()).leading_zeros() >= *bits
            }
            (Self::Network(IpAddr::V6(base), bits), Ok(IpAddr::V6(ip))) => {
                (base.to_bits() ^ ip.to_bits()).leading_zeros() >= *bits
            }
            _ => false,
        }
    }
}

/// The network lists of a template, and its limit of bandwidth.
#[derive(Clone, Debug)]
pub(crate) struct Policy {
    network: Network,
    allow: Vec<Target>,
    /// The entries of `allow` that begin with `*.`, without that beginning.
    domains: Vec<Target>,
    deny: Vec<Rule>,
    mb_per_s: Option<f64>,
}

/// A port inside a sandbox that leads to an allowed address.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Forward {
    pub(crate) name: String,
    pub(crate) inside: SocketAddr,
    pub(crate) target: String,
}

impl Policy {
    pub(crate) fn of(template: &Template) -> Result<Self, SandboxError> {
        let Template { network, allow, deny, .. } = template;
        require(
            allow.is_empty() || *network != Network::None,
            "allow needs network = \"restricted\"",
        )?;
        let invalid = |list, entry, form| {
            SandboxError::Invalid(format!("{list}: {entry:?} must have the form {form}"))
        };
        let (mut hosts, mut domains) = (Vec::new(), Vec::new());
        for entry in allow {
            let (list, target) = match entry.strip_prefix("*.") {
                Some(domain) => (&mut domains, Target::parse(domain).filter(Target::is_name)),
                None => (&mut hosts, Target::parse(entry)),
            };
            list.push(target.ok_or_else(|| invalid("allow", entry, "host:port or *.domain:port"))?);
        }
        let deny = deny.iter().map(|entry| {
            Rule::parse(entry)
                .ok_or_else(|| invalid("deny", entry, "host, host:port or address/bits"))
        });
        Ok(Self {
            network: *network,
            allow: hosts,
            domains,
            deny: deny.collect::<Result<_, _>>()?,
            mb_per_s: template.bandwidth.network_mb_per_s,
        })
    }

    /// Returns the allowed address of which a target is the alias, or else the target.
    fn without_alias<'a>(&'a self, target: &'a Target) -> &'a Target {
        let mut addresses = self.allow.iter().filter(|it| it.host.parse::<IpAddr>().is_ok());
        addresses.find(|it| it.port == target.port && it.alias() == target.host).unwrap_or(target)
    }

    /// Returns whether the target's name may be looked up.
    fn permits_name(&self, target: &Target) -> bool {
        (self.network == Network::Open
            || self.allow.contains(target)
            || self.domains.iter().any(|domain| target.is_below(domain)))
            && !self.deny.iter().any(|rule| rule.matches(target))
    }

    /// Returns whether the target may be reached at an address to which its name has resolved.
    ///
    /// A wildcard leads only to public addresses, because strangers may own names below its domain.
    fn permits(&self, target: &Target, address: IpAddr) -> bool {
        let resolved = Target { host: address.to_canonical().to_string(), port: target.port };
        let is_in = |networks: &[&str]| {
            networks.iter().any(|text| {
                Rule::parse(text).expect("the network is a constant").matches(&resolved)
            })
        };
        if !self.permits_name(target) || self.deny.iter().any(|rule| rule.matches(&resolved)) {
            return false;
        }
        self.allow.contains(&resolved)
            || (!is_in(&METADATA) && (self.allow.contains(target) || !is_in(&NOT_PUBLIC)))
    }

    /// Gives each allowed host a name and a loopback address inside the sandbox.
    pub(crate) fn forwards(&self) -> Vec<Forward> {
        let forwards = self.allow.iter().map(|target| {
            let index = self.allow.iter().take_while(|other| other.host != target.host).count();
            let own = IpAddr::V4(Ipv4Addr::new(127, 77, 0, index as u8 + 1));
            let (name, address) = match target.host.parse::<IpAddr>() {
                Ok(ip) => (target.alias(), if ip.is_ipv4() && ip.is_loopback() { ip } else { own }),
                Err(_) if target.host == "localhost" => {
                    (target.host.clone(), Ipv4Addr::LOCALHOST.into())
                }
                Err(_) => (target.host.clone(), own),
            };
            Forward { name, inside: (address, target.port).into(), target: target.to_string() }
        });
        let mut forwards: Vec<_> = forwards.collect();
        forwards.sort_by_key(|forward| forward.inside);
        forwards.dedup_by_key(|forward| forward.inside);
        forwards
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn permits(template: &str, target: &str, address: &str) -> bool {
        let policy = Policy::of(&Template::from_toml(template).unwrap()).unwrap();
        policy.permits(&Target::parse(target).unwrap(), address.parse().unwrap())
    }

    #[test]
    fn an_open_network_refuses_loopback_private_link_local_and_metadata_addresses() {
        let refused = "0.0.0.0 127.9.9.9 10.1.2.3 172.31.0.1 192.168.1.1 100.64.0.1 169.254.169.254 \
            168.63.129.16 255.255.255.255 :: ::1 ::ffff:10.0.0.1 64:ff9b::a00:1 2002:a00:1:: fe80::1 fd00::1";
        for address in refused.split(' ') {
            assert!(!permits("network = 'open'", "a.test:80", address), "{address}");
        }
        for address in ["203.0.113.7", "::ffff:203.0.113.7", "2001:db8::1"] {
            assert!(permits("network = 'open'", "a.test:80", address), "{address}");
            assert!(!permits("", "a.test:80", address));
        }
    }

    #[test]
    fn an_allowed_name_may_be_private_but_cannot_lead_to_metadata() {
        let template = "network = 'restricted'\nallow = ['db.test:5432']";
        assert!(permits(template, "DB.test.:5432", "10.0.0.5"));
        assert!(!permits(template, "db.test:5432", "169.254.169.254"));
        assert!(!permits(template, "db.test:22", "10.0.0.5"));
        let policy = Policy::of(&Template::from_toml(template).unwrap()).unwrap();
        assert!(!policy.permits_name(&Target::parse("secret.db.test:5432").unwrap()));
    }

    #[test]
    fn a_wildcard_allows_the_public_addresses_of_the_names_below_its_domain() {
        let template = "network = 'restricted'\nallow = ['*.Site.test:443', '10.0.0.5:443']\ndeny = ['bad.site.test']";
        for (target, address, wanted) in [
            ("a.site.test:443", "203.0.113.7", true),
            ("a.b.SITE.test.:443", "203.0.113.7", true),
            ("a.site.test:443", "10.0.0.5", true),
            ("a.site.test:443", "10.0.0.6", false),
            ("a.site.test:443", "127.0.0.1", false),
            ("a.site.test:80", "203.0.113.7", false),
            ("site.test:443", "203.0.113.7", false),
            ("website.test:443", "203.0.113.7", false),
            ("a.site.test.other.test:443", "203.0.113.7", false),
            ("a.bad.site.test:443", "203.0.113.7", false),
        ] {
            assert_eq!(permits(template, target, address), wanted, "{target} at {address}");
        }
        for entry in ["*:443", "*.:443", "*.a.test", "a.*.test:443", "*a.test:443", "*.0.0.1:80"] {
            let template = format!("network = 'restricted'\nallow = ['{entry}']");
            let error = Template::from_toml(&template).unwrap_err().to_string();
            assert!(error.contains("*.domain:port"), "{entry}: {error}");
        }
    }

    #[test]
    fn the_name_of_an_allowed_address_leads_to_that_address_and_port_only() {
        let template = Template::from_toml("network = 'restricted'\nallow = ['10.0.0.5:80']");
        let policy = Policy::of(&template.unwrap()).unwrap();
        let meant = |text| policy.without_alias(&Target::parse(text).unwrap()).to_string();
        assert_eq!(meant("ip-10-0-0-5:80"), "10.0.0.5:80");
        assert_eq!(meant("ip-10-0-0-5:22"), "ip-10-0-0-5:22");
        assert_eq!(meant("ip-10-0-0-6:80"), "ip-10-0-0-6:80");
    }

    #[test]
    fn deny_wins_by_name_port_and_network() {
        let template = "network = 'open'\nallow = ['bad.test:80']\ndeny = ['bad.test', 'mail.test:25', '198.51.100.0/24', '2001:db8::1']";
        for (target, wanted) in [
            ("bad.test:80", false),
            ("x.BAD.test.:1", false),
            ("notbad.test:80", true),
            ("mail.test:25", false),
            ("mail.test:80", true),
        ] {
            assert_eq!(permits(template, target, "203.0.113.7"), wanted, "{target}");
        }
        assert!(!permits(template, "a.test:80", "::ffff:198.51.100.9"));
        assert!(!permits(template, "a.test:80", "2001:db8:0::1"));
    }
}
