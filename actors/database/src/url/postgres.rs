//! URLs of PostgreSQL databases.

mod hosts;
mod options;
mod syntax;
mod tls;

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use sqlx::any::AnyConnectOptions;
use sqlx::postgres::PgConnectOptions;

pub(crate) use self::hosts::Host;
use self::options::Options;
pub(crate) use self::tls::{Mode, Tls};
use super::{DatabaseUrl, Hosts, Location};
use crate::password_file::{self, Login};
use crate::tunnel::LazyTunnel;

/// The default of `connect_timeout` for each host of a list, and for a single one.
const CONNECT_WITHIN: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(5));

/// The facts that a connection to one host needs.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) host: Host,
    pub(crate) tls: Tls,
    pub(crate) role: Option<Role>,
    user: Option<String>,
    database: Option<String>,
    password: Option<String>,
    /// The file that has the password, if none is given.
    pub(crate) password_file: Option<PathBuf>,
    /// Further options for the driver.
    further: Vec<(&'static str, String)>,
    tunnel: LazyTunnel,
}

/// A demand of `target_session_attrs` that a primary does not meet.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    ReadOnly,
    Standby,
}

/// Returns whether a text begins as libpq's form `host=db dbname=shop` does.
pub(super) fn has_keywords(text: &str) -> bool {
    text.split_once('=').is_some_and(|(name, _)| options::is_known(name.trim_end()))
}

/// Parses a URL or a text with keywords. `environment` returns the value of a variable.
pub(super) fn parse(
    text: &str,
    environment: impl Fn(&str) -> Option<String>,
) -> Result<DatabaseUrl, String> {
    let pairs = if has_keywords(text) {
        syntax::read_keywords(text)?
    } else {
        let rest = text.split_once(':').and_then(|(_, rest)| rest.strip_prefix("//"));
        syntax::read_url(rest.ok_or("it must begin with postgres://")?)?
    };
    let variable = |name: &str| environment(name).filter(|value| !value.is_empty());
    let options = Options::read(&pairs, &variable)?;
    let hosts = Host::list(&options)?;
    let is_list = hosts.len() > 1;

    let roles = ["any", "read-write", "primary", "read-only", "standby", "prefer-standby"];
    let (needs_primary, role) = match options.one_of("target_session_attrs", &roles)? {
        None | Some("any") => (is_list, None),
        Some("read-write" | "primary") => (true, None),
        Some(_) if is_list => {
            return Err("with several hosts, target_session_attrs must be read-write or primary; \
                        give a standby a URL of its own"
                .into());
        }
        Some("read-only") => (false, Some(Role::ReadOnly)),
        Some("standby") => (false, Some(Role::Standby)),
        Some(_) => (false, None),
    };
    let connect_within = match options.number("connect_timeout")? {
        None | Some(0) if is_list => CONNECT_WITHIN.0,
        None | Some(0) => CONNECT_WITHIN.1,
        Some(seconds) => Duration::from_secs(seconds.into()),
    };

    let (folder, default_password_file) = default_places(&variable).unzip();
    let password_file = options.get("passfile").map(PathBuf::from).or(default_password_file);
    let password_file = password_file.filter(|_| options.get("password").is_none());
    let text = |name| options.get(name).map(str::to_owned);
    let mut urls = Vec::new();
    for host in &hosts {
        urls.push(DatabaseUrl::from(Server {
            host: host.clone(),
            tls: Tls::of(&options, host, folder.as_deref())?,
            role,
            user: text("user"),
            database: text("dbname"),
            password: text("password"),
            password_file: password_file.clone(),
            further: further_options(&options)?,
            tunnel: LazyTunnel::default(),
        }));
    }
    if !needs_primary {
        return Ok(urls.remove(0));
    }
    Ok(DatabaseUrl {
        location: Location::Servers(Box::new(Hosts { urls, connect_within })),
        shown: hosts::show(&hosts, options.get("user"), options.get("dbname")),
    })
}

