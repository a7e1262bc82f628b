//! The dashboard in the browser: HTTP in front, a node's socket behind.

use std::fs::File;
use std::io::Read;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use umbel_actors::WallClock;
use umbel_cluster::hosting::__private::http::{self, Response, plain, response};
use umbel_cluster::observe::schema::{Answer, Request, Time};

use crate::screens::client::{Client, Stop};
use crate::screens::place::{self, field};
use crate::screens::{html, views};

const ASSETS: [(&str, &str, &str); 3] = [
    ("style.css", "text/css", include_str!("../../assets/style.css")),
    ("live.js", "text/javascript", include_str!("../../assets/live.js")),
    ("icon.svg", "image/svg+xml", include_str!("../../assets/icon.svg")),
];

/// The options of `umbel dashboard`.
#[derive(Args, Debug, Default)]
pub(crate) struct Options {
    /// The address to listen on [default: 127.0.0.1:7490, or any free port]
    #[arg(long, value_name = "IP:PORT")]
    listen: Option<SocketAddr>,
    /// The path below which a proxy passes requests on, such as /umbel
    #[arg(long, value_name = "PATH")]
    base_path: Option<String>,
    /// A file with the token, instead of a random one; needed on other addresses than loopback
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A host name under which browsers reach the dashboard; can be repeated
    #[arg(long, value_name = "NAME")]
    allow_host: Vec<String>,
}

/// A running dashboard. It stops when it is dropped.
#[derive(Debug)]
pub(crate) struct Dashboard {
    url: String,
    _serving: JoinSet<()>,
}

struct Site {
    client: Client,
    token: String,
    login: Login,
    /// The base path, with a slash at both ends.
    base: String,
    address: IpAddr,
    hosts: Vec<String>,
}

/// The proof that a browser has opened the URL with the token.
///
/// A browser sends a cookie to all ports of its host, but only below the cookie's path. So the pages lie in
/// a folder that no other server can guess. An address alone, as in a history or a proxy's log, grants nothing.
/// Both values follow from the token, so that they outlast a restart with `--token-file`.
struct Login {
    /// The folder below the base path, with a slash at its end.
    folder: String,
    /// The name and the value of the cookie.
    cookie: String,
}

impl Login {
    fn of(token: &str) -> Self {
        let derive = |purpose: &str| -> String {
            let digest = Sha256::new().chain_update(purpose).chain_update(token).finalize();
            digest[..16].iter().map(|byte| format!("{byte:02x}")).collect()
        };
        Self { folder: derive("folder:") + "/", cookie: format!("umbel={}", derive("cookie:")) }
    }

    fn is_in(&self, cookies: &str) -> bool {
        cookies.split(';').any(|it| it.trim().as_bytes().ct_eq(self.cookie.as_bytes()).into())
    }
}

impl Dashboard {
    /// Starts a dashboard on loopback, with a random token.
    ///
    /// # Errors
    /// Returns a [`Stop`] if no port can be opened.
    pub(crate) fn local(
        client: Client,
    ) -> futures_util::future::BoxFuture<'static, Result<Self, Stop>> {
        Box::pin(Self::start(client, Options::default()))
    }

    pub(crate) async fn start(client: Client, options: Options) -> Result<Self, Stop> {
        let wanted = options.listen.unwrap_or(([127, 0, 0, 1], 7490).into());
        let token = match &options.token_file {
            Some(file) => read_token(file)?,
            None if wanted.ip().is_loopback() => random_token()
                .map_err(|why| Stop::usage(format!("no random token: {why}; give --token-file")))?,
            None => {
                return Err(Stop::usage(format!(
                    "other machines can reach {wanted}; give --token-file, and put a proxy with TLS in front"
                )));
            }
        };
        let parts = options
            .base_path
            .iter()
            .flat_map(|path| path.split('/'))
            .filter(|part| !part.is_empty());
        let base = parts.fold("/".to_owned(), |base, part| base + part + "/");
        if !base.chars().all(|it| it.is_ascii_alphanumeric() || "/-_.".contains(it))
            || base.contains("./")
        {
            return Err(Stop::usage("--base-path takes a plain path, such as /tools/umbel"));
        }
        let listener = match TcpListener::bind(wanted).await {
            Err(_) if options.listen.is_none() => {
                TcpListener::bind(SocketAddr::new(wanted.ip(), 0)).await
            }
            bound => bound,
        };
        let listener = listener.map_err(|why| {
            Stop::usage(format!(
                "could not listen on {wanted}: {why}; choose another address with --listen"
            ))
        })?;
        let address = listener.local_addr()?;
        // A token from a file is long-lived, so it stays out of logs.
        let url = format!(
            "http://{address}{base}?token={}",
            if options.token_file.is_some() { "TOKEN" } else { &token }
        );
        let site = Arc::new(Site {
            client,
            login: Login::of(&token),
            token,
            base,
            address: address.ip(),
            hosts: options.allow_host,
        });
        let mut serving = JoinSet::new();
        serving.spawn(http::serve(
            listener,
            Arc::new(move |request| Box::pin(site.clone().answer(request))),
        ));
        Ok(Self { url, _serving: serving })
    }

    /// Returns the URL of the first page.
    #[must_use]
    pub(crate) fn url(&self) -> &str {
        &self.url
    }
}

