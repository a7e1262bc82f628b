//! Lists of hosts, as libpq reads them: `postgres://a:5432,b:5433/shop`, or `?host=a,b&port=5432,5433`.

use std::time::Duration;

use ::url::Url;
use percent_encoding::percent_decode_str;

const CONNECT_WITHIN: Duration = Duration::from_secs(2);

const INVALID: &str = "write several hosts as HOST:PORT,HOST:PORT; in a password, escape characters other \
                       than letters and digits, as in %2F";

/// A URL with a list of hosts.
pub(super) struct List {
    /// The same URL for each single host.
    pub(super) urls: Vec<Url>,
    /// The URL without the password, for display.
    pub(super) shown: String,
    pub(super) connect_within: Duration,
}

impl List {
    /// Reads the part of a URL after `://`. Returns `None` if it has no list.
    pub(super) fn read(rest: &str) -> Result<Option<Self>, String> {
        let (authority, tail) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let (user, addresses) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
        // The option `host` overrides this name.
        let Ok(base) = Url::parse(&format!("postgres://{user}localhost{tail}")) else {
            return Ok(None);
        };
        let (of_hosts, others): (Vec<_>, Vec<_>) =
            base.query_pairs().partition(|(key, _)| matches!(&**key, "host" | "hostaddr" | "port"));
        if !addresses.contains(',') && !of_hosts.iter().any(|(_, value)| value.contains(',')) {
            return Ok(None);
        }
        // The addresses are then a part of a password.
        let has_later_user =
            base.path().contains('@') || base.fragment().is_some_and(|it| it.contains('@'));
        if addresses.contains(',') && has_later_user {
            return Err(INVALID.into());
        }
        let (mut hosts, mut ports): (Vec<_>, Vec<_>) =
            addresses.split(',').map(address).collect::<Option<_>>().ok_or(INVALID)?;
        let mut host_key = "host";
        for (key, value) in of_hosts.iter().filter(|(_, value)| !value.is_empty()) {
            let values = value.split(',').map(|it| it.trim().to_owned()).collect();
            if key == "port" {
                ports = values;
            } else {
                hosts = values;
                host_key = key;
            }
        }
        if hosts.iter().any(String::is_empty) {
            return Err("the list of hosts has an empty entry".into());
        }
        if ports.len() != 1 && ports.len() != hosts.len() {
            return Err("name one port for all hosts, or one for each".into());
        }
        let option = |name: &str| {
            let found = others.iter().rfind(|(key, value)| key == name && !value.is_empty());
            found.map(|(_, value)| &**value)
        };
        if !matches!(option("target_session_attrs"), None | Some("read-write" | "primary")) {
            return Err("with several hosts, target_session_attrs must be read-write or primary; \
                        give a standby a URL of its own"
                .into());
        }
        let connect_within = match option("connect_timeout").map(str::parse::<u16>) {
            None | Some(Ok(0)) => CONNECT_WITHIN,
            Some(Ok(seconds)) => Duration::from_secs(seconds.into()),
            Some(Err(_)) => return Err("connect_timeout must be a number of seconds".into()),
        };
        let mut urls = Vec::new();
        let mut names = Vec::new();
        for (host, port) in hosts.iter().zip(ports.iter().cycle()) {
            let mut url = base.clone();
            let own = [(host_key, host), ("port", port)];
            url.query_pairs_mut().clear().extend_pairs(&others).extend_pairs(own);
            urls.push(url);
            let host =
                if host.contains(':') { format!("[{host}]") } else { host.replace('/', "%2F") };
            names.push(if port.is_empty() { host } else { format!("{host}:{port}") });
        }
        let user = option("user").unwrap_or(base.username());
        let at = if user.is_empty() { "" } else { "@" };
        let database = option("dbname").unwrap_or(base.path().trim_start_matches('/'));
        let shown = format!("postgres://{user}{at}{}/{database}", names.join(","));
        Ok(Some(Self { urls, shown: shown.escape_debug().to_string(), connect_within }))
    }
}

/// Returns the host and the port of an address. Either can be empty.
fn address(text: &str) -> Option<(String, String)> {
    let url = Url::parse(&format!("postgres://{text}/")).ok()?;
    let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
    let port = url.port().map(|it| it.to_string()).unwrap_or_default();
    Some((percent_decode_str(host).decode_utf8().ok()?.into_owned(), port))
}
