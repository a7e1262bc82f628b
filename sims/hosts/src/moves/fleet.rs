//! The processes of a trial of moves, on loopback addresses.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::sleep;
use umbel_harness::Process;

use super::accounts::SHARDS;
use super::bank::LEAVE_WITHIN;
use super::event::{Order, View};
use super::ledger::{Ledger, Progress};
use super::recipients::{Action, Status};
use crate::Result;
use crate::event::{Host, now};
use crate::nodes::{Nodes, Version, private_address};

const HOSTS_MAX: u8 = 10;
/// The time for each step of a trial. It has room for a busy machine.
pub(super) const STEP_WITHIN: Duration = Duration::from_secs(120);
/// The time for which a process is stopped, and the time that it then has to learn what it has missed.
const PAUSE: Duration = Duration::from_secs(10);

/// The settings of all nodes of a trial.
pub(super) struct Load {
    pub(super) callers: u16,
    pub(super) sync_ms: u64,
    pub(super) transfers: bool,
    /// The database of durable actors.
    pub(super) postgres: Option<String>,
    pub(super) shared_log: bool,
    /// True if the durable actors are the recipients of mail.
    pub(super) mail: bool,
    /// The only processor of all nodes.
    pub(super) processor: Option<u32>,
}

pub(super) struct Fleet {
    load: Load,
    first_voters: Vec<Host>,
    members: BTreeMap<Host, Member>,
    /// The address of each host that has run. A host keeps it when it restarts.
    addresses: BTreeMap<Host, String>,
    nodes: Nodes<Ledger>,
}

struct Member {
    number: u32,
    version: Version,
}

impl Fleet {
    /// Creates the certificates, and starts no node yet.
    pub(super) fn create(load: Load) -> Result<Self> {
        let nodes = Nodes::create(&std::env::temp_dir(), (1..=HOSTS_MAX).map(Host))?;
        let (first_voters, members, addresses) = Default::default();
        Ok(Self { load, first_voters, members, addresses, nodes })
    }

    /// Starts the first voters.
    pub(super) async fn form(&mut self, voters: &[Host], version: Version) -> Result<()> {
        if !self.load.shared_log {
            self.first_voters = voters.to_vec();
        }
        self.start(voters, version).await
    }

    /// Starts nodes, and waits until each of them has a lease and is under load.
    pub(super) async fn start(&mut self, hosts: &[Host], version: Version) -> Result<()> {
        for &host in hosts {
            self.spawn(host, version)?;
            let address = self.until_node(host, "listen", |it| it.address.clone()).await?;
            self.addresses.insert(host, address);
        }
        for &host in hosts {
            self.until_node(host, "start", |it| it.view.clone()).await?;
        }
        Ok(())
    }

    /// Lets the callers of a node finish, and then lets the node leave.
    pub(super) async fn leave(&mut self, host: Host) -> Result<()> {
        self.rest(host).await?;
        self.note(host, "is ordered to leave");
        self.nodes.order(host, Order::Leave).await?;
        self.nodes.left(host, 2 * LEAVE_WITHIN).await?;
        self.note(host, "has left");
        Ok(())
    }

    /// Kills a node, and waits until the others hold its shards. Requests may fail meanwhile, and the
    /// node's own states are lost.
    pub(super) async fn kill(&mut self, host: Host) -> Result<()> {
        // The receipts of the audit show which states the node has.
        self.settle_for_fault(&[host]).await?;
        self.audit().await?;
        let member = self.rest(host).await?;
        self.note(host, "is killed");
        self.nodes.reports().kill(member.number, now());
        self.nodes.kill(host).await?;
        let has_all = |view: &View| {
            !view.shards.contains_key(&host.to_string())
                && view.shards.values().sum::<u16>() == SHARDS
        };
        self.until_all("the shards of the killed node have no holder", has_all).await?;
        self.recover().await
    }

