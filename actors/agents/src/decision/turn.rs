//! The pure decision on an agent's next step. The same code runs before and after a crash.

use std::collections::BTreeSet;

use crate::policy::budget::Cost;
use crate::session::{Call, Change, Session};
use crate::{About, Action, Agent, Budget, End, Limit, ModelRequest, OnUnknown, Usage};

const PARALLEL_MAX: usize = 16;
pub(crate) const DAY_MS: u64 = 24 * 3600 * 1000;

/// The output that is assumed for a call whose answer never arrives.
const OUTPUT_ESTIMATE: u64 = 256;

/// A step that is in progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    Recall,
    Model,
    /// The wait before a failed model call is repeated.
    Pause,
    Call(usize),
}

pub(crate) enum Next {
    Wait,
    /// A wait for the next day's budget.
    Tomorrow,
    Change(Change),
    Recall,
    Model,
    Call(usize),
    Expire(usize),
    /// A search for the outcome of a call that is not repeated.
    Recover(usize),
    End(End),
}

/// Returns what to do now, while the steps in `running` are in progress.
pub(crate) fn next(
    (session, agent): (&Session, &Agent),
    running: &BTreeSet<Step>,
    now_ms: u64,
) -> Next {
    if let Some((at, _)) = session.questions().find(|(_, it)| it.expires_ms <= now_ms) {
        return Next::Expire(at);
    }
    let Some(turn) = &session.turn else {
        return match agent.keep.map(|turns| surplus(session, turns)) {
            Some(count @ 1..) => Next::Change(Change::Trimmed(count)),
            _ if session.is_suspended || session.inbox.is_empty() => Next::Wait,
            _ => Next::Change(Change::Began),
        };
    };
    if let Some(end) = &turn.ending {
        return match unsettled(session, agent).min_by_key(|(_, it)| it.question.is_some()) {
            // One at a time, because an agent has one tether.
            Some((at, call)) if call.question.is_none() && running.is_empty() => Next::Recover(at),
            Some(_) => Next::Wait,
            None => Next::End(end.clone()),
        };
    }
    if session.is_suspended {
        return Next::Wait;
    }
    if agent.daily.is_some() && now_ms / DAY_MS > session.day {
        return Next::Change(Change::DayBegan(now_ms / DAY_MS));
    }
    let today = session.remaining_today(agent.daily);
    let (remaining, calls) = (session.remaining(agent.budget), session.calls());
    let when_quiet = |next| if running.is_empty() { next } else { Next::Wait };
    if remaining.time.is_zero() {
        return when_quiet(Next::End(End::OutOfBudget(Limit::Time)));
    }
    let due = calls.iter().enumerate().filter(|(at, it)| {
        it.result.is_none() && it.question.is_none() && !running.contains(&Step::Call(*at))
    });
    // Interrupted calls come first.
    if let Some((at, call)) = due.min_by_key(|(_, it)| it.started.is_none()) {
        // A call that waits for its tool or for a place keeps its part of the budget.
        let is_waiting =
            |at: &usize| calls[*at].started.is_none() && running.contains(&Step::Call(*at));
        let waiting = (0..calls.len()).filter(is_waiting).count() as u64;
        return if call.started.is_none() && remaining.calls == 0 {
            when_quiet(Next::End(End::OutOfBudget(Limit::Calls)))
        } else if call.started.is_none() && (today.is_empty() || today.calls == 0) {
            Next::Tomorrow
        } else if call.started.is_none() && remaining.calls.min(today.calls) <= waiting {
            Next::Wait
        } else if delegate_of(agent, &call.request.name).is_some()
            || is_delegating(session, agent, running)
        {
            // A delegate may use the whole rest of the budget, so it runs alone.
            when_quiet(Next::Call(at))
        } else if running.len() < PARALLEL_MAX {
            Next::Call(at)
        } else {
            Next::Wait
        };
    }
    when_quiet(match turn.warned_at {
        _ if calls.iter().any(|it| it.result.is_none()) => Next::Wait,
        Some(serial) if serial < session.serial => Next::End(End::Looping),
        None if turn.is_stuck() => Next::Change(Change::Warned),
        _ if today.is_empty() => Next::Tomorrow,
        _ if !turn.steering.is_empty() => Next::Change(Change::SteeringRead),
        _ if turn.recalled.is_none() && agent.reached(Action::Recall).next().is_some() => {
            Next::Recall
        }
        _ => Next::Model,
    })
}

/// Returns the calls whose outcomes must be known before the turn ends.
pub(crate) fn unsettled<'a>(
    session: &'a Session,
    agent: &'a Agent,
) -> impl Iterator<Item = (usize, &'a Call)> {
    session.open_calls().filter(|(_, it)| {
        agent.on_unknown == OnUnknown::AskPerson || delegate_of(agent, &it.request.name).is_some()
    })
}

/// Returns the kind to which a tool delegates.
pub(crate) fn delegate_of<'a>(agent: &'a Agent, tool: &str) -> Option<&'a str> {
    agent.reached(Action::Delegate).find(|kind| tool.strip_prefix("ask_") == Some(kind))
}

pub(crate) fn is_delegating(session: &Session, agent: &Agent, running: &BTreeSet<Step>) -> bool {
    let Some(Step::Call(at)) = running.first() else { return false };
    delegate_of(agent, &session.calls()[*at].request.name).is_some()
}

/// Returns the number of items before the last `turns` user messages.
fn surplus(session: &Session, turns: usize) -> usize {
    let Some(back) = turns.checked_sub(1) else { return session.items.len() };
    (0..session.items.len()).filter(|at| session.items[*at].is_user()).nth_back(back).unwrap_or(0)
}

/// Limits the answer to what the budget covers, and returns the estimated cost of the call.
pub(crate) fn afford(
    request: &mut ModelRequest,
    about: &About,
    remaining: Budget,
) -> Result<Cost, Limit> {
    let input = about.tokens(request.bytes());
    let by_tokens = remaining.tokens.saturating_sub(input);
    let money = remaining.money_micros.saturating_sub(about.cost(Usage { input, output: 0 }).1);
    // At a price of zero, the cast gives the maximum, or zero if no money is left.
    let by_money = (money as f64 / about.output_price) as u64;
    request.output_tokens_max = request.output_tokens_max.min(by_tokens).min(by_money);
    match (by_tokens, by_money) {
        (0, _) => Err(Limit::Tokens),
        (_, 0) => Err(Limit::Money),
        _ => {
            Ok(about.cost(Usage { input, output: request.output_tokens_max.min(OUTPUT_ESTIMATE) }))
        }
    }
}

#[cfg(test)]
mod tests;
