//! The mail that one version stores and the other one runs or purges, and its checks.
//!
//! Each recipient gets a message that runs at once, then one that the writer's version postpones, and then more that
//! must wait behind it. Only the trial ends that wait, so the speed of the machine does not matter.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;

use super::fleet::{Fleet, STEP_WITHIN};
use super::recipients::{Action, Note, Postponement, Status};
use crate::Result;
use crate::event::{Host, now};
use crate::nodes::Version;

/// The number of recipients in each group. Each node holds some of them.
const KEYS: usize = 16;
/// The number of the postponed message, and the count of all that are stored before the first restart.
const POSTPONED: usize = 1;
const WRITTEN: usize = 5;
/// The pause between two inspections.
const PAUSE: Duration = Duration::from_millis(500);

/// The mail of one rolling replacement.
pub(super) struct Mail {
    /// The version that has stored and postponed it.
    writer: Version,
    /// The messages to each recipient, in order.
    sent: BTreeMap<String, Vec<Note>>,
    groups: BTreeMap<String, Group>,
    last_trace: u64,
}

/// The way in which the wait of a recipient ends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Group {
    /// The postponed message runs after the last restart.
    Released,
    /// The postponed message stays as its writer has stored it, and is cancelled after the last restart.
    Cancelled,
    /// The recipient is purged halfway, through a node of another version than its holder's.
    Purged,
    /// The recipient is purged while shards move.
    Moved,
}

impl Mail {
    /// Stores mail through nodes that all have one version, and waits until they have postponed it.
    pub(super) async fn write(fleet: &mut Fleet) -> Result<Self> {
        let hosts = fleet.hosts();
        let writer = fleet.version(hosts[0]);
        let mut groups = BTreeMap::new();
        for group in [Group::Released, Group::Cancelled, Group::Purged, Group::Moved] {
            groups.extend((0..KEYS).map(|index| (format!("{writer}-{group:?}-{index}"), group)));
        }
        let sent = groups.keys().map(|key| (key.clone(), Vec::new())).collect();
        let mut mail = Self { writer, sent, groups, last_trace: 0 };
        for &host in hosts.iter().cycle().take(WRITTEN) {
            mail.send(fleet, host).await?;
        }
        mail.until(fleet, "the mail does not wait", |key, it| mail.waits(key, it)).await?;
        let count = mail.sent.len();
        println!("  version {writer} has postponed {count} messages, and more wait behind each");
        Ok(mail)
    }

    /// Returns the mail to send between the purges during moves. Its lengths differ, so that the purges do not coincide.
    pub(super) fn for_moves(&self) -> Vec<(String, Vec<Note>)> {
        let lengths = (POSTPONED + 1..=WRITTEN).cycle();
        let keys = self.keys(Group::Moved).zip(lengths);
        keys.map(|(key, length)| (key.clone(), self.sent[key][..length].to_vec())).collect()
    }

    /// Sends more mail through each node of a mixed cluster. Then purges recipients, each through a node of another
    /// version than its holder's.
    pub(super) async fn cross(&mut self, fleet: &mut Fleet) -> Result<()> {
        for host in fleet.hosts() {
            self.send(fleet, host).await?;
        }
        let before = self.still_waiting(fleet, &[Group::Moved]).await?;
        let callers: BTreeMap<_, _> =
            fleet.hosts().into_iter().map(|it| (fleet.version(it), it)).collect();
        for (version, host) in callers {
            let keys: Vec<_> =
                self.keys(Group::Purged).filter(|key| before[*key].holder != version).collect();
            fleet.act(host, keys.iter().map(|&key| (key.clone(), Action::Purge)).collect()).await?;
            let after = self.inspect(fleet).await?;
            let count = keys.iter().filter(|key| after[**key].holder != version).count();
            if count == 0 {
                return Err(format!("no purge of version {version} has reached the other").into());
            }
            println!(
                "  version {version} has purged {count} actors with waiting mail on the other"
            );
        }
        Ok(())
    }

    /// Checks that the mail has waited through all restarts, and lets it run.
    pub(super) async fn release(&self, fleet: &mut Fleet) -> Result<()> {
        let all = self.still_waiting(fleet, &[Group::Moved, Group::Purged]).await?;
        let releases = self.keys(Group::Released).map(|key| (key.clone(), Action::Release));
        let cancels = self
            .keys(Group::Cancelled)
            .map(|key| (key.clone(), Action::Cancel(all[key].postponed[0])));
        fleet.act(fleet.hosts()[0], releases.chain(cancels).collect()).await.map(drop)
    }