fn random_token() -> std::io::Result<String> {
    let mut bytes = [0; 16];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(format!("{:032x}", u128::from_le_bytes(bytes)))
}

fn read_token(file: &Path) -> Result<String, Stop> {
    let mut text = String::new();
    let read = File::open(file).and_then(|file| file.take(1024).read_to_string(&mut text));
    read.map_err(|why| {
        Stop::usage(format!(
            "could not read the token in {}: {why}; name a text file in UTF-8",
            file.display()
        ))
    })?;
    let token = text.trim_start_matches('\u{feff}').trim();
    if !(16..=256).contains(&token.len())
        || !token.chars().all(|it| it.is_ascii_alphanumeric() || "-_+/=".contains(it))
    {
        return Err(Stop::usage(format!(
            "{} must have one token of 16 to 256 letters and digits; `openssl rand -hex 16` makes one",
            file.display()
        )));
    }
    Ok(token.to_owned())
}

fn with_header(mut response: Response, name: &'static str, value: &str) -> Response {
    response
        .headers_mut()
        .insert(name, value.parse().expect("the base path, the cookie and URLs are visible ASCII"));
    response
}

fn redirect(to: &str) -> Response {
    with_header(plain(303, to), "location", to)
}

fn without_port(host: &str) -> &str {
    let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
    name.map_or(host, |(name, _)| name).trim_matches(['[', ']'])
}

fn status(stop: &Stop) -> u16 {
    if stop.status == Stop::NO_NODE { 503 } else { 400 }
}

impl Site {
    fn is_allowed(&self, host: &str) -> bool {
        self.hosts
            .iter()
            .any(|allowed| without_port(allowed).eq_ignore_ascii_case(without_port(host)))
    }

    /// Checks the `Host` header. A foreign name may have been pointed at this address.
    fn is_own(&self, host: &str) -> bool {
        let is_own =
            |ip: IpAddr| ip.is_loopback() || ip == self.address || self.address.is_unspecified();
        without_port(host) == "localhost"
            || without_port(host).parse().is_ok_and(is_own)
            || self.is_allowed(host)
    }

    fn is_token(&self, text: &str) -> bool {
        text.as_bytes().ct_eq(self.token.as_bytes()).into()
    }