/// Returns libpq's folder of certificates, and its password file.
fn default_places(variable: &impl Fn(&str) -> Option<String>) -> Option<(PathBuf, PathBuf)> {
    if cfg!(windows) {
        let folder = PathBuf::from(variable("APPDATA")?).join("postgresql");
        return Some((folder.clone(), folder.join("pgpass.conf")));
    }
    let home = variable("HOME").map(PathBuf::from).or_else(std::env::home_dir)?;
    Some((home.join(".postgresql"), home.join(".pgpass")))
}

fn further_options(options: &Options) -> Result<Vec<(&'static str, String)>, String> {
    let mut further = Vec::new();
    if let Some(name) = options.get("application_name").or(options.get("fallback_application_name"))
    {
        further.push(("application_name", name.to_owned()));
    }
    if let Some(capacity) = options.number("statement-cache-capacity")? {
        // With 0 the driver prepares each statement again, and never releases one.
        further.push(("statement-cache-capacity", capacity.max(1).to_string()));
    }
    // Prisma's URLs name the default schema even for PgBouncer, which refuses a search path.
    let has_pooler = options.one_of("pgbouncer", &["true", "false"])? == Some("true");
    if let Some(schema) = options.get("schema").filter(|it| !has_pooler || *it != "public") {
        let name = schema.replace('"', "\"\"").replace('\\', r"\\").replace(' ', r"\ ");
        further.push(("options", format!("-c search_path=\"{name}\"")));
    }
    further.extend(options.get("options").map(|it| ("options", it.to_owned())));
    Ok(further)
}

impl Server {
    /// Returns the same server at one of the addresses of its name.
    pub(crate) fn at(&self, address: IpAddr) -> Self {
        let mut server = self.clone();
        server.host.address = Some(address);
        server
    }

    /// Returns the password, or else the reason why there is none.
    pub(crate) fn password(&self) -> Result<String, String> {
        let Some(file) = &self.password_file else {
            return self.password.clone().ok_or_else(|| "PGPASSWORD is not set".into());
        };
        let of_system = || PgConnectOptions::new_without_pgpass().get_username().to_owned();
        let user = self.user.clone().unwrap_or_else(of_system);
        let database = self.database.as_deref().unwrap_or(&user);
        password_file::find(file, &Login { host: &self.host, database, user: &user })
    }

    /// Returns the driver's options, with the password that the file has now.
    pub(super) fn connect(&self) -> Result<AnyConnectOptions, sqlx::Error> {
        let mut pairs = self.further.clone();
        pairs.extend(self.user.clone().map(|it| ("user", it)));
        pairs.extend(self.database.clone().map(|it| ("dbname", it)));
        // Without any password, the driver would read the file itself, and log each damaged line.
        pairs.push(("password", self.password().unwrap_or_default()));
        let (host, mode) = if self.tls.needs_tunnel {
            let tunnel = self.tunnel.start(&self.host, &self.tls)?;
            pairs.push(("options", tunnel.ticket(self.host.address)));
            (tunnel.entrance.clone(), Mode::Disable)
        } else {
            (self.host.clone(), self.tls.mode)
        };
        pairs.push(("host", host.name.clone()));
        pairs.extend(host.address.map(|it| ("hostaddr", it.to_string())));
        pairs.push(("port", host.port().to_string()));
        pairs.push(("sslmode", mode.name().into()));
        let mut connect: AnyConnectOptions = "postgres://".parse()?;
        connect.database_url.query_pairs_mut().extend_pairs(pairs);
        Ok(connect)
    }
}

impl From<Server> for DatabaseUrl {
    fn from(server: Server) -> Self {
        let hosts = std::slice::from_ref(&server.host);
        let shown = hosts::show(hosts, server.user.as_deref(), server.database.as_deref());
        Self { location: Location::Server(Box::new(server)), shown }
    }
}
