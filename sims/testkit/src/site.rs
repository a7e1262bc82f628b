//! An application as in production: processes with certificates, behind HAProxy.
//!
//! A test runs in a network namespace with only loopback, so its ports are free. The proxy has the
//! port 8080, and process N has 810N for its routes and 820N for its administration.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;
use std::{env, thread};

use reqwest::Client;
use rustix::process::Signal;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use umbel_harness::{Folder, send_signal};

use crate::process::assert_passed;
use crate::{skip, this_test, until};

/// Maximum time of one step.
pub const LONG: Duration = Duration::from_secs(120);

/// The token for the administration.
pub const TOKEN: &str = "the-token-of-this-test";

/// The folder and the database of one deployment. A failed test prints the ends of its logs.
pub struct Site {
    folder: Folder,
    pub database: String,
    pub processes: usize,
    pub http: Client,
}

impl Site {
    /// Prepares three processes of the application `name` on PostgreSQL, or else one on SQLite.
    pub fn new(name: &str, postgres: Option<&str>) -> Self {
        let folder = Folder::create(&env::temp_dir(), name).unwrap();
        let sqlite = format!("sqlite:{}/{name}.db", folder.path().display());
        let http =
            Client::builder().no_proxy().pool_max_idle_per_host(0).timeout(LONG).build().unwrap();
        let processes = if postgres.is_some() { 3 } else { 1 };
        let site =
            Self { folder, database: postgres.map_or(sqlite, String::from), processes, http };
        let mut proxy = include_str!("site/haproxy.cfg").to_owned();
        for number in 0..processes {
            let node = format!("n{number}");
            let home = site.folder.path().join(&node);
            fs::create_dir(&home).unwrap();
            let mut settings = format!(
                "[http]\nlisten = '127.0.0.1:810{number}'\nshutdown_delay = '2s'\n\
                 admin = {{ listen = '127.0.0.1:820{number}', token = '{TOKEN}' }}\n"
            );
            if cfg!(debug_assertions) {
                // Beside other tests, a debug build needs more than the default time to finish its work.
                settings += "[app]\nshutdown_within = '110s'\n";
            }
            if processes > 1 {
                site.folder.issue(&node, &home.join("certificates")).unwrap();
                settings += &format!(
                    "[cluster]\ncertificates = 'certificates'\nnode = '{node}'\nlisten = '127.0.0.1:0'\n"
                );
            }
            fs::write(home.join(format!("{name}.toml")), settings).unwrap();
            proxy += &format!("    server {node} 127.0.0.1:810{number}\n");
        }
        site.write("haproxy.cfg", &proxy);
        site.write("hold.lua", include_str!("site/hold.lua"));
        site
    }

    pub fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.path().join(file), text).unwrap();
    }

    pub fn read(&self, file: &str) -> String {
        fs::read_to_string(self.folder.path().join(file)).unwrap_or_default()
    }

    /// Returns a command that runs in the folder, and appends its output to the file `log`.
    pub fn command(&self, program: impl AsRef<OsStr>, log: &str) -> Command {
        let log =
            File::options().create(true).append(true).open(self.folder.path().join(log)).unwrap();
        let mut command = Command::new(program);
        command.current_dir(self.folder.path()).kill_on_drop(true);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        command
    }

    /// Starts a process of the application by a command line, and waits until it is ready.
    pub async fn start(&self, number: usize, line: &[&str]) -> Child {
        let home = self.folder.path().join(format!("n{number}"));
        let mut command = self.command(line[0], &format!("n{number}.log"));
        command.args(&line[1..]).current_dir(&home).env_clear().env("DATABASE_URL", &self.database);
        command.env("TEST_SITE_PROCESS", number.to_string());
        let mut child = command.env("UMBEL_RUN_DIR", home.join("run")).spawn().unwrap();
        until(LONG, "the process is ready", async || {
            assert_eq!(child.try_wait().unwrap(), None, "n{number} has not started");
            self.is_ready(&format!("810{number}")).await
        })
        .await;
        child
    }

    /// Starts all processes, one after the other.
    pub async fn start_all(&self, line: &[&str]) -> Vec<Child> {
        let mut processes = Vec::new();
        for number in 0..self.processes {
            processes.push(self.start(number, line).await);
        }
        processes
    }

    /// Starts the proxy, and waits until it passes requests on.
    pub async fn start_proxy(&self) -> Child {
        let mut command = self.command("haproxy", "haproxy.log");
        let proxy = command.args(["-db", "-f", "haproxy.cfg"]).spawn().unwrap();
        until(LONG, "the proxy is ready", async || self.is_ready("8080").await).await;
        proxy
    }

    async fn is_ready(&self, port: &str) -> bool {
        let answer = self.http.get(format!("http://127.0.0.1:{port}/readyz")).send().await;
        answer.is_ok_and(|it| it.status().is_success())
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if thread::panicking() {
            for log in
                ["n0.log", "n1.log", "n2.log", "haproxy.log", "nginx.log", "wrk.log", "failed"]
            {
                let text = self.read(log);
                for line in text.lines().skip(text.lines().count().saturating_sub(20)) {
                    println!("{log}: {line}");
                }
            }
            self.folder.keep();
            println!("the whole logs are in {}", self.folder.path().display());
        }
    }
}

/// Sends a signal, and expects a clean exit.
pub async fn stop(child: &mut Child, signal: Signal) {
    send_signal(child, signal);
    let status = timeout(LONG, child.wait()).await.unwrap().unwrap();
    assert!(status.success(), "after {signal:?}, a process has ended with {status}");
}

/// Returns `true` in a namespace of the calling test. Outside, runs the test in one, with these
/// further variables, and returns `false`.
pub async fn has_own_network(variables: &[(&str, &str)]) -> bool {
    const INSIDE: &str = "TEST_OWN_NETWORK";
    const PREPARE: &str = r#"type haproxy wrk >/dev/null && ip link set lo up && exec "$@""#;
    if env::var_os(INSIDE).is_some() {
        return true;
    }
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
        command.args(["--net", "sh", "-c", PREPARE, "sh"]).env(INSIDE, "1").stdout(Stdio::piped());
        command
    };
    if !unshare().arg("true").output().await.is_ok_and(|it| it.status.success()) {
        skip("proxy", "put haproxy, wrk and ip on the path, and allow `unshare --net`");
        return false;
    }
    let test = this_test();
    let mut inside = unshare();
    inside.arg(test.get_program()).args(test.get_args()).arg("--show-output");
    let child = inside.envs(variables.iter().copied()).spawn().unwrap();
    assert_passed(&child.wait_with_output().await.unwrap());
    false
}
