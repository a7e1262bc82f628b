//! The trials: each has one fault, and states the harm that the fault may do.

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;
use tokio::time::sleep;

use crate::Result;
use crate::cluster::Cluster;
use crate::event::{Host, Order, Time, now};
use crate::network::Ports;
use crate::nodes::{NEW, OLD, Version};
use crate::verdict::Leeway;

const START_WITHIN: Duration = Duration::from_secs(90);
/// The time in which everything must work again. It has room for a busy machine.
const RECOVER_WITHIN: Duration = Duration::from_secs(25);
/// The time after the start of a short cut by which all its verdicts have been made.
const VERDICTS_WITHIN: Duration = Duration::from_secs(6);
/// The time after which a stalled lane is noticeable, and has not yet ended its link.
const STALLED_AFTER: Duration = Duration::from_secs(4);
/// The pause between two asks of one peer during an upgrade.
const BUSY_PAUSE: Duration = Duration::from_millis(40);
/// Sizes of messages that stand out on the data lane, and that take the bulk lane.
const DATA_BYTES: usize = 100_000;
const BULK_BYTES: usize = 200_000;
const OTHER_IP: &str = "10.0.0.99";

#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Trial {
    /// Two hosts are cut from the other three
    Split,
    /// One host gets no packet from one other
    Oneway,
    /// One host gets no packet at all
    Deaf,
    /// Two hosts are cut from each other
    Pair,
    /// One host is cut from the leader of the voters
    LeaderPair,
    /// 5 % of all packets are lost
    Loss5,
    /// 20 % of all packets are lost
    Loss20,
    /// The path to one host drops large packets
    Mtu,
    /// A host vanishes, and returns with another address
    Move,
    /// The address of a host changes while its node runs
    Readdress,
    /// Both seeds are killed, and started again
    Seeds,
    /// One host after the other loses its network for a short time
    Blip,
    /// A firewall forgets the connection of a data lane
    Lane,
    /// The same, while the nodes send nothing
    IdleLane,
    /// The same for a bulk lane
    BulkLane,
    /// One node after the other gets a new version of its program, under load
    Upgrade,
}

/// The settings that all trials of a run share.
pub(crate) struct Settings {
    /// The command `umbel`.
    pub(crate) umbel: PathBuf,
    /// The duration of a lasting fault.
    pub(crate) fault: Duration,
    pub(crate) cuts: usize,
    pub(crate) cut: Duration,
}

/// A trial in progress.
pub(crate) struct Run<'a> {
    pub(crate) cluster: Cluster,
    pub(crate) leeway: Leeway,
    /// The time at which the cluster first worked.
    pub(crate) began: Option<Time>,
    /// The longest time until everything worked again.
    pub(crate) recovery: Option<Duration>,
    settings: &'a Settings,
}

impl<'a> Run<'a> {
    pub(crate) async fn create(settings: &'a Settings) -> Result<Self> {
        let cluster = Cluster::create().await?;
        Ok(Self { cluster, leeway: Leeway::default(), began: None, recovery: None, settings })
    }

