//! PgBouncer in transaction mode, in front of the server of a test.

use std::path::PathBuf;
use std::process::{Child, Stdio};

use super::notice;
use super::server::Server;

pub(crate) struct PgBouncer {
    pub(crate) url: String,
    process: Child,
}

impl PgBouncer {
    /// Starts PgBouncer on a socket in the server's directory. Returns `None`, with a notice, if it
    /// is not installed.
    pub(crate) fn start(server: &Server, ignored: &str) -> Option<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let mut directories: Vec<_> = std::env::split_paths(&path).collect();
        directories.push(PathBuf::from("/usr/sbin"));
        let program = directories.iter().map(|it| it.join("pgbouncer")).find(|it| it.exists());
        let Some(program) = program else {
            notice("no pgbouncer on this machine: its tests are SKIPPED");
            return None;
        };
        let directory = server.directory().display();
        let configuration = server.directory().join("pgbouncer.ini");
        let text = format!(
            "[databases]\n* = host={directory} user=umbel\n[pgbouncer]\nunix_socket_dir = {directory}\nlisten_port = 1\n\
             auth_type = any\npool_mode = transaction\ndefault_pool_size = 3\n{ignored}\n"
        );
        std::fs::write(&configuration, text).unwrap();
        let mut command = server.command(program);
        let process = command.arg(configuration).stderr(Stdio::null()).spawn().unwrap();
        let mut url = server.url("postgres");
        url.query_pairs_mut().append_pair("port", "1");
        Some(Self { url: url.into(), process })
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

pub(crate) const IGNORED: &str = "ignore_startup_parameters = extra_float_digits";