    async fn answer(self: Arc<Self>, request: http::Request) -> Response {
        let header = |name| {
            request
                .headers()
                .get(name)
                .map(|it| String::from_utf8_lossy(it.as_bytes()))
                .unwrap_or_default()
        };
        let (host, origin, query) =
            (header("host"), header("origin"), request.uri().query().unwrap_or_default());
        if !self.is_own(&host) {
            return plain(403, "unknown host; start the dashboard with --allow-host NAME");
        }
        let is_same_origin = origin
            .split_once("://")
            .is_some_and(|(_, from)| from == host || self.hosts.iter().any(|it| it == from));
        if !origin.is_empty() && !is_same_origin {
            return plain(403, "requests from other sites are refused");
        }
        let Some(path) = request.uri().path().strip_prefix(&self.base) else {
            return plain(404, &format!("the dashboard is at {}", self.base));
        };
        if self.is_token(&field(query, "token").replace(' ', "+")) {
            // `Strict` would withhold the cookie after a click on a page of another site. A view changes nothing.
            let pages = format!("{}{}", self.base, self.login.folder);
            let cookie = format!("{}; Path={pages}; HttpOnly; SameSite=Lax", self.login.cookie);
            return with_header(redirect(&format!("{pages}cluster")), "set-cookie", &cookie);
        }
        let path = path.strip_prefix(&self.login.folder).unwrap_or(path);
        let has_bearer =
            header("authorization").strip_prefix("Bearer ").is_some_and(|it| self.is_token(it));
        let has_cookie = self.login.is_in(&header("cookie"));
        match (request.method().as_str(), path) {
            _ if !has_bearer && !has_cookie => {
                plain(401, "the token is missing or wrong; open the URL that umbel has printed")
            }
            ("POST", "change") if has_bearer || is_same_origin => self.change(request.body()).await,
            ("GET" | "HEAD", path) if path != "change" => self.get(path, query).await,
            _ => plain(405, "views take GET, and changes take POST from the dashboard's own pages"),
        }
    }

    async fn get(&self, path: &str, query: &str) -> Response {
        if let Some((_, media, text)) = ASSETS.iter().find(|(name, ..)| *name == path) {
            return response(200, media, (*text).to_owned());
        }
        let api = path.strip_prefix("api/v1/");
        let kind = api.unwrap_or(if path.is_empty() { "cluster" } else { path });
        let refuse = |status, why: &str| match api {
            Some(_) => response(status, "application/json", Answer::error_line(why)),
            None => plain(status, why),
        };
        let mut request = match place::request(kind, query) {
            _ if !Request::KINDS.contains(&kind) => {
                return refuse(404, &format!("the views are {}", Request::KINDS.join(", ")));
            }
            Ok(request) => request,
            Err(why) => return refuse(400, why),
        };
        if api.is_some() {
            request.whole = false;
            return match self.client.line(&request).await {
                Ok(line) => response(
                    if Answer::error_in(&line).is_some() { 400 } else { 200 },
                    "application/json",
                    line,
                ),
                Err(stop) => refuse(status(&stop), &stop.message),
            };
        }
        match self.client.ask(&request).await {
            Ok(answer) => {
                // All pages ask just after the node's answer has expired, so they share a fresh one.
                let refresh_ms = 1000 - Time::of(&WallClock).since(answer.at).min(900);
                response(
                    200,
                    "text/html",
                    html::page(&self.client.screen(&request, &answer), refresh_ms),
                )
            }
            Err(stop) => response(
                status(&stop),
                "text/html",
                html::page(&views::message(&request, &stop.message), 1000),
            ),
        }
    }

    async fn change(&self, form: &str) -> Response {
        let mut change =
            Request::change(&field(form, "change"), &field(form, "name")).on(&field(form, "node"));
        (change.confirm, change.letter) = (field(form, "confirm"), field(form, "letter"));
        change.key = crate::screens::place::decoded_key(&field(form, "key"));
        change.reason = field(form, "reason");
        match self.client.ask(&change).await {
            Ok(_) if ["grant", "refuse"].contains(&&*change.change) => redirect("./approvals"),
            Ok(_) if !change.key.is_empty() => {
                let mut actor = Request::get("inspect").named(&change.name);
                actor.key = change.key;
                redirect(&format!("./{}", crate::screens::place::url(&actor)))
            }
            Ok(_) if change.change.ends_with("_mail") => redirect("./durable"),
            Ok(_) => redirect("./cluster"),
            Err(stop) => response(
                status(&stop),
                "text/html",
                html::page(&views::message(&change, &stop.message), 0),
            ),
        }
    }
}
