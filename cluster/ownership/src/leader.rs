//! The work of the leader: it answers requests, expires sessions, places actors and keeps the voters.

mod clients;
mod conditions;
pub(crate) mod listening;
mod log;
mod revocation;
mod seats;
pub(crate) mod shared_log;
mod stalls;
pub(crate) mod voter;

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;
use umbel_actors::__private::task;
use umbel_cluster::PacketError;
use umbel_cluster::protocol::NodeName;

use self::clients::Clients;
use self::conditions::Conditions;
pub(crate) use self::log::Log;
use self::revocation::{FIRST_RENEWALS, revoke, revoke_stalled};
use self::seats::Seats;
use self::stalls::Stalls;
use crate::clean_up::on_drop;
use crate::grants::{Command, Grants, Leases, Plan, Refusal, SessionId, Verdict, set_verdicts};
use crate::holding::shared::Shared;
use crate::log::quorum::Undecided;
use crate::log::quorum::format::decode;
use crate::table::encoding::encode_command;
use crate::table::links::{Call, Links};
use crate::table::packet::{Answer, LeaderEpoch, Packet, Path, Request};
use crate::table::replicated::Replicated;

/// Interval of the checks of leases and voters.
const TICK: Duration = Duration::from_millis(100);

/// Interval at which the plan is made although nothing has changed.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of requests in progress. Renewals may exceed it by as many again.
const REQUESTS_MAX: usize = 4096;

/// Pause after each update that goes through a relay. A relay drops what it cannot pass on.
const RELAY_PAUSE: Duration = Duration::from_millis(10);

struct Leader<'a> {
    links: &'a Arc<Links>,
    log: &'a Log,
    leader_epoch: LeaderEpoch,
    since: Instant,
    leases: Mutex<Leases>,
    clients: Mutex<Clients>,
    /// The leaving nodes that the voters no longer need.
    dismissed: Mutex<BTreeSet<NodeName>>,
    /// Notified after each of the first renewals, for which the plan may wait.
    renewed: Notify,
}

/// Leads the group until another leader epoch begins.
pub(crate) async fn run(shared: &Shared, log: &Log) {
    let links = &shared.links;
    let group = shared.node.system().clock().now().as_micros() as u64;
    let Ok(number) = begin(log, group).await else { return };
    let group = log.read(|table| table.grants.group()).unwrap_or(group);
    let stored_by = if let Log::Voters(_) = log { "the voters" } else { "the shared log" };
    tracing::info!(target: "umbel", node = %links.me, stored_by, "this node is the leader, which assigns actors to nodes");
    let (calls, called) = mpsc::channel(REQUESTS_MAX);
    links.receivers.write().leader = Some((group, calls));
    links.update(|status| status.group = status.group.or(Some(group)));
    let _resign = on_drop(|| {
        links.update(|it| (it.leads, it.voters, it.away_seconds) = Default::default());
    });
    let (leader_epoch, leases) = (LeaderEpoch { group, number }, Mutex::new(Leases::new(number)));
    log.read(|table| leases.lock().proved(Duration::ZERO, &table.grants));
    let (since, (clients, dismissed, renewed)) = (Instant::now(), Default::default());
    let leader = Leader { links, log, leader_epoch, since, leases, clients, dismissed, renewed };
    let keep_voters = async {
        let Some(seats) = Seats::of(&leader) else { return pending().await };
        seats.keep(shared).await;
    };
    tokio::select! {
        biased;
        () = keep_voters => {}
        () = leader.announce() => {}
        () = leader.place(shared) => {}
        () = leader.serve(called) => {}
        () = leader.prove() => {}
    }
}

/// Raises the table if its log has had no raise, and then begins a leader epoch. Returns the number of that epoch.
async fn begin(log: &Log, group: u64) -> Result<u64, Undecided> {
    if !log.read(Replicated::is_raised) {
        log.propose(encode_command(&Command::Raise)).await?;
    }
    let (number, _) = log.propose(encode_command(&Command::Lead { group })).await?;
    Ok(number)
}

/// Returns the number of the leader epoch that begins next, in a log that takes no other commands meanwhile.
fn next_epoch(table: &Replicated) -> u64 {
    table.grants.index() + if table.is_raised() { 1 } else { 2 }
}

