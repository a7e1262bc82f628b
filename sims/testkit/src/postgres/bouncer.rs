//! PgBouncer in transaction mode, in front of a server.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;
use url::Url;

use super::server::unprivileged;
use crate::skip;

/// The setting without which PgBouncer refuses the driver.
pub const IGNORED: &str = "ignore_startup_parameters = extra_float_digits";

pub struct PgBouncer {
    /// The URL of the same database through PgBouncer.
    pub url: String,
    process: Child,
    _directory: TempDir,
}

impl PgBouncer {
    /// Starts PgBouncer on a socket in a directory of its own, in front of the server at a URL.
    /// Returns `None`, with a notice, if it is not installed.
    pub fn start(server: &Url, settings: &str) -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut directories: Vec<_> = std::env::split_paths(&path).collect();
        directories.push(PathBuf::from("/usr/sbin"));
        let program = directories.iter().map(|it| it.join("pgbouncer")).find(|it| it.exists());
        let Some(program) = program else {
            skip("pgbouncer", "install PgBouncer");
            return None;
        };
        let directory = TempDir::new().unwrap();
        let (socket, target) = (directory.path().display(), target(server));
        let configuration = directory.path().join("pgbouncer.ini");
        let text = format!(
            "[databases]\n* = {target}\n[pgbouncer]\nunix_socket_dir = {socket}\nlisten_port = 1\n\
             auth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n{settings}\n"
        );
        std::fs::write(&configuration, text).unwrap();
        let mut command = Command::new(program);
        command.arg(&configuration).current_dir(directory.path());
        if let Some((user, group)) = unprivileged() {
            for path in [directory.path(), &configuration] {
                chown(path, Some(user), Some(group)).unwrap();
            }
            command.uid(user).gid(group);
        }
        let process = command.stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let url = format!("postgres://{}?user=umbel&host={socket}&port=1", server.path());
        Some(Self { url, process, _directory: directory })
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Returns the address of a server and its user, as PgBouncer's configuration has them.
fn target(server: &Url) -> String {
    let port = server.port().map(|it| it.to_string());
    let parts = [
        ("host", server.host_str()),
        ("port", port.as_deref()),
        ("user", Some(server.username())),
        ("password", server.password()),
    ];
    let setting = |(name, part): (&str, Option<&str>)| {
        let option = server.query_pairs().find(|it| it.0 == name).map(|it| it.1);
        let value = option.as_deref().or(part).filter(|it| !it.is_empty())?;
        Some(format!("{name}={value} "))
    };
    parts.into_iter().filter_map(setting).collect()
}
