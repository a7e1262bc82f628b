use std::time::Duration;

use proptest::prelude::*;

use super::*;
use crate::{Answer, ChatMessage, Recalled};

fn desk() -> Agent {
    Agent::new("desk").delegates_to("expert")
}

/// Returns the decision at the time 0, while these calls are running.
fn decide(session: &Session, agent: &Agent, running: impl IntoIterator<Item = usize>) -> Next {
    next((session, agent), &running.into_iter().map(Step::Call).collect(), 0)
}

fn calling(tools: &[&str]) -> Session {
    Session::begun().after([Change::calls(tools)])
}

fn finished_turn(text: &str) -> [Change; 4] {
    let answer = Change::Answered(Answer::text("Done.").into());
    [Change::prompt(text), Change::Began, answer, Change::Ended(End::Answered)]
}

#[test]
fn a_turn_begins_when_a_prompt_waits_and_the_agent_is_not_suspended() {
    let session = Session::new("desk");
    assert!(matches!(decide(&session, &desk(), []), Next::Wait));
    let session = session.after([Change::prompt("a")]);
    assert!(matches!(decide(&session, &desk(), []), Next::Change(Change::Began)));
    assert!(matches!(decide(&session.after([Change::Suspended(true)]), &desk(), []), Next::Wait));
}

#[test]
fn a_suspended_turn_starts_no_step() {
    let session = calling(&["a"]).after([Change::Suspended(true)]);
    assert!(matches!(decide(&session, &desk(), []), Next::Wait));
}

#[test]
fn between_turns_all_but_the_kept_ones_are_trimmed() {
    let session = Session::new("desk").after(["a", "b", "c"].into_iter().flat_map(finished_turn));
    let keeping = |turns| decide(&session, &desk().keep(turns), []);
    assert!(matches!(keeping(0), Next::Change(Change::Trimmed(6))));
    assert!(matches!(keeping(2), Next::Change(Change::Trimmed(2))));
    assert!(matches!(keeping(3), Next::Wait));
    assert!(matches!(keeping(4), Next::Wait));
}

#[test]
fn the_memory_is_searched_once_before_the_model_is_called() {
    let (session, agent) = (Session::begun(), desk().recalls("handbook"));
    assert!(matches!(decide(&session, &desk(), []), Next::Model));
    assert!(matches!(decide(&session, &agent, []), Next::Recall));
    let session = session.after([Change::Recalled(Recalled::default())]);
    assert!(matches!(decide(&session, &agent, []), Next::Model));
    assert!(matches!(next((&session, &agent), &[Step::Model].into(), 0), Next::Wait));
}

#[test]
fn a_steering_text_is_read_only_when_all_calls_have_results() {
    let session = calling(&["a"]).after([Change::started(0), Change::Steered("Stop.".into())]);
    assert!(matches!(decide(&session, &desk(), [0]), Next::Wait));
    let session = session.after([Change::returned(0, "done")]);
    assert!(matches!(decide(&session, &desk(), []), Next::Change(Change::SteeringRead)));
}

#[test]
fn at_most_16_calls_run_at_once() {
    let session = calling(&["a"; 17]);
    assert!(matches!(decide(&session, &desk(), 0..15), Next::Call(15)));
    assert!(matches!(decide(&session, &desk(), 0..16), Next::Wait));
}

#[test]
fn a_delegation_runs_alone() {
    let session = calling(&["a", "ask_expert", "b"]);
    assert!(matches!(decide(&session, &desk(), [0]), Next::Wait));
    let session = session.after([Change::returned(0, "done")]);
    assert!(matches!(decide(&session, &desk(), []), Next::Call(1)));
    assert!(matches!(decide(&session, &desk(), [1]), Next::Wait));
    // For a kind without this delegate, the name is that of an ordinary tool.
    assert!(matches!(decide(&session, &Agent::new("desk"), [1]), Next::Call(2)));
}