    /// Stops processes for longer than a lease. Requests may fail, and they may lose their leases and states. If they
    /// are a majority, so may all nodes.
    pub(super) async fn pause(&mut self, hosts: &[Host]) -> Result<()> {
        self.settle_for_fault(hosts).await?;
        self.audit().await?;
        for (host, member) in &self.members {
            if hosts.contains(host) || 2 * hosts.len() > self.members.len() {
                self.nodes.reports().kill(member.number, now());
            }
        }
        for (step, apply) in
            [("is paused", Process::pause as fn(&Process)), ("resumes", Process::resume)]
        {
            for &host in hosts {
                self.note(host, step);
                apply(self.nodes.process(host)?);
            }
            sleep(PAUSE).await;
        }
        self.settle().await?;
        self.recover().await
    }

    /// Waits until all nodes reach the singleton. From then on, no request may fail.
    async fn recover(&mut self) -> Result<()> {
        let since = now();
        for host in self.hosts() {
            self.until_node(host, "reach the singleton", |it| (it.served > since).then_some(()))
                .await?;
        }
        self.nodes.reports().recover(now());
        Ok(())
    }

    /// Overloads all nodes. Requests may fail until [`Self::close`], but no state and no lease may be lost.
    pub(super) async fn overload(&mut self, time: Duration) -> Result<()> {
        self.audit().await?;
        self.nodes.reports().overload(now());
        for host in self.hosts() {
            self.note(host, "is overloaded");
            self.nodes.order(host, Order::Compute(time)).await?;
        }
        sleep(time).await;
        Ok(())
    }

    /// Lets a node act on recipients, and returns those that it has inspected.
    pub(super) async fn act(
        &mut self,
        host: Host,
        actions: Vec<(String, Action)>,
    ) -> Result<BTreeMap<String, Status>> {
        self.nodes.order(host, Order::Act(actions)).await?;
        let outcome = self.until_node(host, "finish its actions", |it| it.acted.take()).await?;
        Ok(outcome.map_err(|why| format!("on {host}, {why}"))?)
    }

    /// Begins or ends the repeated purges of a node. Returns the number of those that have overlapped with a move.
    pub(super) async fn order_purges(&mut self, host: Host, order: Order) -> Result<usize> {
        self.nodes.order(host, order).await?;
        let outcome = self.until_node(host, "report its purges", |it| it.purged.take()).await?;
        Ok(outcome.map_err(|why| format!("on {host}, {why}"))?)
    }

    /// Waits until the shares are [balanced](is_balanced), and returns the common view of all nodes.
    pub(super) async fn settle(&mut self) -> Result<View> {
        let nodes: Vec<_> = self.members.iter().map(|(host, it)| (*host, it.version)).collect();
        let holds = |view: &View| {
            let shares = nodes.iter().map(|&(host, version)| (version, view.share(host)));
            is_balanced(&Vec::from_iter(shares))
        };
        self.until_all("the shards are not balanced", holds).await
    }

    /// Waits until the shares are balanced, and fails unless a fault of these nodes would hit a shard.
    async fn settle_for_fault(&mut self, hosts: &[Host]) -> Result<()> {
        let view = self.settle().await?;
        if hosts.iter().all(|host| view.share(*host) == 0) {
            return Err(format!("{hosts:?} have no shard, so the trial proves nothing").into());
        }
        Ok(())
    }

    /// Returns the leader of the voters, once all nodes name the same one.
    pub(super) async fn leader(&mut self) -> Result<Host> {
        let hosts = self.hosts();
        let leader =
            |view: &View| hosts.iter().copied().find(|host| view.leader == Some(host.to_string()));
        let view = self.until_all("no running node leads", |view| leader(view).is_some()).await?;
        Ok(leader(&view).expect("the view has a leader"))
    }

    /// Lets all callers finish, and asks every account a last time.
    pub(super) async fn close(&mut self) -> Result<()> {
        for host in self.hosts() {
            let member = self.rest(host).await?;
            self.members.insert(host, member);
        }
        self.nodes.reports().recover(now());
        self.audit().await
    }

    /// Kills all nodes, and returns all that they have reported.
    pub(super) async fn end(self) -> Ledger {
        self.nodes.end().await
    }

    pub(super) fn hosts(&self) -> Vec<Host> {
        self.members.keys().copied().collect()
    }

