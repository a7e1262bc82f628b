//! URLs of PostgreSQL databases.

mod hosts;
mod options;

use std::net::IpAddr;

use ::url::Url;
use percent_encoding::percent_decode_str;

use self::hosts::List;
use self::options::Options;
use super::{DatabaseUrl, Hosts, Location};

/// Parses a URL. `environment` returns libpq's environment variables for TLS.
pub(super) fn parse(
    text: &str,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<DatabaseUrl, String> {
    let (_, rest) = text.split_once("://").ok_or("it must begin with postgres://")?;
    let Some(List { urls, shown, connect_within }) = List::read(rest)? else {
        return parse_one(text, &environment);
    };
    let urls = urls.iter().map(|url| parse_one(url.as_str(), &environment));
    let hosts = Hosts { urls: urls.collect::<Result<_, _>>()?, connect_within };
    Ok(DatabaseUrl { location: Location::Servers(Box::new(hosts)), shown })
}

/// Parses a URL with one host.
fn parse_one(
    text: &str,
    environment: &impl Fn(&str) -> Option<String>,
) -> Result<DatabaseUrl, String> {
    let mut url = Url::parse(text).map_err(|why| {
        format!("{why}; in a password, escape characters other than letters and digits, as in %2F")
    })?;
    let mut options = Options::read(url.query_pairs())?;
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let some = |text: &str| (!text.is_empty()).then(|| decoded(text));
    let host = options.last("host");
    let host = host.or_else(|| some(url.host_str().unwrap_or_default())).ok_or(
        "it needs a host, as in postgres://localhost/shop, or the directory of a socket, as in \
         postgres:///shop?host=/run/postgresql",
    )?;
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let address = host.parse::<IpAddr>().ok();
    if address.is_some_and(|it| it.is_ipv6()) {
        // The driver would include the brackets in the host name that it verifies.
        options.set("host", &host);
    }
    if address.is_some() {
        // Without this option, sqlx 0.9.1 would dial the address in `PGHOSTADDR`.
        options.set("hostaddr", &host);
    }
    let is_local = host.starts_with('/')
        || host.eq_ignore_ascii_case("localhost")
        || address.is_some_and(|address| address.is_loopback());
    options.resolve_tls(is_local, environment)?;

    let user = options.last("user").or_else(|| some(url.username()));
    let port = options.last("port").or_else(|| url.port().map(|port| port.to_string()));
    let database = options.last("dbname");
    let database = database.or_else(|| some(url.path().trim_start_matches('/')));
    let database = database.unwrap_or_default();
    let or_none = |text: Option<String>| text.unwrap_or_default();
    let shown = if host.starts_with('/') {
        let user = or_none(user.map(|user| format!("&user={user}")));
        let port = or_none(port.map(|port| format!("&port={port}")));
        format!("postgres:///{database}?host={host}{port}{user}")
    } else {
        let user = or_none(user.map(|user| format!("{user}@")));
        let port = or_none(port.map(|port| format!(":{port}")));
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        format!("postgres://{user}{host}{port}/{database}")
    };
    url.query_pairs_mut().clear().extend_pairs(options.pairs());
    Ok(DatabaseUrl {
        location: Location::Server(Box::new(url)),
        shown: shown.escape_debug().to_string(),
    })
}