#[test]
fn a_held_call_lets_other_calls_pass_and_the_model_waits_for_it() {
    let session = calling(&["a", "b"]).after([Change::held(0, false)]);
    assert!(matches!(decide(&session, &desk(), []), Next::Call(1)));
    let session = session.after([Change::returned(1, "done")]);
    assert!(matches!(decide(&session, &desk(), []), Next::Wait));
    assert!(matches!(decide(&session.after([Change::Granted(0)]), &desk(), []), Next::Call(0)));
}

#[test]
fn a_question_expires_at_its_time_even_while_the_agent_is_suspended() {
    let session = calling(&["a"]).after([Change::held(0, false), Change::Suspended(true)]);
    let at = |now_ms| next((&session, &desk()), &BTreeSet::new(), now_ms);
    assert!(matches!(at(999), Next::Wait));
    assert!(matches!(at(1000), Next::Expire(0)));
}

#[test]
fn without_calls_in_the_budget_an_interrupted_call_continues_and_a_new_one_ends_the_turn() {
    let agent = desk().budget(Budget { calls: 1, ..Budget::default() });
    let session = calling(&["new", "interrupted"]).after([Change::started(1)]);
    assert!(matches!(decide(&session, &agent, []), Next::Call(1)));
    assert!(matches!(decide(&session, &agent, [1]), Next::Wait));
    let session = session.after([Change::returned(1, "done")]);
    assert!(matches!(decide(&session, &agent, []), Next::End(End::OutOfBudget(Limit::Calls))));
}

#[test]
fn a_turn_whose_time_is_used_up_ends_after_its_running_steps() {
    let agent = desk().budget(Budget { time: Duration::from_secs(1), ..Budget::default() });
    let session = calling(&["a", "b"]).after([Change::ElapsedMs(999)]);
    assert!(matches!(decide(&session, &agent, [0]), Next::Call(1)));
    let session = session.after([Change::ElapsedMs(1)]);
    assert!(matches!(decide(&session, &agent, [0]), Next::Wait));
    assert!(matches!(decide(&session, &agent, []), Next::End(End::OutOfBudget(Limit::Time))));
}

#[test]
fn an_agent_that_has_spent_its_day_waits_until_midnight() {
    let agent = desk().daily(Budget { tokens: 10, ..Budget::UNLIMITED });
    let at = |session: &Session, now_ms| next((session, &agent), &BTreeSet::new(), now_ms);
    for session in [Session::begun(), calling(&["a"])] {
        let session = session.after([Change::Charged(Cost(10, 0))]);
        assert!(matches!(at(&session, DAY_MS - 1), Next::Tomorrow));
        assert!(matches!(at(&session, DAY_MS), Next::Change(Change::DayBegan(1))));
        let session = session.after([Change::DayBegan(1)]);
        assert!(matches!(at(&session, DAY_MS), Next::Model | Next::Call(0)));
    }
}

#[test]
fn a_stuck_model_is_warned_and_gets_one_more_answer() {
    let round = || [Change::calls(&["a"]), Change::returned(0, "pending")];
    let session = Session::begun().after(round()).after(round()).after(round());
    assert!(matches!(decide(&session, &desk(), []), Next::Change(Change::Warned)));
    let session = session.after([Change::Warned]);
    assert!(matches!(decide(&session, &desk(), []), Next::Model));
    assert!(matches!(decide(&session.after(round()), &desk(), []), Next::End(End::Looping)));
}

#[test]
fn a_turn_that_is_ending_waits_for_its_delegate_but_not_for_an_ordinary_call() {
    let ending =
        |tool| calling(&[tool]).after([Change::started(0), Change::Ending(End::Cancelled)]);
    assert!(matches!(decide(&ending("a"), &desk(), [0]), Next::End(End::Cancelled)));
    assert!(matches!(decide(&ending("ask_expert"), &desk(), []), Next::Recover(0)));
}

