//! Five network namespaces on a bridge, which has a sixth one. All faults are rules of the bridge.
//!
//! The namespaces have no names. Each is held by a process that ends when its standard input does.
//! So the kernel removes the whole network even if the trial is killed.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use crate::Result;
use crate::event::Host;

const RULES: &str = "
    add table bridge trial
    add set bridge trial unplugged { type ifname; flags timeout; }
    add chain bridge trial faults
    add chain bridge trial forward { type filter hook forward priority 0; }
    add rule bridge trial forward iifname @unplugged drop
    add rule bridge trial forward oifname @unplugged drop
    add rule bridge trial forward jump faults";

/// The programs that the trials run, with the Debian packages that have them.
const PROGRAMS: [(&str, &str); 5] = [
    ("ip", "iproute2"),
    ("ss", "iproute2"),
    ("nft", "nftables"),
    ("unshare", "util-linux"),
    ("nsenter", "util-linux"),
];

pub(crate) struct Network {
    bridge: Namespace,
    hosts: BTreeMap<Host, Namespace>,
}

/// A TCP connection, by the ports at a host and at its peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ports(pub(crate) u16, pub(crate) u16);

impl Network {
    /// Returns an error that names all that this machine lacks for a network.
    pub(crate) async fn check() -> Result<()> {
        let mut missing = Vec::new();
        for (program, package) in PROGRAMS {
            if Command::new(program).arg("-V").output().await.is_err() {
                missing.push(format!("`{program}` (in the package {package})"));
            }
        }
        let tried = Command::new("unshare").args(["--net", "true"]).output().await;
        if tried.is_ok_and(|tried| !tried.status.success()) {
            missing.push("root, to create network namespaces".to_owned());
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!("the trials need Linux and {}", missing.join(", ")).into())
    }

    pub(crate) async fn create() -> Result<Self> {
        let bridge = Namespace::create().await?;
        bridge.ip("link add name switch up type bridge").await?;
        bridge.nft(RULES).await?;
        let mut hosts = BTreeMap::new();
        for host in Host::ALL {
            let namespace = Namespace::create().await?;
            let peer = format!("peer name eth0 netns {}", namespace.id);
            bridge.ip(&format!("link add name {host} up master switch type veth {peer}")).await?;
            // The bridge would otherwise see many segments as one packet.
            namespace.ip("link set dev eth0 gso_max_segs 1 up").await?;
            namespace.ip("link set dev lo up").await?;
            namespace.ip(&format!("address add {}/24 dev eth0", host.ip())).await?;
            hosts.insert(host, namespace);
        }
        Ok(Self { bridge, hosts })
    }

    /// Returns a command that runs `program` on a host.
    pub(crate) fn command(&self, host: Host, program: impl AsRef<OsStr>) -> Command {
        self.hosts[&host].command(program)
    }

    /// Drops the packets that match one of these expressions of nftables, until [`Self::heal`].
    pub(crate) async fn drop(&self, matches: &[String]) -> Result<()> {
        let rules = matches.iter().map(|it| format!("add rule bridge trial faults {it} drop"));
        self.bridge.nft(&rules.collect::<Vec<_>>().join("\n")).await
    }

    pub(crate) async fn heal(&self) -> Result<()> {
        self.bridge.nft("flush chain bridge trial faults").await
    }

    /// Drops all packets from and to a host. The kernel ends the cut, so load does not prolong it.
    pub(crate) async fn unplug(&self, host: Host, time: Duration) -> Result<()> {
        let element = format!("{{ \"{host}\" timeout {}ms }}", time.as_millis());
        self.bridge.nft(&format!("add element bridge trial unplugged {element}")).await
    }

    pub(crate) async fn readdress(&self, host: Host, ip: &str) -> Result<()> {
        self.hosts[&host].ip("address flush dev eth0").await?;
        self.hosts[&host].ip(&format!("address add {ip}/24 dev eth0")).await
    }

    /// Returns the established connections of a host with a peer, and the bytes sent on each.
    pub(crate) async fn connections(&self, host: Host, peer: Host) -> Result<BTreeMap<Ports, u64>> {
        let mut ss = self.command(host, "ss");
        let text = output(ss.args(["-HOtin", "state", "established", "dst", &peer.ip()])).await?;
        let read = |line| connection(line).ok_or_else(|| format!("ss printed `{line}`").into());
        text.lines().map(read).collect()
    }
}

fn connection(line: &str) -> Option<(Ports, u64)> {
    let mut words = line.split_whitespace().skip(2);
    let mut port = || words.next()?.rsplit_once(':')?.1.parse().ok();
    let ports = Ports(port()?, port()?);
    let sent = words.find_map(|word| word.strip_prefix("bytes_acked:")?.parse().ok());
    Some((ports, sent.unwrap_or(0)))
}

struct Namespace {
    /// The id of the holder. No other process gets it, because nothing waits for the holder's end.
    id: u32,
    _holder: Child,
}

impl Namespace {
    async fn create() -> Result<Self> {
        let mut unshare = Command::new("unshare");
        unshare.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut holder = unshare.kill_on_drop(true).spawn()?;
        // The process is in the machine's own network until `cat` runs, which its echo proves.
        holder.stdin.as_mut().expect("it is piped").write_u8(0).await?;
        holder.stdout.as_mut().expect("it is piped").read_u8().await?;
        Ok(Self { id: holder.id().expect("nothing has waited for it"), _holder: holder })
    }

    fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/proc/{}/ns/net", self.id)).arg(program);
        command
    }

    async fn ip(&self, arguments: &str) -> Result<()> {
        output(self.command("ip").args(arguments.split(' '))).await.map(drop)
    }

    async fn nft(&self, commands: &str) -> Result<()> {
        output(self.command("nft").arg(commands)).await.map(drop)
    }
}

/// Runs a command, and returns its standard output if it succeeds.
pub(crate) async fn output(command: &mut Command) -> Result<String> {
    let ended = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    if !ended.status.success() {
        let (command, why) = (command.as_std(), String::from_utf8_lossy(&ended.stderr));
        return Err(format!("{command:?} ended with {}: {}", ended.status, why.trim()).into());
    }
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}