impl Leader<'_> {
    /// Announces the leader epoch while its log can be written. Returns when it has ended.
    async fn announce(&self) {
        while self.log.read(|table| table.grants.reign()) == self.leader_epoch.number {
            let leads = self.log.is_writable(self.links);
            self.links.update(|status| status.leads = leads.then_some(self.leader_epoch));
            self.tick().await;
        }
    }

    /// Proves the leadership while a session is late. Only proved time counts against that session.
    async fn prove(&self) {
        loop {
            self.tick().await;
            let now = self.since.elapsed();
            if self.log.read(|table| self.leases.lock().needs_proof(now, &table.grants)) {
                self.confirm(None).await;
            }
        }
    }

    /// Waits for the next tick. All loops share it, so an idle leader wakes only once for them.
    async fn tick(&self) {
        let into_tick = self.since.elapsed().as_nanos() % TICK.as_nanos();
        sleep(TICK - Duration::from_nanos(into_tick as u64)).await;
    }

    async fn serve(&self, mut calls: mpsc::Receiver<Call>) {
        let mut running = FuturesUnordered::new();
        loop {
            let Call { from, id, request } = tokio::select! {
                biased;
                Some(()) = running.next() => continue,
                Some(call) = calls.recv() => call,
                else => return,
            };
            let is_admitted = self.clients.lock().admit(self.since.elapsed(), &from, id);
            if is_admitted && let Request::Follow(after) = request {
                self.clients.lock().set_feed(&from.node, self.feed(from.clone(), after));
                continue;
            }
            if is_admitted && let Request::Renew(session) = request {
                self.clients.lock().set_renewal(&from.node, session);
            }
            let node = from.node.clone();
            let reply = move |answer| drop(self.links.send(&from, Packet::Answer { id, answer }));
            let factor = if matches!(request, Request::Renew(_)) { 2 } else { 1 };
            if is_admitted && running.len() < factor * REQUESTS_MAX {
                running.push(async move { reply(self.answer(&node, request).await) });
            } else {
                reply(Answer::NotExecuted);
            }
        }
    }

    async fn answer(&self, node: &NodeName, request: Request) -> Answer {
        match request {
            Request::Propose(command) => self.execute(command).await,
            Request::Dismiss => self.dismiss(node),
            Request::Abdicate(to) => match Seats::of(self) {
                Some(seats) => seats.abdicate(to).await,
                None => Answer::Refused(Refusal::Invalid),
            },
            Request::Renew(session) => {
                let answer = self.confirm(Some(session)).await;
                if self.since.elapsed() < FIRST_RENEWALS {
                    self.renewed.notify_one();
                }
                answer
            }
            Request::Index | Request::Follow(_) => self.confirm(None).await,
        }
    }

    /// Answers whether a leaving node may go: the voters do not need it, and no change will.
    fn dismiss(&self, node: &NodeName) -> Answer {
        let may_go = self.dismissed.lock().contains(node) || self.links.status(node).is_none();
        if may_go { Answer::Done(0) } else { Answer::NotExecuted }
    }

    async fn execute(&self, command: Vec<u8>) -> Answer {
        match self.log.propose(command).await {
            Ok((index, refusal)) => match decode(&refusal) {
                Ok(None) => Answer::Done(index),
                Ok(Some(why)) => Answer::Refused(why),
                Err(_) => Answer::Unknown,
            },
            Err(Undecided::TooLong { .. }) => Answer::Refused(Refusal::Invalid),
            Err(Undecided::NotLeader(_) | Undecided::Stopped) => Answer::NotExecuted,
            Err(Undecided::Unknown) => Answer::Unknown,
        }
    }

    /// Returns the newest index, after the leadership has been confirmed. Renews a session at it.
    async fn confirm(&self, session: Option<SessionId>) -> Answer {
        if !self.log.confirm(session).await {
            return Answer::NotExecuted;
        }
        self.log.read(|Replicated { grants, .. }| {
            self.leases.lock().proved(self.since.elapsed(), grants);
            let Some(session) = session else { return Answer::Done(grants.index()) };
            match self.leases.lock().renew(self.since.elapsed(), grants, session) {
                Verdict::Confirmed => Answer::Done(grants.index()),
                Verdict::Lapsed => Answer::Refused(Refusal::Outdated),
                Verdict::Deposed => Answer::NotExecuted,
            }
        })
    }

    /// Sends a node all updates of the table after an index, for as long as the path is linked.
    fn feed(&self, to: Path, mut after: u64) -> AbortOnDropHandle<()> {
        let (links, log, group) = (self.links.clone(), self.log.clone(), self.leader_epoch.group);
        AbortOnDropHandle::new(task::spawn(Box::pin(async move {
            let mut applied = log.read(|table| table.applied.subscribe());
            loop {
                let updates;
                (updates, after) = log.read(|table| table.updates(after));
                if updates.is_empty() && applied.changed().await.is_err() {
                    return;
                }
                for update in updates {
                    while let Err(why) =
                        links.send(&to, Packet::Update { group, update: update.clone() })
                    {
                        if why != PacketError::Full {
                            return;
                        }
                        sleep(TICK).await;
                    }
                    if to.via.is_some() {
                        sleep(RELAY_PAUSE).await;
                    }
                }
            }
        })))
    }

    fn hears_node_without_session(&self, table: &Grants) -> bool {
        let mut present = self.links.present();
        for session in table.sessions().values() {
            present.remove(&session.enrolment.node.name);
        }
        present.values().any(|status| !status.leaves())
    }

    /// Expires sessions and carries out the plan.
    async fn place(&self, shared: &Shared) {
        let probe = shared.probe.as_deref().filter(|_| cfg!(feature = "mutants"));
        let mut conditions = Conditions::new(self.links, shared.lease);
        let mut replan = self.log.read(|table| table.replan.subscribe());
        let mut suspicions = self.links.suspects.subscribe();
        let (mut plan, mut planned_for, mut due) = (Plan::default(), None, Duration::ZERO);
        let mut stalls = Stalls::default();
        loop {
            let now = self.since.elapsed();
            let commands = self.log.read(|Replicated { grants, .. }| {
                let mut leases = self.leases.lock();
                let mut commands = leases.expire(now, grants);
                let mut responsive = leases.responsive(now, grants);
                responsive.retain(|id| {
                    let node = &grants.sessions()[id].enrolment.node.name;
                    self.links.reaches(node.as_str()) || self.clients.lock().is_relayed(node)
                });
                let suspects = self.take_suspects(grants, &mut responsive);
                let verdicts = conditions.judge(now, grants, &responsive);
                let stalled = self.links.stalled();
                responsive.retain(|id| !stalled.contains_key(id));
                let (lending, late) = (self.links.lending(), self.links.late());
                let facts = (responsive, suspects, stalled, lending, late, verdicts);
                if now >= due || planned_for.as_ref() != Some(&facts) {
                    let (responsive, suspects, stalled, lending, late, verdicts) = &facts;
                    let sessions = grants.sessions().iter();
                    let late = sessions.filter(|(_, it)| late.contains(&it.enrolment.node.name));
                    plan.set_late(late.map(|(id, _)| *id).collect());
                    commands.extend(revoke(grants, suspects, responsive));
                    commands.extend(revoke_stalled(&mut stalls, now, grants, stalled, responsive));
                    commands.extend(verdicts.revocations(grants, responsive));
                    set_verdicts(&mut plan, verdicts);
                    let is_early =
                        |it: &_| matches!(it, Command::Move { epoch, .. } if lending.contains(epoch));
                    plan.expect_sessions(self.hears_node_without_session(grants));
                    let planned = plan.step(now, grants, responsive);
                    commands.extend(planned.into_iter().filter(|it| !is_early(it)));
                    (planned_for, due) =
                        (Some(facts), plan.wakes_at().unwrap_or(now + PLAN_INTERVAL));
                }
                probe.inspect(|probe| probe.planned(grants, &mut commands));
                commands
            });
            // The next round repeats a command that has failed.
            let proposals: Vec<_> =
                commands.iter().map(|it| self.log.propose(encode_command(it))).collect();
            join_all(proposals).await;
            tokio::select! {
                biased;
                Ok(()) = replan.changed() => due = Duration::ZERO,
                Ok(()) = suspicions.changed() => {}
                () = self.renewed.notified() => {}
                () = self.tick() => {}
            }
        }
    }
}