#[test]
fn a_turn_that_asks_a_person_ends_only_when_each_started_call_is_settled() {
    let agent = desk().on_unknown(OnUnknown::AskPerson);
    let ending = [Change::started(0), Change::started(1), Change::Ending(End::Cancelled)];
    let session = calling(&["a", "b", "never started"]).after(ending);
    assert!(matches!(decide(&session, &agent, []), Next::Recover(0)));
    assert!(matches!(decide(&session, &agent, [0]), Next::Wait));
    let session = session.after([Change::held(0, true)]);
    assert!(matches!(decide(&session, &agent, []), Next::Recover(1)));
    let session = session.after([Change::returned(1, "done")]);
    assert!(matches!(decide(&session, &agent, []), Next::Wait));
    let session = session.after([Change::returned(0, "confirmed")]);
    assert!(matches!(decide(&session, &agent, []), Next::End(End::Cancelled)));
}

/// Returns the limit of the answer and the estimated tokens, for a request of 100 tokens.
fn afforded(tokens: u64, money_micros: u64) -> Result<(u64, u64), Limit> {
    let about = About { input_price: 1.0, output_price: 2.0, ..About::default() };
    let messages = vec![ChatMessage::User("x".repeat(384))];
    let mut request = ModelRequest { messages, output_tokens_max: 4096, ..ModelRequest::default() };
    let cost = afford(&mut request, &about, Budget { tokens, money_micros, ..Budget::UNLIMITED })?;
    Ok((request.output_tokens_max, cost.0))
}

#[test]
fn an_answer_is_limited_to_the_tokens_and_the_money_that_its_request_leaves() {
    assert_eq!(afforded(u64::MAX, u64::MAX), Ok((4096, 100 + OUTPUT_ESTIMATE)));
    assert_eq!(afforded(101, u64::MAX), Ok((1, 101)));
    assert_eq!(afforded(100, u64::MAX), Err(Limit::Tokens));
    assert_eq!(afforded(u64::MAX, 102), Ok((1, 101)));
    assert_eq!(afforded(u64::MAX, 101), Err(Limit::Money));
}

proptest! {
    #[test]
    fn whatever_the_model_calls_and_wherever_crashes_fall_a_turn_ends_within_its_bounds(
        answers in prop::collection::vec(1..24_usize, 0..4),
        calls in 0..60_u64,
        crashes in prop::collection::btree_set(0..150_u32, 0..6),
    ) {
        let agent = desk().budget(Budget { calls, ..Budget::default() });
        let wanted = answers.iter().sum::<usize>() as u64;
        let (mut session, mut running) = (Session::begun(), BTreeSet::new());
        let mut answers = answers.into_iter();
        for step in 0..1000 {
            if crashes.contains(&step) {
                (session, running) = (session.restored(), BTreeSet::new());
            }
            let change = match decide(&session, &agent, running.clone()) {
                Next::Call(at) => {
                    prop_assert!(session.calls()[at].result.is_none() && running.insert(at));
                    prop_assert!(running.len() <= 16);
                    Change::started(at)
                }
                Next::Wait => {
                    let at = running.pop_last().expect("a turn waits only for a running step");
                    Change::returned(at, &step.to_string())
                }
                Next::Model => {
                    prop_assert!(session.calls().iter().all(|it| it.result.is_some()));
                    let calls = answers.next().map(|count| Change::calls(&vec!["a"; count]));
                    calls.unwrap_or(Change::Ended(End::Answered))
                }
                Next::End(end) => Change::Ended(end),
                _ => unreachable!("this turn has only calls and answers"),
            };
            session = session.after([change]);
            if !session.has_work() {
                break;
            }
        }
        let (_, outcome) = session.outcomes.pop_back().expect("the turn has ended");
        let end = if wanted > calls { End::OutOfBudget(Limit::Calls) } else { End::Answered };
        prop_assert_eq!((outcome.end, outcome.spent.calls), (end, wanted.min(calls)));
        prop_assert!(running.is_empty());
    }
}
