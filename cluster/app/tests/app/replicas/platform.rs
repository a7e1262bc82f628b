//! A platform for containers, in the test's network namespace.
//!
//! Each replica has a network namespace of its own and a read-only root. So all can have the same environment.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, thread};

use reqwest::Client;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::time::timeout;
use umbel_testkit::{this_test, until};

use super::program::{self, DEADLINES, KINDS};
use crate::fixture::{self, PATIENCE};

/// The processor time of each replica, in thousandths of a core. With it, the replicas have the default deadlines.
const MILLICORES: &str = "TEST_REPLICA_MILLICORES";

/// No address is used twice.
const REPLICAS_MAX: usize = 40;

/// Without a fixed hardware address, a bridge takes that of a port. Its removal would cut the database off for seconds.
const BRIDGE: &str = "
    ip link add bridge0 address 02:00:00:00:00:01 type bridge
    ip address add 10.0.0.254/24 dev bridge0
    ip link set bridge0 up";

/// Connects a container to the bridge. It has no default route.
const CONNECT: &str = "
    ip link add eth0 type veth peer name replica$NUMBER netns $PPID
    nsenter --target $PPID --net ip link set replica$NUMBER master bridge0 up
    ip address add 10.0.0.$NUMBER/24 dev eth0
    ip link set eth0 up";

/// A network with a proxy, and the logs of its processes. A failed test keeps those.
pub(super) struct Platform {
    folder: TempDir,
    started: usize,
    _proxy: Child,
    http: Client,
}

/// A process in a container.
pub(super) struct Replica {
    number: usize,
    child: Child,
    log: PathBuf,
    _quota: Option<Quota>,
}

/// A cgroup that limits the processor time of one replica.
struct Quota(PathBuf);

impl Platform {
    /// Starts the proxy. `socket` is that of PostgreSQL.
    pub(super) async fn start(socket: &str) -> Self {
        assert!(Command::new("sh").args(["-ec", BRIDGE]).status().await.unwrap().success());
        let folder = TempDir::with_prefix("umbel-replicas-").unwrap();
        let servers = (1..=REPLICAS_MAX).map(|it| format!("    server r{it} 10.0.0.{it}:8080\n"));
        let mut config = include_str!("haproxy.cfg").replace("SOCKET", socket);
        config.extend(servers);
        fs::write(folder.path().join("haproxy.cfg"), config).unwrap();
        let mut proxy = Command::new("haproxy");
        proxy.args(["-db", "-f", "haproxy.cfg"]).current_dir(&folder).kill_on_drop(true);
        let proxy = proxy.stderr(File::create(folder.path().join("haproxy.log")).unwrap());
        let platform = Self { _proxy: proxy.spawn().unwrap(), folder, started: 0, http: client() };
        until(PATIENCE, "the proxy has checked each address", async || {
            platform.in_service().await == Some(Vec::new())
        })
        .await;
        platform
    }

    /// Starts replicas together, and waits until the proxy sends requests to all.
    pub(super) async fn add(&mut self, count: usize, secret: &str) -> Vec<Replica> {
        let mut replicas = Vec::from_iter((0..count).map(|_| self.spawn(secret)));
        until(PATIENCE, "the new replicas are ready", async || {
            let ready = self.in_service().await.unwrap();
            replicas.iter_mut().all(|it| {
                assert_eq!(it.child.try_wait().unwrap(), None, "{}", it.log());
                ready.contains(&it.number)
            })
        })
        .await;
        replicas
    }

    /// Stops replicas together. Asserts that each has kept its lease, and exits cleanly.
    pub(super) async fn remove(&self, replicas: Vec<Replica>) {
        for replica in &replicas {
            let url = format!("http://10.0.0.{}:7402/metrics", replica.number);
            until(PATIENCE, "the replica reports its lost leases", async || {
                let metrics = self.http.get(&url).send().await.unwrap().text().await.unwrap();
                let lost =
                    metrics.lines().find_map(|it| it.strip_prefix("umbel_leases_lost_total "));
                lost.inspect(|it| assert_eq!(*it, "0", "{}", replica.log())).is_some()
            })
            .await;
        }
        for replica in &replicas {
            let id = Pid::from_raw(replica.child.id().unwrap().cast_signed()).unwrap();
            kill_process(id, Signal::TERM).unwrap();
        }
        for mut replica in replicas {
            let status = timeout(2 * PATIENCE, replica.child.wait()).await.unwrap().unwrap();
            let log = replica.log();
            // The metric is only a sample, and ends before the process does.
            assert!(status.success() && !log.contains("lost its lease"), "{status}: {log}");
            assert!(!log.contains(super::SECRET) && !log.contains(super::OTHER_SECRET));
        }
    }