    /// Waits until no mail is left, and checks what each recipient has run.
    pub(super) async fn check(&self, fleet: &mut Fleet) -> Result<()> {
        let mut count = 0;
        for (key, status) in self.until(fleet, "mail is left", |_, it| it.waiting == 0).await? {
            self.judge(&key, &status).map_err(|why| format!("{key} {why}: {status:?}"))?;
            count += status.deliveries.len();
        }
        println!(
            "  {count} messages to actors of version {} have run once, in order and in their traces",
            self.writer
        );
        Ok(())
    }

    fn judge(&self, key: &str, status: &Status) -> Result<(), &'static str> {
        let ran = &status.deliveries;
        let group = self.groups[key];
        if matches!(group, Group::Purged | Group::Moved) {
            return status.is_purged().then_some(()).ok_or("has a state after its purge");
        }
        let expected =
            self.sent[key].iter().filter(|it| group == Group::Released || it.number != POSTPONED);
        if !ran.iter().map(|it| &it.note).eq(expected) {
            Err("has not run its mail once and in order")
        } else if ran.iter().any(|it| it.trace != it.note.trace) {
            Err("has run a message outside its trace")
        } else if ran.iter().any(|it| it.attempt != 1) {
            Err("has used an attempt")
        } else if ran[POSTPONED..].iter().any(|it| it.version == self.writer) {
            Err("has not kept its mail for the other version")
        } else {
            Ok(())
        }
    }

    fn keys(&self, group: Group) -> impl Iterator<Item = &String> {
        self.groups.iter().filter(move |(_, it)| **it == group).map(|(key, _)| key)
    }

    /// Checks that some groups are purged, and that the mail of all others waits.
    async fn still_waiting(
        &self,
        fleet: &mut Fleet,
        purged: &[Group],
    ) -> Result<BTreeMap<String, Status>> {
        let holds = |key: &str, status: &Status| {
            if purged.contains(&self.groups[key]) {
                status.is_purged()
            } else {
                self.waits(key, status)
            }
        };
        self.until(fleet, "mail has stopped waiting, or has survived its purge", holds).await
    }

    /// Returns whether the postponed message of a recipient and all later ones are stored.
    fn waits(&self, key: &str, status: &Status) -> bool {
        status.has_state
            && status.deliveries.len() == POSTPONED
            && status.postponed.len() == 1
            && status.waiting == self.sent[key].len() - POSTPONED
    }

    /// Sends the next message to each recipient. A turn sends half of them, and two thirds have a trace.
    async fn send(&mut self, fleet: &mut Fleet, host: Host) -> Result<()> {
        let mut actions = Vec::new();
        for (index, (key, sent)) in self.sent.iter_mut().enumerate() {
            let postponement = match self.groups[key] {
                // These are purged by now.
                Group::Moved if sent.len() == WRITTEN => continue,
                Group::Released | Group::Moved => Postponement::UntilRelease,
                Group::Cancelled | Group::Purged => Postponement::ForADayBy(self.writer.to_owned()),
            };
            self.last_trace += 1;
            let id = self.last_trace;
            let trace = (format!("00-{id:032x}-{id:016x}-01"), format!("key={key}"));
            let note = Note {
                number: sent.len(),
                trace: (!id.is_multiple_of(3)).then_some(trace),
                postponed: (sent.len() == POSTPONED).then_some(postponement),
            };
            sent.push(note.clone());
            let action = if index % 2 == 0 { Action::Tell(note) } else { Action::Forward(note) };
            actions.push((key.clone(), action));
        }
        fleet.act(host, actions).await.map(drop)
    }

    async fn inspect(&self, fleet: &mut Fleet) -> Result<BTreeMap<String, Status>> {
        let actions = self.sent.keys().map(|key| (key.clone(), Action::Inspect));
        fleet.act(fleet.hosts()[0], actions.collect()).await
    }

    /// Waits until each recipient meets a condition.
    async fn until(
        &self,
        fleet: &mut Fleet,
        otherwise: &str,
        holds: impl Fn(&str, &Status) -> bool,
    ) -> Result<BTreeMap<String, Status>> {
        let deadline = now() + STEP_WITHIN;
        loop {
            let all = self.inspect(fleet).await?;
            match all.iter().find(|(key, status)| !holds(key, status)) {
                None => return Ok(all),
                Some(found) if now() > deadline => {
                    return Err(format!("{otherwise}: {found:?}").into());
                }
                Some(_) => sleep(PAUSE).await,
            }
        }
    }
}

#[cfg(test)]
mod tests;
