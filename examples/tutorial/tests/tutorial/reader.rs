//! A reader in an empty folder, who writes the files of the pages and types their commands.

use std::fs;
use std::ops::RangeInclusive;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::process::Command;
use tokio::time::{Instant, sleep, timeout};

use crate::cargo::{Cargo, built};
use crate::output::matches;
use crate::page::{Step, steps};
use crate::shell::Shell;

/// Maximum time of a command. A stall of the machine can leave a finding for five minutes.
const TIMEOUT: Duration = Duration::from_secs(360);

/// The ports on the pages.
const PORTS: [&str; 3] = [":8081", ":8082", ":8083"];

/// Commands that only look. The reader repeats them until the cluster has got as far as the page.
const VIEWS: [&str; 3] = ["umbel members", "umbel status", "umbel why"];

pub(crate) struct Reader {
    shell: Shell,
    cargo: Cargo,
    folder: TempDir,
    /// A socket for each of [`PORTS`]. It never listens, and keeps its port free for the node.
    sockets: [TcpSocket; 3],
}

impl Reader {
    pub(crate) fn new(database: Option<&str>) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        for name in ["bin", "examples", "src", "target/debug/examples"] {
            fs::create_dir_all(path.join(name)).unwrap();
        }
        let umbel = std::env::var_os("TEST_UMBEL").map_or(built().join("umbel"), PathBuf::from);
        let umbel = umbel.canonicalize().expect("`cargo build -p umbel-cli` has built the command");
        symlink(umbel, path.join("bin/umbel")).unwrap();

        let mut bash = Command::new("bash");
        let programs = format!("{}/bin:{}", path.display(), std::env::var("PATH").unwrap());
        // A proxy, a filter of logs or a backtrace from the environment would change the output.
        bash.env_clear().env("PATH", programs).env("HOME", path).current_dir(path);
        bash.env("UMBEL_RUN_DIR", path.join("run")).envs(database.map(|url| ("DATABASE_URL", url)));
        let sockets = PORTS.map(|_| {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_reuseaddr(true).unwrap();
            socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
            socket
        });
        Self { shell: Shell::start(bash), cargo: Cargo::init(path), folder, sockets }
    }

    /// Writes the files of all chapters up to the last of these, and runs the commands of these.
    pub(crate) async fn follow(mut self, chapters: RangeInclusive<usize>) {
        for chapter in 1..=*chapters.end() {
            for step in steps(chapter) {
                match step {
                    Step::Add { arguments } => self.cargo.add(&arguments),
                    Step::Write { file, text } => self.write(&file, &text),
                    Step::Replace { file, old, new } => {
                        let text = fs::read_to_string(self.folder.path().join(&file)).unwrap();
                        let old = self.with_free_ports(&old);
                        assert_eq!(text.matches(&old).count(), 1, "{file} must have once:\n{old}");
                        self.write(&file, &text.replace(&old, &new));
                    }
                    Step::Run { command, output } if chapters.contains(&chapter) => {
                        self.check(&command, &output).await;
                    }
                    Step::Run { .. } => {}
                }
            }
        }
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.folder.path().join(file), self.with_free_ports(text)).unwrap();
    }

    fn with_free_ports(&self, text: &str) -> String {
        PORTS.iter().zip(&self.sockets).fold(text.to_owned(), |text, (port, socket)| {
            text.replace(port, &format!(":{}", socket.local_addr().unwrap().port()))
        })
    }

    async fn check(&mut self, command: &str, page: &str) {
        let (typed, began) = (self.without_cargo(&self.with_free_ports(command)), Instant::now());
        loop {
            let output = timeout(TIMEOUT, self.shell.run(&typed)).await;
            let output = output.unwrap_or_else(|_| format!("nothing within {TIMEOUT:?}"));
            if matches(page, &output) {
                return println!("$ {command}    # {:.1?}\n{output}", began.elapsed());
            }
            let is_view = VIEWS.iter().any(|view| command.starts_with(view));
            assert!(
                is_view && began.elapsed() < TIMEOUT,
                "$ {command}\n--- the page shows\n{page}\n--- the output is\n{output}\n{}",
                self.logs()
            );
            sleep(Duration::from_millis(250)).await;
        }
    }

    /// Does the work of `cargo` in a command, and returns the rest.
    fn without_cargo(&self, command: &str) -> String {
        if let Some(rest) = command.strip_prefix("cargo run -q --example simulate") {
            self.cargo.build("examples/simulate.rs", "examples/simulate") + rest
        } else if let Some(rest) = command.strip_prefix("cargo run -q") {
            let arguments = rest.strip_prefix(" --").unwrap_or(rest);
            self.cargo.build("src/main.rs", "jukebox") + arguments
        } else if command == "cargo build -q" {
            self.cargo.build("src/main.rs", "jukebox");
            "true".into()
        } else {
            command.into()
        }
    }

    fn logs(&self) -> String {
        let logs = ["a.log", "b.log", "c.log"].into_iter().filter_map(|name| {
            Some(format!("--- {name}\n{}", fs::read_to_string(self.folder.path().join(name)).ok()?))
        });
        logs.collect()
    }
}