    /// Returns the version of a running node.
    pub(super) fn version(&self, host: Host) -> Version {
        self.members[&host].version
    }

    fn spawn(&mut self, host: Host, version: Version) -> Result<()> {
        let program = std::env::current_exe()?;
        let mut command = Command::new(&program);
        if let Some(processor) = self.load.processor {
            command = Command::new("taskset");
            command.args(["--cpu-list", &processor.to_string()]).arg(program);
        }
        command.arg("bank");
        command.arg(self.addresses.get(&host).cloned().unwrap_or_else(|| private_address(host)));
        command.arg(version);
        command.args(self.members.keys().map(|peer| format!("--seed={}", self.addresses[peer])));
        command.args(self.first_voters.iter().map(|voter| format!("--voter={voter}")));
        let Load { callers, sync_ms, transfers, .. } = self.load;
        command.args([format!("--callers={callers}"), format!("--sync-ms={sync_ms}")]);
        command.args(transfers.then_some("--transfers"));
        command.args(self.load.postgres.iter().map(|url| format!("--postgres={url}")));
        command.args(self.load.mail.then_some("--mail"));
        let number = self.nodes.start(host, &mut command)?;
        self.members.insert(host, Member { number, version });
        self.note(host, &format!("is started with version {version}"));
        Ok(())
    }

    /// Waits until the callers of a node have their answers, and takes it out of the fleet.
    async fn rest(&mut self, host: Host) -> Result<Member> {
        self.nodes.order(host, Order::Rest).await?;
        self.until_node(host, "finish its requests", |it| it.rests.then_some(())).await?;
        Ok(self.members.remove(&host).expect("it has taken an order"))
    }

    async fn audit(&mut self) -> Result<()> {
        let (host, since) = (*self.members.keys().next().ok_or("no node runs")?, now());
        self.nodes.order(host, Order::Audit).await?;
        self.until_node(host, "ask all accounts", |it| (it.audited > since).then_some(())).await
    }

    fn note(&self, host: Host, text: &str) {
        self.nodes.reports().timeline.push((now(), host, text.to_owned()));
    }

    async fn until_node<T>(
        &mut self,
        host: Host,
        step: &str,
        done: impl Fn(&mut Progress) -> Option<T>,
    ) -> Result<T> {
        let found = self.nodes.until(STEP_WITHIN, async |nodes| {
            let mut ledger = nodes.reports();
            let progress = ledger.progress.get_mut(&self.members[&host].number);
            progress.and_then(&done).ok_or_else(|| format!("{host} did not {step}").into())
        });
        found.await
    }

    /// Waits until all nodes have the same view, and it meets a condition.
    async fn until_all(&mut self, otherwise: &str, holds: impl Fn(&View) -> bool) -> Result<View> {
        let found = self.nodes.until(STEP_WITHIN, async |nodes| {
            let ledger = nodes.reports();
            let view = |member: &Member| ledger.progress.get(&member.number)?.view.as_ref();
            let mut views: Vec<_> = self.members.values().map(view).collect();
            views.dedup();
            match views[..] {
                [Some(view)] if holds(view) => Ok(view.clone()),
                _ => Err(format!("{otherwise}: {views:?}").into()),
            }
        });
        found.await
    }
}

/// Returns whether these nodes hold all shards, and the leader has no more to move. With one version, the shares are even.
///
/// The leader moves a shard to an older version only if its holder has more than twice an even share.
fn is_balanced(shares: &[(Version, u16)]) -> bool {
    let Some(&(_, most)) = shares.iter().max_by_key(|(_, share)| share) else { return false };
    let has_too_many = most > (2 * SHARDS).div_ceil(shares.len() as u16);
    let mut fullest = shares.iter().filter(|(_, share)| *share == most);
    let can_give = |holder| shares.iter().any(|&(to, share)| to >= holder && share + 1 < most);
    shares.iter().map(|(_, share)| share).sum::<u16>() == SHARDS
        && !has_too_many
        && !fullest.any(|&(holder, _)| can_give(holder))
}
