//! The mail that one build stores and the other one runs or purges, and its checks.
//!
//! Each recipient gets a message that runs at once, then one that the writer's build postpones, and then more that
//! must wait behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::sleep;

use super::fleet::{Fleet, STEP_WITHIN};
use super::recipients::{Action, Delivery, Note, Status};
use crate::Result;
use crate::event::{Host, Time, now};

/// The number of recipients that are kept, and of those that are purged. Each node holds some of both.
const KEYS: usize = 16;
/// The number of the postponed message, and the count of all that are stored before the first restart.
const POSTPONED: usize = 1;
const WRITTEN: usize = 5;
/// The postponement for the recipients that are purged. It outlasts the trial.
const DAY: Duration = Duration::from_secs(86_400);
/// The pause between two inspections.
const PAUSE: Duration = Duration::from_millis(500);
/// The time by which a postponement may be short, because the engine reads its clock before the turn does.
const EARLY_MAX: Duration = Duration::from_millis(500);

/// The mail of one rolling replacement.
pub(super) struct Mail {
    /// The build that has stored and postponed it.
    writer: &'static str,
    /// The messages to each recipient, in order.
    sent: BTreeMap<String, Vec<Note>>,
    /// The recipients that are purged halfway.
    to_purge: BTreeSet<String>,
    due: Time,
    last_trace: u64,
}

impl Mail {
    /// Stores mail through nodes that all have one build, and waits until they have postponed it by `delay`.
    pub(super) async fn write(fleet: &mut Fleet, delay: Duration) -> Result<Self> {
        let hosts = fleet.hosts();
        let writer = fleet.version(hosts[0]);
        let keys = |group| (0..KEYS).map(move |index| format!("{writer}-{group}-{index}"));
        let mut mail = Self {
            writer,
            sent: keys("kept").chain(keys("purged")).map(|key| (key, Vec::new())).collect(),
            to_purge: keys("purged").collect(),
            due: now() + delay,
            last_trace: 0,
        };
        for &host in hosts.iter().cycle().take(WRITTEN) {
            mail.send(fleet, host).await?;
        }
        mail.until(fleet, "the mail does not wait", |key, it| mail.waits(key, it)).await?;
        let count = mail.sent.len();
        println!("  the {writer} build has postponed {count} messages, and more wait behind each");
        Ok(mail)
    }

    /// Sends more mail through each node of a mixed cluster. Then purges recipients, each through a node of another
    /// build than its holder's.
    pub(super) async fn cross(&mut self, fleet: &mut Fleet) -> Result<()> {
        for host in fleet.hosts() {
            self.send(fleet, host).await?;
        }
        let before = self.inspect(fleet).await?;
        for (key, status) in &before {
            // On a slow machine, the time of the kept mail may have come.
            if !self.waits(key, status) && (self.to_purge.contains(key) || now() < self.due) {
                return Err(format!("the mail of {key} has stopped waiting: {status:?}").into());
            }
        }
        let callers: BTreeMap<_, _> =
            fleet.hosts().into_iter().map(|it| (fleet.version(it), it)).collect();
        for (build, host) in callers {
            let keys: Vec<_> =
                self.to_purge.iter().filter(|key| before[*key].holder != build).collect();
            fleet.act(host, keys.iter().map(|&key| (key.clone(), Action::Purge)).collect()).await?;
            let after = self.inspect(fleet).await?;
            let count = keys.iter().filter(|key| after[**key].holder != build).count();
            if count == 0 {
                return Err(format!("no purge of the {build} build has reached the other").into());
            }
            println!(
                "  the {build} build has purged {count} actors with waiting mail on the other"
            );
        }
        Ok(())
    }

    /// Waits until no mail is left, and checks what each recipient has run.
    pub(super) async fn check(&self, fleet: &mut Fleet) -> Result<()> {
        let mut count = 0;
        for (key, status) in self.until(fleet, "mail is left", |_, it| it.waiting == 0).await? {
            self.judge(&key, &status).map_err(|why| format!("{key} {why}: {status:?}"))?;
            count += status.deliveries.len();
        }
        println!(
            "  {count} messages to actors of the {} build have run once, in order and in their traces",
            self.writer
        );
        Ok(())
    }

    fn judge(&self, key: &str, status: &Status) -> Result<(), &'static str> {
        let ran = &status.deliveries;
        if self.to_purge.contains(key) {
            let is_gone = !status.has_state && ran.is_empty();
            return is_gone.then_some(()).ok_or("has a state after its purge");
        }
        let has_waited = |it: &Delivery| it.build != self.writer && it.at + EARLY_MAX >= self.due;
        if !ran.iter().map(|it| &it.note).eq(&self.sent[key]) {
            Err("has not run its mail once and in order")
        } else if ran.iter().any(|it| it.trace != it.note.trace) {
            Err("has run a message outside its trace")
        } else if ran.iter().any(|it| it.attempt != 1) {
            Err("has used an attempt")
        } else if !ran[POSTPONED..WRITTEN].iter().all(has_waited) {
            Err("has not kept its mail until its time, and for the other build")
        } else {
            Ok(())
        }
    }

    /// Returns whether the postponed message of a recipient and all later ones are stored.
    fn waits(&self, key: &str, status: &Status) -> bool {
        status.has_state
            && status.deliveries.len() == POSTPONED
            && status.postponed == 1
            && status.waiting == self.sent[key].len() - POSTPONED
    }

    /// Sends the next message to each recipient. A turn sends half of them, and two thirds have a trace.
    async fn send(&mut self, fleet: &mut Fleet, host: Host) -> Result<()> {
        let mut actions = Vec::new();
        for (index, (key, sent)) in self.sent.iter_mut().enumerate() {
            self.last_trace += 1;
            let id = self.last_trace;
            let due = if self.to_purge.contains(key) { self.due + DAY } else { self.due };
            let trace = (format!("00-{id:032x}-{id:016x}-01"), format!("key={key}"));
            let note = Note {
                number: sent.len(),
                trace: (!id.is_multiple_of(3)).then_some(trace),
                postponed: (sent.len() == POSTPONED).then(|| (self.writer.to_owned(), due)),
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