    fn spawn(&mut self, secret: &str) -> Replica {
        self.started += 1;
        let number = self.started;
        assert!(number <= REPLICAS_MAX);
        let mut variables = vec![
            ("DATABASE_URL", "postgres://umbel@10.0.0.254/postgres?sslmode=disable"),
            ("UMBEL_RUNTIME_CLUSTER__SECRET", secret),
            ("PORT", "8080"),
            ("UMBEL_RUNTIME_APP__PROBES", "0.0.0.0:7402"),
        ];
        let quota = env::var(MILLICORES).ok().map(|it| Quota::new(number, it.parse().unwrap()));
        let patient = fixture::variables();
        if quota.is_none() {
            variables.extend(patient.iter().map(|(name, value)| (name.as_str(), value.as_str())));
            variables.extend([
                (DEADLINES, "patient"),
                ("UMBEL_RUNTIME_CLUSTER__MOVE_WITHIN", "45s"),
                ("UMBEL_RUNTIME_DATABASE__ACQUIRE_WITHIN", "3m"),
                ("UMBEL_RUNTIME_DATABASE__HEALTH_WITHIN", "3m"),
                ("UMBEL_RUNTIME_DATABASE__OPERATION_WITHIN", "3m"),
                ("UMBEL_RUNTIME_HTTP__DEADLINE", "3m"),
            ]);
        }
        let mut script = format!("NUMBER={number}{CONNECT}");
        if let Some(Quota(folder)) = &quota {
            script += &format!("\necho $$ > {}", folder.join("cgroup.procs").display());
        }
        let log = self.folder.path().join(format!("{number}.log"));
        Replica { number, child: container(&script, &variables, &log), log, _quota: quota }
    }

    /// Returns the numbers of the replicas that get requests, or `None` if the proxy does not answer.
    async fn in_service(&self) -> Option<Vec<usize>> {
        let table = self.http.get("http://127.0.0.1:8081/;csv").send().await.ok()?;
        let table = table.text().await.ok()?;
        let rows = table.lines().filter_map(|it| it.strip_prefix("site,r"));
        let ready = rows.filter(|row| !row.contains(",DOWN,"));
        Some(ready.map(|row| row.split(',').next().unwrap().parse().unwrap()).collect())
    }
}

impl Drop for Platform {
    fn drop(&mut self) {
        if thread::panicking() {
            self.folder.disable_cleanup(true);
            println!("the logs are in {}", self.folder.path().display());
        }
    }
}

impl Replica {
    fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }
}

impl Quota {
    fn new(number: usize, millicores: u32) -> Self {
        let (name, micros) =
            (format!("umbel-test-{}-{number}", std::process::id()), millicores * 100);
        let (root, file, limit) = if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
            ("/sys/fs/cgroup", "cpu.max", format!("{micros} 100000"))
        } else {
            ("/sys/fs/cgroup/cpu", "cpu.cfs_quota_us", micros.to_string())
        };
        let quota = Self(Path::new(root).join(name));
        fs::create_dir(&quota.0).expect("a quota needs root");
        fs::write(quota.0.join(file), limit).unwrap();
        quota
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        // After a failure, the replica was killed just now, and may still be in the group.
        let remove = r#"for _ in $(seq 100); do rmdir "$0" 2>/dev/null && break; sleep 0.1; done"#;
        let _ = std::process::Command::new("sh").args(["-c", remove]).arg(&self.0).status();
    }
}

pub(super) fn client() -> Client {
    let client = Client::builder().no_proxy().tls_certs_only([]).pool_max_idle_per_host(0);
    client.timeout(PATIENCE).build().unwrap()
}

/// Starts the program with only these variables, after a script that prepares its network.
pub(super) fn container(script: &str, variables: &[(&str, &str)], log: &Path) -> Child {
    let script = format!("ip link set lo up\n{script}\nmount -o remount,bind,ro /\nexec \"$@\"");
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--uts", "sh", "-ec", &script, "sh", "env", "-i"]);
    command.args([format!("{KINDS}={}", program::kinds()), format!("{DEADLINES}=usual")]);
    command.args(variables.iter().map(|(name, value)| format!("{name}={value}")));
    let test = this_test();
    command.arg(test.get_program()).args(test.get_args()).arg("--nocapture").current_dir("/");
    command.stdout(Stdio::null()).stderr(File::create(log).unwrap());
    command.kill_on_drop(true).spawn().unwrap()
}
