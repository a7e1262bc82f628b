//! The state of an agent, as a pure fold over the records of its journal. The folder also has what callers put into
//! a session and get from it: prompts, outcomes and transcripts.
//!
//! A session is a stored format. The first record is a format's line and a whole [`Session`]. Each later
//! one is a list of [`Change`]s, which a crash keeps or loses together.

mod change;
mod history;
mod item;
pub(crate) mod outcome;
mod outcomes;
pub(crate) mod prompt;
pub(crate) mod transcript;
mod unanswered;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_services::RequestId;

pub(crate) use self::change::{Change, StoredAnswer};
pub(crate) use self::item::{Call, Grant, Item, Started};
pub(crate) use self::unanswered::Omission;
use self::unanswered::Unanswered;
use crate::policy::budget::Cost;
use crate::text::clip;
use crate::trail::Entry;
use crate::trail::digest;
use crate::{
    ApprovalRequest, Budget, CachedTokens, End, Labels, Outcome, Prompt, Recalled, Spent, ToolCall,
    ToolError, Usage, migrate,
};

const FORMAT: &str = "umbel-session 3\n";
const WARNINGS_MAX: usize = 32;

/// Number of failed steps, or of equal ones, at which the model is warned.
const STREAK_MAX: u32 = 3;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Session {
    pub(crate) kind: String,
    pub(crate) id: String,
    /// The key of the digests in the trail.
    pub(crate) secret: String,
    pub(crate) labels: Labels,
    pub(crate) summary: String,
    pub(crate) items: Vec<Item>,
    pub(crate) inbox: VecDeque<Prompt>,
    pub(crate) turn: Option<OpenTurn>,
    pub(crate) outcomes: VecDeque<(String, Outcome)>,
    /// The digests of the ids whose outcomes were dropped. Their prompts must not run again.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    retired: VecDeque<u64>,
    /// The ids of the latest turns that were slow or interrupted. Their outcomes are kept besides the others.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    delayed: VecDeque<String>,
    pub(crate) is_suspended: bool,
    /// Number of tool calls that the model has ever requested.
    pub(crate) serial: u64,
    /// The day that `spent_today` is for, since 1970.
    #[serde(default)]
    pub(crate) day: u64,
    #[serde(default)]
    spent_today: Spent,
    /// The time since 1970 at which the last work ended, if the kind expires. Each other change clears it.
    pub(crate) dated_ms: Option<u64>,
    /// The summarised items that are kept for the transcript.
    #[serde(default, skip_serializing_if = "VecDeque::is_empty")]
    pub(crate) archive: VecDeque<Item>,
    /// True if the conversation began before the first item that is kept.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_cut: bool,
    #[serde(default, skip_serializing_if = "Unanswered::is_empty")]
    unanswered: Unanswered,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OpenTurn {
    pub(crate) prompt: Prompt,
    /// The index of the prompt's item, until it is summarised.
    pub(crate) position: Option<usize>,
    /// The query that the model has written. Empty if it has failed to.
    pub(crate) query: Option<String>,
    #[serde(default)]
    pub(crate) notes: BTreeMap<String, String>,
    pub(crate) recalled: Option<Recalled>,
    pub(crate) steering: Vec<String>,
    /// The estimate for the model call that has not returned.
    pub(crate) reserved: Cost,
    /// The sum over the answers. Its input is zero until the first one.
    #[serde(default)]
    pub(crate) usage: Usage,
    #[serde(default, skip_serializing_if = "CachedTokens::is_zero")]
    cached: CachedTokens,
    /// The session's serial number at the warning.
    pub(crate) warned_at: Option<u64>,
    /// The end that waits until the open calls are settled.
    pub(crate) ending: Option<End>,
    spent: Spent,
    warnings: Vec<String>,
    /// The tools that the turn or a delegate has given up.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    unavailable: BTreeSet<String>,
    mistakes: u32,
    repeats: u32,
    last_call: String,
}

impl Session {
    pub(crate) fn new(kind: &str) -> Self {
        let (id, secret) = (digest::random::<8>(), digest::random::<32>());
        Self { kind: kind.into(), id, secret, ..Self::default() }
    }

    /// Returns whether changes may be appended to the journal that begins with this record.
    pub(crate) fn is_current(first: &str) -> bool {
        first.starts_with(FORMAT)
    }

    /// Reads a journal that is not empty.
    pub(crate) fn replay(first: &str, others: &[String]) -> Result<Self, String> {
        let unknown = "the session has an unknown format; upgrade Umbel";
        let damaged =
            |at| format!("record {at} of the session is invalid; restore it, or forget the agent");
        let session: serde_json::Result<Self> = match first.strip_prefix(FORMAT) {
            Some(json) => serde_json::from_str(json),
            None => serde_json::from_value(migrate::snapshot(first).ok_or(unknown)?),
        };
        let mut session = session.map_err(|_| damaged(1))?;
        for (at, record) in (2..).zip(others) {
            let changes: serde_json::Result<Vec<Change>> = if Self::is_current(first) {
                serde_json::from_str(record)
            } else {
                migrate::changes(record).and_then(serde_json::from_value)
            };
            changes
                .ok()
                .and_then(|all| all.into_iter().try_for_each(|it| session.apply(it)))
                .ok_or_else(|| damaged(at))?;
        }
        Ok(session)
    }

    pub(crate) fn snapshot(&self) -> String {
        FORMAT.to_owned() + &serde_json::to_string(self).expect("a session is JSON")
    }

    /// Applies a change. Returns `None` if it does not fit the state.
    pub(crate) fn apply(&mut self, change: Change) -> Option<()> {
        self.dated_ms = None;
        let turn = self.turn.as_mut();
        match change {
            Change::Received(prompt) => self.inbox.push_back(*prompt),
            Change::Withdrawn(id) => {
                let prompt = self.inbox.remove(self.inbox.iter().position(|it| it.id == id)?)?;
                self.conclude(OpenTurn { prompt, ..OpenTurn::default() }, End::Cancelled);
            }
            Change::Suspended(is) => self.is_suspended = is,
            Change::Trimmed(count) => {
                self.archive.clear();
                self.cut(count, String::new());
            }
            Change::Dated(ms) => self.dated_ms = Some(ms),
            Change::DayBegan(day) => (self.day, self.spent_today) = (day, Spent::default()),
            Change::Began => {
                let mut prompt = self.inbox.pop_front()?;
                self.import(std::mem::take(&mut prompt.history));
                let position = Some(self.items.len());
                self.labels.extend(prompt.labels.iter().cloned());
                self.items.push(Item::user(prompt.text.clone(), prompt.attachments.clone()));
                self.turn = Some(OpenTurn { prompt, position, ..OpenTurn::default() });
            }
            Change::Recalled(recalled) => {
                self.labels.extend(recalled.notes.iter().flat_map(|it| it.labels.clone()));
                turn?.recalled = Some(recalled);
            }
            Change::Noted(name, text) if text.is_empty() => _ = turn?.notes.remove(&name),
            Change::Noted(name, text) => _ = turn?.notes.insert(name, text),
            Change::Rewritten(query) => turn?.query = Some(query),
            Change::Steered(text) => turn?.steering.push(text),
            Change::SteeringRead => self.items.extend(turn?.steering.drain(..).map(Item::User)),
            Change::ElapsedMs(ms) => {
                self.spend(Spent { time: Duration::from_millis(ms), ..Spent::default() })?
            }
            Change::Reserved(cost) => self.reserve(cost)?,
            Change::Charged(cost) => {
                turn?.reserved = Cost::default();
                self.spend(cost.into())?;
            }
            Change::Archived(count) => self.archive(count),
            Change::Summarised(count, summary) => {
                turn.map(|it| it.position = it.position.and_then(|at| at.checked_sub(count)))?;
                self.cut(count, summary);
            }
            Change::Answered(answer) => {
                self.unanswered.refused.clone_from(&answer.refused);
                self.answered(answer);
            }
            Change::Held(at, question) => self.calls_mut().get_mut(at)?.question = Some(question),
            Change::Granted(at) => {
                let call = self.calls_mut().get_mut(at)?;
                call.grant =
                    call.question.take().map(|it| Grant { policy: it.policy, roles: it.roles });
            }
            Change::Refused(at) => {
                let call = self.calls_mut().get_mut(at)?;
                (call.question, call.started.as_mut()?.idempotent) = (None, false);
            }
            Change::ToolStarted(at, started) => {
                let call = self.calls_mut().get_mut(at)?;
                call.attempts += 1;
                let is_first = call.started.replace(started).is_none();
                self.spend(Spent { calls: is_first.into(), ..Spent::default() })?;
            }
            Change::Voided(at) => self.void(at)?,
            Change::ToolFinished(at, result) => self.finished(at, result)?,
            Change::InDoubt(at) => self.calls_mut().get_mut(at)?.is_in_doubt = true,
            Change::GaveUp(tool) => turn?.give_up(&tool),
            Change::Attached(at, attachments) => {
                self.calls_mut().get_mut(at)?.attachments = attachments;
            }
            Change::Labelled(labels) => self.labels.extend(labels),
            Change::Relabelled(labels) => self.labels = labels,
            Change::Delegated(spent, warnings) => {
                let turn = turn?;
                warnings.iter().for_each(|it| turn.warn(it));
                self.spend(spent)?;
            }
            Change::Warned => {
                turn?.warned_at = Some(self.serial);
                let last = self.calls_mut().last_mut()?.result.as_mut()?;
                last.push_str("\n[Your last calls failed or repeated each other. Change course, or the turn ends.]");
            }
            Change::Ending(end) => self.ending(end)?,
            Change::Ended(end) => self.ended(end)?,
            Change::Delayed(id) => self.mark_delayed(id),
        }
        Some(())
    }

    fn void(&mut self, at: usize) -> Option<()> {
        let call = self.calls_mut().get_mut(at)?;
        (call.started, call.attempts) = (None, 0);
        for spent in self.turn.iter_mut().map(|it| &mut it.spent).chain([&mut self.spent_today]) {
            spent.calls = spent.calls.saturating_sub(1);
        }
        Some(())
    }

    fn spend(&mut self, spent: Spent) -> Option<()> {
        self.spent_today += spent;
        self.turn.as_mut().map(|it| it.spent += spent)
    }

    /// Replaces the reservation. A former one belongs to a lost call, and counts as spent.
    fn reserve(&mut self, cost: Cost) -> Option<()> {
        let lost = std::mem::replace(&mut self.turn.as_mut()?.reserved, cost);
        self.spend(lost.into())
    }

    fn answered(&mut self, answer: StoredAnswer) {
        let StoredAnswer { text, calls: requests, reasoning, opaque, usage, cached, .. } = answer;
        if let Some((turn, more)) = self.turn.as_mut().zip(usage) {
            turn.usage += more;
            turn.cached += cached;
        }
        let mut calls: Vec<Call> = Vec::new();
        for mut request in requests {
            self.serial += 1;
            let is_taken = |id: &str| {
                self.items.iter().flat_map(Item::calls).chain(&calls).any(|it| it.request.id == id)
            };
            if request.id.is_empty() || request.id.len() > 256 || is_taken(&request.id) {
                // Some servers accept only nine letters and digits.
                let mut own = (self.serial..).map(|number| format!("u{number:08x}"));
                request.id = own.find(|id| !is_taken(id)).expect("the range has no end");
            }
            calls.push(Call { request, serial: self.serial, ..Call::default() });
        }
        self.items.push(Item::Exchange { text, calls, reasoning, opaque });
    }

    fn finished(&mut self, at: usize, result: Result<String, String>) -> Option<()> {
        let (is_mistake, call) = (result.is_err(), self.calls_mut().get_mut(at)?);
        let (Ok(text) | Err(text)) = result;
        let warning = is_mistake.then(|| format!("{}: {text}", call.request.name));
        (call.result, call.question, call.has_failed) = (Some(text), None, is_mistake);
        let (calls, turn) = (self.items.last()?.calls(), self.turn.as_mut()?);
        warning.iter().for_each(|it| turn.warn(it));
        // The model sees the results of a step together, so the step counts once.
        if calls.iter().any(|it| it.result.is_none()) {
            return Some(());
        }
        let print = calls.iter().map(
            |Call { request: ToolCall { name, arguments, .. }, result, .. }| {
                digest::plain(format!(
                    "{name}\0{arguments}\0{}",
                    result.as_deref().unwrap_or_default()
                ))
            },
        );
        let print: String = print.collect();
        turn.mistakes = if calls.iter().all(|it| it.has_failed) { turn.mistakes + 1 } else { 0 };
        turn.repeats = if print == turn.last_call { turn.repeats + 1 } else { 1 };
        turn.last_call = print;
        turn.warned_at = turn.warned_at.filter(|_| turn.is_stuck());
        Some(())
    }

    fn ending(&mut self, end: End) -> Option<()> {
        // No call starts any more, so no person needs to approve one.
        for call in self.calls_mut() {
            call.question.take_if(|it| !it.is_about_outcome);
        }
        self.turn.as_mut().map(|it| it.ending = Some(end))
    }

    fn ended(&mut self, end: End) -> Option<()> {
        while let Some(at) = self.calls().iter().position(|it| it.result.is_none()) {
            let has_started = self.calls()[at].started.is_some();
            let error = if has_started { ToolError::Unknown } else { ToolError::NotExecuted };
            self.calls_mut()[at].is_in_doubt = has_started;
            self.finished(at, Err(error(format!("the turn ended as {}", end.name())).to_string()))?;
        }
        self.items.iter_mut().for_each(Item::forget_reasoning);
        self.mark_unanswered(&end);
        self.reserve(Cost::default())?;
        self.turn.take().map(|turn| self.conclude(turn, end))
    }

    fn conclude(&mut self, turn: OpenTurn, end: End) {
        let text = match (self.items.last(), &end) {
            (Some(Item::Exchange { text, .. }), End::Answered | End::Truncated | End::Refused) => {
                text.clone()
            }
            _ => String::new(),
        };
        let (spent, Recalled { notes, mut warnings }) =
            (turn.spent(), turn.recalled.unwrap_or_default());
        warnings.extend(turn.warnings);
        name_unavailable(&mut warnings, &turn.unavailable);
        let mut seen = BTreeSet::new();
        let sources =
            notes.into_iter().map(|it| it.source).filter(|it| seen.insert(it.clone())).collect();
        let (usage, labels) = (turn.usage, self.labels.clone());
        let (cached, unavailable) = (turn.cached, turn.unavailable);
        let outcome =
            Outcome { text, end, spent, usage, sources, labels, warnings, cached, unavailable };
        self.keep(turn.prompt.id, outcome);
    }

    /// Returns the calls of the last answer, if nothing has followed it.
    pub(crate) fn calls(&self) -> &[Call] {
        self.items.last().map_or(&[], Item::calls)
    }

    fn calls_mut(&mut self) -> &mut [Call] {
        match self.items.last_mut() {
            Some(Item::Exchange { calls, .. }) => calls,
            _ => &mut [],
        }
    }

    pub(crate) fn questions(&self) -> impl Iterator<Item = (usize, &ApprovalRequest)> {
        self.calls()
            .iter()
            .enumerate()
            .filter_map(|(at, call)| Some((at, call.question.as_deref()?)))
    }

    /// Returns the prompts of the current turn and of the waiting ones.
    pub(crate) fn prompts(&mut self) -> impl Iterator<Item = &mut Prompt> {
        self.turn.iter_mut().map(|it| &mut it.prompt).chain(&mut self.inbox)
    }

    /// Returns the calls that have started, and have no result.
    pub(crate) fn open_calls(&self) -> impl Iterator<Item = (usize, &Call)> {
        self.calls()
            .iter()
            .enumerate()
            .filter(|(_, it)| it.started.is_some() && it.result.is_none())
    }

    pub(crate) fn has_work(&self) -> bool {
        self.turn.is_some() || !self.inbox.is_empty()
    }

    pub(crate) fn remaining(&self, budget: Budget) -> Budget {
        self.turn
            .as_ref()
            .map_or(budget, |it| budget.within(it.prompt.budget.unwrap_or(budget)).less(it.spent()))
    }

    pub(crate) fn remaining_today(&self, daily: Option<Budget>) -> Budget {
        daily.map_or(Budget::UNLIMITED, |it| it.less(self.spent_today))
    }

    /// Returns the approximate size of the conversation.
    pub(crate) fn bytes(&self) -> usize {
        self.items.iter().map(Item::stored_bytes).sum()
    }

    pub(crate) fn digest(&self, text: &str) -> String {
        digest::keyed(&self.secret, text)
    }

    pub(crate) fn request_id(&self, call: &Call) -> RequestId {
        let digest = self.digest(&format!("request {}", call.serial));
        RequestId(u128::from_str_radix(&digest, 16).expect("a keyed digest has 128 bits"))
    }

    pub(crate) fn entry(&self, action: &str, resource: &str, decision: &str) -> Entry {
        Entry {
            agent: self.id.clone(),
            kind: self.kind.clone(),
            ..Entry::new(action, resource, decision)
        }
    }
}

impl OpenTurn {
    pub(crate) fn spent(&self) -> Spent {
        let mut spent = self.spent;
        spent += self.reserved.into();
        spent
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.mistakes.max(self.repeats) >= STREAK_MAX
    }

    fn warn(&mut self, warning: &str) {
        self.warnings.push(clip(warning, 1024));
        self.warnings.truncate(WARNINGS_MAX);
    }

    fn give_up(&mut self, tool: &str) {
        if self.unavailable.len() < WARNINGS_MAX {
            self.unavailable.insert(clip(tool, 256));
        }
    }
}

/// Ends the warnings with one for each unavailable tool, and drops others to keep their limit.
///
/// These come last, because each follows from an earlier warning, which says more.
fn name_unavailable(warnings: &mut Vec<String>, tools: &BTreeSet<String>) {
    let named =
        tools.iter().map(|it| format!("the turn went on without the unavailable tool {it}"));
    let named: Vec<_> = named.collect();
    // The warnings of a delegate have them already.
    warnings.retain(|it| !named.contains(it));
    warnings.truncate(WARNINGS_MAX.saturating_sub(named.len()));
    warnings.extend(named);
}

#[cfg(test)]
mod tests;