    /// Starts the nodes, applies the fault, and waits until everything works again.
    pub(crate) async fn carry_out(&mut self, trial: Trial) -> Result<()> {
        let Settings { fault, .. } = self.settings;
        let mut first = NEW;
        if trial == Trial::Upgrade {
            first = OLD;
            self.cluster.pause = BUSY_PAUSE;
        }
        let leader = self.start(first).await?;
        // Faults hit these two, so that only some trials involve the leader.
        let followers: Vec<_> = leader.others().collect();
        let (a, b) = (followers[2], followers[3]);
        match trial {
            Trial::Split => {
                let majority = [leader, followers[0], followers[1]];
                self.leeway.pairs = majority.iter().flat_map(|&it| [(it, a), (it, b)]).collect();
                self.leeway.victims = vec![a, b];
                self.leeway.victims_are_cut_off = true;
                let cuts: Vec<_> = self.leeway.pairs.iter().flat_map(both_ways).collect();
                // The small side is linked anew when its nodes begin new incarnations.
                self.leeway.pairs.push((a, b));
                self.drop_for_a_time(&cuts, (leader, b)).await
            }
            Trial::Oneway => {
                self.leeway.pairs = vec![(a, b)];
                self.drop_for_a_time(&[one_way(a, b)], (a, b)).await
            }
            Trial::Deaf => {
                self.give_up(b);
                self.leeway.victims_are_cut_off = true;
                self.drop_for_a_time(&[format!("ip daddr {}", b.ip())], (a, b)).await
            }
            Trial::Pair | Trial::LeaderPair => {
                let pair = (if trial == Trial::Pair { a } else { leader }, b);
                self.leeway.pairs = vec![pair];
                self.drop_for_a_time(&both_ways(&pair), pair).await
            }
            Trial::Loss5 => self.drop_for_a_time(&[loss(5)], (a, b)).await,
            Trial::Loss20 => {
                Host::ALL.into_iter().for_each(|host| self.give_up(host));
                self.drop_for_a_time(&[loss(20)], (a, b)).await
            }
            Trial::Mtu => {
                self.give_up(b);
                for peer in b.others() {
                    self.cluster.order(peer, Order::Pad(b, 4_000)).await?;
                    self.cluster.order(b, Order::Pad(peer, 4_000)).await?;
                }
                let large = |end| format!("ip {end} {} ip length > 1300", b.ip());
                self.drop_for_a_time(&[large("saddr"), large("daddr")], (a, b)).await
            }
            Trial::Move => {
                self.cluster
                    .network
                    .drop(&[format!("iifname {b}"), format!("oifname {b}")])
                    .await?;
                self.cluster.kill(b).await?;
                sleep(*fault).await;
                self.look(leader, &b.to_string()).await?;
                self.cluster.network.readdress(b, OTHER_IP).await?;
                self.cluster.network.heal().await?;
                self.cluster.start(b, OTHER_IP, NEW)?;
                self.recover(now()).await
            }
            Trial::Readdress => {
                self.give_up(b);
                self.cluster.network.readdress(b, OTHER_IP).await?;
                self.recover(now()).await?;
                self.look(leader, &b.to_string()).await
            }
            Trial::Seeds => {
                for seed in Host::SEEDS {
                    self.cluster.kill(seed).await?;
                }
                sleep(*fault).await;
                self.look(b, &Host::SEEDS[0].to_string()).await?;
                for seed in Host::SEEDS {
                    self.cluster.start(seed, &seed.ip(), NEW)?;
                }
                self.recover(now()).await
            }
            Trial::Blip => self.blips().await,
            Trial::Lane => {
                // Large publications soon use up the credit of a lane that nothing replaces.
                let lane = self.find_lane((a, b), DATA_BYTES).await?;
                self.cluster.order(a, Order::PadPublications(DATA_BYTES)).await?;
                self.forget_while_busy((a, b), lane).await
            }
            Trial::BulkLane => {
                let lane = self.find_lane((a, b), BULK_BYTES).await?;
                self.forget_while_busy((a, b), lane).await
            }
            Trial::IdleLane => self.forget_while_idle((a, b)).await,
            Trial::Upgrade => self.upgrade().await,
        }
    }

    /// Starts all nodes, and returns the leader of the voters once everything works.
    async fn start(&mut self, version: Version) -> Result<Host> {
        for host in Host::ALL {
            self.cluster.start(host, &host.ip(), version)?;
        }
        self.cluster.all_work(now(), START_WITHIN).await?;
        let leader = self.cluster.nodes.until(START_WITHIN, async |nodes| {
            Ok(nodes.reports().leader().ok_or("the voters name no common leader")?)
        });
        let leader = leader.await?;
        println!("  all five nodes work, and {leader} leads the voters");
        self.began = Some(now());
        Ok(leader)
    }

    /// Allows all harm to one host.
    fn give_up(&mut self, host: Host) {
        self.leeway.pairs.extend(host.others().map(|peer| (host, peer)));
        self.leeway.victims.push(host);
    }

    async fn recover(&mut self, since: Time) -> Result<()> {
        let before = self.recovery.take();
        self.recovery = before.max(Some(self.cluster.all_work(since, RECOVER_WITHIN).await?));
        Ok(())
    }

    async fn look(&self, host: Host, subject: &str) -> Result<()> {
        self.cluster.look(host, &self.settings.umbel, "status").await?;
        self.cluster.look(host, &self.settings.umbel, &format!("why {subject}")).await.map(drop)
    }

    async fn drop_for_a_time(&mut self, matches: &[String], (a, b): (Host, Host)) -> Result<()> {
        self.cluster.network.drop(matches).await?;
        sleep(self.settings.fault).await;
        let link = format!("{a}..{b}");
        self.look(a, &link).await?;
        self.look(b, &link).await?;
        self.cluster.network.heal().await?;
        self.recover(now()).await
    }

    async fn blips(&mut self) -> Result<()> {
        let Settings { cuts, cut, .. } = *self.settings;
        for (count, host) in (1..=cuts).zip(Host::ALL.into_iter().cycle()) {
            self.cluster.network.unplug(host, cut).await?;
            let began = now();
            if count == 1 {
                sleep(cut).await;
                self.look(Host::ALL[1], &host.to_string()).await?;
            }
            sleep((began + cut.max(VERDICTS_WITHIN)).saturating_sub(now())).await;
            let recovered = self.recover(began + cut).await;
            self.leeway.blips.push((host, began..now()));
            recovered?;
            if count % 10 == 0 {
                println!("  {count} of {cuts} cuts");
            }
        }
        Ok(())
    }

    /// Lets `a` send messages of this size to `b`, and returns the connection that carries them.
    async fn find_lane(&mut self, (a, b): (Host, Host), bytes: usize) -> Result<Ports> {
        let before = self.cluster.network.connections(a, b).await?;
        self.cluster.order(a, Order::Pad(b, bytes)).await?;
        let found = self.cluster.nodes.until(RECOVER_WITHIN, async |_| {
            let mut all = self.cluster.network.connections(a, b).await?.into_iter();
            // The first large message can take the data lane, while the bulk lane opens.
            let enough = |ports: &Ports| before.get(ports).unwrap_or(&0) + 3 * bytes as u64;
            let found = all.find(|(ports, sent)| *sent > enough(ports));
            Ok(found.ok_or("no connection carries the large messages")?.0)
        });
        found.await
    }

    /// Drops all packets of one connection, for good.
    async fn forget(&mut self, (a, b): (Host, Host), Ports(of_a, of_b): Ports) -> Result<Time> {
        let there = format!("{} tcp sport {of_a} tcp dport {of_b}", one_way(a, b));
        let back = format!("{} tcp sport {of_b} tcp dport {of_a}", one_way(b, a));
        self.cluster.network.drop(&[there, back]).await?;
        Ok(now())
    }

    async fn forget_while_busy(&mut self, (a, b): (Host, Host), lane: Ports) -> Result<()> {
        self.leeway.pairs = vec![(a, b)];
        let since = self.forget((a, b), lane).await?;
        sleep(STALLED_AFTER).await;
        self.look(a, &format!("{a}..{b}")).await?;
        let recovered = self.recover(since).await;
        self.look(a, &format!("{a}..{b}")).await?;
        recovered
    }

    /// The nodes must replace the connection by themselves. No later message may then be lost.
    async fn forget_while_idle(&mut self, (a, b): (Host, Host)) -> Result<()> {
        let lane = self.find_lane((a, b), DATA_BYTES).await?;
        self.leeway.rest = now()..Time::MAX;
        for host in Host::ALL {
            self.cluster.order(host, Order::Rest).await?;
        }
        let rests = self.cluster.nodes.until(RECOVER_WITHIN, async |nodes| {
            let history = nodes.reports();
            let last = history.attempts.values().filter_map(|all| Some(all.last()?.ended)).max();
            let is_quiet = last.is_none_or(|last| now() > last + Duration::from_secs(1));
            Ok(is_quiet.then_some(()).ok_or("the nodes still send")?)
        });
        rests.await?;
        let since = self.forget((a, b), lane).await?;
        let replaced = self.cluster.nodes.until(RECOVER_WITHIN, async |_| {
            let all = self.cluster.network.connections(a, b).await?;
            let is_replaced = !all.contains_key(&lane) && all.len() >= 2;
            Ok(is_replaced.then_some(()).ok_or("the idle lane has not been replaced")?)
        });
        replaced.await?;
        let replaced_after = now().saturating_sub(since);
        self.look(a, &format!("{a}..{b}")).await?;
        for host in Host::ALL {
            self.cluster.order(host, Order::Resume).await?;
        }
        self.leeway.rest.end = now();
        self.recover(now()).await?;
        self.recovery = Some(replaced_after);
        Ok(())
    }

    /// Replaces one node after the other. Halfway, `umbel` must show both versions on a node of each.
    async fn upgrade(&mut self) -> Result<()> {
        for host in Host::ALL {
            self.cluster.leave(host).await?;
            self.cluster.start(host, &host.ip(), NEW)?;
            self.recover(now()).await?;
            println!("  {host} runs version {NEW}");
            if host != Host::ALL[1] {
                continue;
            }
            for node in [host, Host::ALL[4]] {
                for view in ["status", "links", "owned"] {
                    self.cluster.look(node, &self.settings.umbel, view).await?;
                }
                let members = self.cluster.look(node, &self.settings.umbel, "members").await?;
                if members.matches(NEW).count() < 2 || members.matches(OLD).count() < 3 {
                    return Err("`umbel members` does not show the versions of all nodes".into());
                }
            }
        }
        Ok(())
    }
}

fn one_way(from: Host, to: Host) -> String {
    format!("ip saddr {} ip daddr {}", from.ip(), to.ip())
}

fn both_ways(&(a, b): &(Host, Host)) -> [String; 2] {
    [one_way(a, b), one_way(b, a)]
}

fn loss(percent: u8) -> String {
    format!("ip protocol tcp numgen random mod 100 < {percent}")
}
