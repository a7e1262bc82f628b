use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::{Answer, Note};

// The tests of `turn` and `window` build their sessions with these methods, too.
impl Session {
    /// Returns a session whose first turn has just begun.
    pub(crate) fn begun() -> Self {
        Self::new("desk").after([Change::prompt("first"), Change::Began])
    }

    pub(crate) fn after(mut self, changes: impl IntoIterator<Item = Change>) -> Self {
        for change in changes {
            self.apply(change).expect("the change fits");
        }
        self
    }

    /// Returns the session as a crash leaves it.
    pub(crate) fn restored(&self) -> Self {
        Self::replay(&self.snapshot(), &[]).unwrap()
    }

    fn outcome(&self) -> &Outcome {
        &self.outcomes.back().unwrap().1
    }

    fn is_stuck(&self) -> bool {
        self.turn.as_ref().unwrap().is_stuck()
    }
}

impl Change {
    /// Receives a prompt whose id is its text.
    pub(crate) fn prompt(text: &str) -> Self {
        Self::Received(Box::new(Prompt::new(text).id(text)))
    }

    /// Answers with a call of each of these tools.
    pub(crate) fn calls(tools: &[&str]) -> Self {
        let calls = tools.iter().flat_map(|it| Answer::call(it, "{}").calls).collect();
        Self::Answered(Answer { calls, ..Answer::default() }.into())
    }

    pub(crate) fn started(at: usize) -> Self {
        Self::ToolStarted(at, Started::default())
    }

    pub(crate) fn returned(at: usize, text: &str) -> Self {
        Self::ToolFinished(at, Ok(text.into()))
    }

    /// Holds a call for a manager, until the time 1,000 ms.
    pub(crate) fn held(at: usize, is_about_outcome: bool) -> Self {
        let question = ApprovalRequest {
            id: "desk/ada/token".into(),
            tool: "refund".into(),
            arguments: json!({}),
            reason: String::new(),
            roles: ["manager".into()].into(),
            expires_ms: 1000,
            policy: "v1".into(),
            is_about_outcome,
        };
        Self::Held(at, Box::new(question))
    }
}

fn mistake(text: &str) -> [Change; 2] {
    [Change::calls(&["refund"]), Change::ToolFinished(0, Err(text.into()))]
}

fn success(text: &str) -> [Change; 2] {
    [Change::calls(&["refund"]), Change::returned(0, text)]
}

#[test]
fn turns_begin_in_the_order_of_their_prompts() {
    let session = Session::new("desk").after([Change::prompt("a"), Change::prompt("b")]);
    let mut session = session.after([Change::Began]);
    assert_eq!(session.turn.as_ref().unwrap().prompt.id, "a");
    assert_eq!(Vec::from_iter(session.prompts().map(|it| it.id.clone())), ["a", "b"]);
}

#[test]
fn only_a_turn_that_ends_with_an_answer_has_a_text() {
    let text_after = |end| {
        let changes = [Change::Answered(Answer::text("Done.").into()), Change::Ended(end)];
        Session::begun().after(changes).outcome().text.clone()
    };
    assert_eq!([End::Answered, End::Truncated, End::Refused].map(text_after), ["Done."; 3]);
    assert_eq!([End::Cancelled, End::Looping].map(text_after), [""; 2]);
}

#[test]
fn a_withdrawn_prompt_ends_as_cancelled_and_leaves_the_current_turn_open() {
    let session = Session::begun().after([Change::prompt("b"), Change::Withdrawn("b".into())]);
    assert_eq!((&*session.outcomes[0].0, &session.outcome().end), ("b", &End::Cancelled));
    assert!(session.turn.is_some() && session.inbox.is_empty());
}

#[test]
fn a_session_keeps_the_outcomes_of_its_last_32_turns_and_the_ids_of_1024_more() {
    let turn =
        |at: u32| [Change::prompt(&at.to_string()), Change::Began, Change::Ended(End::Answered)];
    let session = Session::new("desk").after((1..=32).flat_map(turn));
    assert_eq!((session.outcomes.len(), &*session.outcomes[0].0), (32, "1"));
    let session = session.after((33..=32 + 1025).flat_map(turn)).restored();
    assert_eq!((session.outcomes.len(), &*session.outcomes[0].0), (32, "1026"));
    assert_eq!(
        ["1", "2", "1025", "1026"].map(|it| session.has_retired(it)),
        [false, true, true, false]
    );
}

#[test]
fn a_stored_mark_of_a_delayed_turn_keeps_its_outcome() {
    let stored = "umbel-session 1\n".to_owned()
        + r#"{"kind":"desk","id":"1","secret":"2","labels":[],"summary":"","items":[],"inbox":[],"outcomes":[],
            "delayed":["1"],"is_suspended":false,"serial":0}"#;
    let turn =
        |at: u32| [Change::prompt(&at.to_string()), Change::Began, Change::Ended(End::Answered)];
    let session = Session::replay(&stored, &[]).unwrap().after((1..2000).flat_map(turn)).restored();
    assert_eq!((session.outcomes.len(), &*session.outcomes[0].0), (33, "1"));
}

#[test]
fn an_outcome_has_the_first_32_warnings_and_each_is_shortened() {
    let mistakes = (0..33).flat_map(|at| mistake(&format!("{at} {}", "x".repeat(5000))));
    let recalled = Recalled { warnings: vec!["no vectors".into()], ..Recalled::default() };
    let session = Session::begun().after([Change::Recalled(recalled)]).after(mistakes);
    assert_eq!(session.turn.as_ref().unwrap().warnings.len(), 32);
    let session = session.after([Change::Ended(End::Looping)]);
    let warnings = &session.outcome().warnings;
    assert_eq!((warnings.len(), &*warnings[0]), (32, "no vectors"));
    assert!(warnings[31].starts_with("refund: 30 ") && warnings[31].len() < 1100);
}

#[test]
fn the_end_of_a_turn_states_for_each_open_call_whether_it_may_have_run() {
    let session = Session::begun().after([
        Change::calls(&["done", "started", "waiting"]),
        Change::returned(0, "paid"),
        Change::started(1),
        Change::Ended(End::Cancelled),
    ]);
    let results = Vec::from_iter(session.calls().iter().map(|it| it.result.as_deref().unwrap()));
    let unknown = "outcome unknown, the call may have taken effect: the turn ended as cancelled";
    assert_eq!(results, ["paid", unknown, "not executed: the turn ended as cancelled"]);
    assert_eq!(
        Vec::from_iter(session.calls().iter().map(|it| it.is_in_doubt)),
        [false, true, false]
    );
}

#[test]
fn a_turn_that_is_ending_keeps_only_the_questions_about_outcomes() {
    let held = [Change::calls(&["a", "b"]), Change::held(0, false), Change::held(1, true)];
    let session = Session::begun().after(held).after([Change::Ending(End::Cancelled)]);
    assert_eq!(Vec::from_iter(session.questions().map(|it| it.0)), [1]);
}

#[test]
fn a_grant_has_the_policy_and_the_roles_of_its_question() {
    let changes = [Change::calls(&["refund"]), Change::held(0, false), Change::Granted(0)];
    let session = Session::begun().after(changes);
    let grant = session.calls()[0].grant.as_ref().unwrap();
    assert_eq!((&*grant.policy, &grant.roles), ("v1", &["manager".into()].into()));
    assert_eq!(session.questions().count(), 0);
}

#[test]
fn a_refused_call_that_has_started_is_no_longer_repeatable() {
    let started = Change::ToolStarted(0, Started { idempotent: true, redact: Vec::new() });
    let session = Session::begun().after([Change::calls(&["a"]), started, Change::Refused(0)]);
    assert!(!session.calls()[0].started.as_ref().unwrap().idempotent);
}

#[test]
fn a_repeated_call_counts_once_and_keeps_its_request_id() {
    let session = Session::begun().after([Change::calls(&["a", "a"]), Change::started(0)]);
    let id = |session: &Session, at: usize| session.request_id(&session.calls()[at]);
    let repeated = session.restored().after([Change::started(0)]);
    assert_eq!(repeated.remaining(Budget::default()).calls, Budget::default().calls - 1);
    assert_eq!(repeated.calls()[0].attempts, 2);
    assert_eq!(id(&repeated, 0), id(&session, 0));
    assert_ne!(id(&session, 0), id(&session, 1));
}

#[test]
fn an_id_of_a_call_that_is_empty_taken_or_above_256_bytes_is_replaced() {
    let (longest, too_long) = ("x".repeat(256), "x".repeat(257));
    let call = |id: &str| ToolCall { id: id.into(), ..ToolCall::default() };
    let calls = ["u00000002", "", "u00000002", &longest, &too_long].map(call).into();
    let session =
        Session::begun().after([Change::Answered(Answer { calls, ..Answer::default() }.into())]);
    let ids = Vec::from_iter(session.calls().iter().map(|it| &*it.request.id));
    assert_eq!(ids, ["u00000002", "u00000003", "u00000004", &longest, "u00000005"]);
}

#[test]
fn a_charge_replaces_the_estimate_and_a_lost_model_call_costs_its_estimate() {
    let tokens = |changes: Vec<Change>| {
        let session = Session::begun().after([Change::Reserved(Cost(100, 0))]).after(changes);
        session.after([Change::Ended(End::Answered)]).outcome().spent.tokens
    };
    assert_eq!(tokens(vec![Change::Charged(Cost(7, 0))]), 7);
    assert_eq!(tokens(vec![Change::Reserved(Cost(100, 0)), Change::Charged(Cost(7, 0))]), 107);
    assert_eq!(tokens(Vec::new()), 100);
}

#[test]
fn a_prompt_can_lower_the_budget_but_cannot_raise_it() {
    let prompt = Prompt::new("a").budget(Budget { tokens: 10, ..Budget::UNLIMITED });
    let session = Session::new("desk").after([Change::Received(Box::new(prompt)), Change::Began]);
    assert_eq!(session.remaining(Budget::default()), Budget { tokens: 10, ..Budget::default() });
}

#[test]
fn the_amounts_of_a_day_outlast_a_turn_and_end_with_the_day() {
    let daily = Some(Budget { tokens: 100, ..Budget::UNLIMITED });
    let session =
        Session::begun().after([Change::Charged(Cost(60, 0)), Change::Ended(End::Answered)]);
    assert_eq!(session.remaining_today(daily).tokens, 40);
    assert_eq!(session.after([Change::DayBegan(1)]).remaining_today(daily).tokens, 100);
}

#[test]
fn a_turn_is_stuck_after_three_mistakes_in_a_row() {
    let session = Session::begun().after(["a", "b"].into_iter().flat_map(mistake));
    assert!(!session.is_stuck());
    let session = session.after(mistake("c"));
    assert!(session.is_stuck());
    let session = session.after([Change::Warned]).after(success("paid"));
    assert!(!session.is_stuck());
    assert_eq!(session.turn.unwrap().warned_at, None);
}

#[test]
fn a_turn_is_stuck_after_three_equal_calls_only_if_their_results_are_equal() {
    let is_stuck = |results: [&str; 3]| {
        Session::begun().after(results.into_iter().flat_map(success)).is_stuck()
    };
    assert!(is_stuck(["pending", "pending", "pending"]));
    assert!(!is_stuck(["pending", "pending", "paid"]));
}

#[test]
fn a_session_keeps_the_labels_of_prompts_notes_and_results_after_their_texts_are_removed() {
    let note = Note { labels: ["note".into()].into(), ..Note::default() };
    let session = Session::new("desk").after([
        Change::Received(Box::new(Prompt::new("a").label("prompt"))),
        Change::Began,
        Change::Recalled(Recalled { notes: vec![note], warnings: Vec::new() }),
        Change::Labelled(["result".into()].into()),
        Change::Ended(End::Answered),
        Change::Trimmed(usize::MAX),
    ]);
    assert!(session.items.is_empty());
    assert_eq!(Vec::from_iter(&session.labels), ["note", "prompt", "result"]);
}

#[test]
fn the_reasoning_of_a_model_is_stored_until_the_turn_ends() {
    let answer = Answer { reasoning: "hmm".into(), ..Answer::text("Done.") };
    let record = json!([Change::Answered(answer.into())]).to_string();
    let session = Session::replay(&Session::begun().snapshot(), &[record]).unwrap();
    assert!(session.snapshot().contains("hmm"));
    assert!(!session.after([Change::Ended(End::Answered)]).snapshot().contains("hmm"));
}

#[test]
fn the_mistakes_of_one_step_count_once() {
    let failed = (0..3).map(|at| Change::ToolFinished(at, Err("no such file".into())));
    let session = Session::begun().after([Change::calls(&["a", "b", "c"])]).after(failed);
    assert!(!session.after(mistake("no such file")).is_stuck());
}

#[test]
fn a_session_of_version_2_opens_with_its_attachments_and_its_archive() {
    let records = Vec::from_iter(include_str!("format-2.txt").lines().map(String::from));
    let session = Session::replay(&records[..2].join("\n"), &records[2..]).unwrap();
    let transcript = crate::Transcript::of(&session);
    let texts = Vec::from_iter(transcript.messages.iter().map(|it| it.text()));
    assert_eq!(texts, ["Hello.", "Look.", "", "taken"]);
    let files =
        Vec::from_iter(transcript.attachments.iter().map(|(at, it)| (*at, it[0].to_bytes())));
    assert_eq!(files, [(1, vec![1, 2]), (3, vec![3])]);
    assert!(transcript.is_whole && !session.turn.unwrap().prompt.offers("pay"));
}

/// Returns the session in a fixture, as it is after the next snapshot.
fn opened(journal: &str) -> Session {
    let records = Vec::from_iter(journal.lines().map(String::from));
    Session::replay(&records[..2].join("\n"), &records[2..]).unwrap().restored()
}

#[test]
fn the_texts_of_version_1_and_the_fields_of_version_3_give_the_same_facts() {
    for journal in [include_str!("format-1.txt"), include_str!("format-3.txt")] {
        let session = opened(journal);
        let calls = session.items.iter().flat_map(Item::calls);
        assert_eq!(Vec::from_iter(calls.map(|it| it.is_in_doubt)), [true, true, false]);
        assert_eq!(session.outcome().unavailable_tools(), ["snow"].into());
        let session = session.after([Change::Ended(End::Answered)]);
        assert_eq!(session.outcome().unavailable_tools(), ["rain", "wind"].into());
        let warnings = &session.outcome().warnings;
        assert_eq!(warnings.iter().filter(|it| it.contains("went on without")).count(), 2);
    }
}

#[test]
fn no_text_of_a_result_or_a_warning_states_a_fact() {
    let session = Session::begun()
        .after(mistake("outcome unknown, the call may have taken effect: no"))
        .after([Change::warning("the turn went on without the unavailable tool pay")])
        .after([Change::Ended(End::Answered)])
        .restored();
    assert!(!session.calls()[0].is_in_doubt);
    assert!(session.outcome().unavailable_tools().is_empty());
}

#[test]
fn the_warning_of_an_unavailable_tool_is_the_last_one_also_at_the_limit() {
    let warnings = (0..40).map(|at| Change::warning(format!("number {at}")));
    let session = Session::begun().after(warnings).after([Change::GaveUp("pay".into())]);
    let session = session.after([Change::Ended(End::Answered)]);
    let last = ["number 30", "the turn went on without the unavailable tool pay"];
    assert_eq!(session.outcome().warnings[30..], last);
}

#[test]
fn any_later_change_clears_the_date() {
    let session = Session::new("desk").after([Change::Dated(5)]);
    assert_eq!(session.dated_ms, Some(5));
    assert_eq!(session.after([Change::Suspended(false)]).dated_ms, None);
}

#[test]
fn a_journal_with_an_unknown_format_or_an_unfit_record_is_refused_with_the_reason() {
    let first = Session::new("desk").snapshot();
    let why = |first: &str, second: &str| Session::replay(first, &[second.into()]).unwrap_err();
    assert!(why(&first.replacen("session 3", "session 4", 1), "[]").contains("unknown format"));
    assert!(why(&first[..first.len() - 1], "[]").starts_with("record 1 "));
    assert!(why(&first, "[").starts_with("record 2 "));
    // No prompt waits, so no turn can begin.
    assert!(why(&first, r#"["Began"]"#).starts_with("record 2 "));
}

/// Returns one of the changes of a turn. Many do not fit the session that they meet.
fn change((choice, at): (u8, usize)) -> Change {
    let text = at.to_string();
    match choice {
        0 => Change::prompt(&text),
        1 => Change::Began,
        2 => Change::Withdrawn(text),
        3 => Change::calls(&["a", "b", "c"][at..]),
        4 => Change::started(at),
        5 => Change::returned(at, "done"),
        6 => Change::ToolFinished(at, Err(text)),
        7 => Change::held(at, at == 0),
        8 => Change::Granted(at),
        9 => Change::Reserved(Cost(100, 3)),
        10 => Change::Charged(Cost(7, 1)),
        11 => Change::Steered(text),
        12 => Change::SteeringRead,
        13 => Change::Summarised(at, text),
        14 => Change::Noted(text, "note".into()),
        15 => Change::Warned,
        16 => Change::Ending(End::Cancelled),
        17 => Change::Archived(at),
        18 => Change::Attached(at, vec![crate::Attachment::new("image/png", text)]),
        19 => Change::Voided(at),
        20 => Change::InDoubt(at),
        21 => Change::GaveUp(text),
        22 => Change::Delayed(text),
        23 => Change::Relabelled([text].into()),
        _ => Change::Ended(End::Answered),
    }
}

proptest! {
    #[test]
    fn any_snapshot_and_any_prefix_of_the_later_records_replay_to_the_state_at_that_time(
        choices in prop::collection::vec((0..25_u8, 0..3_usize), 0..60),
        cuts in any::<[prop::sample::Index; 2]>(),
    ) {
        let mut session = Session::begun();
        let (mut snapshots, mut records) = (vec![session.snapshot()], Vec::new());
        for choice in choices {
            if session.restored().apply(change(choice)).is_some() {
                records.push(json!([change(choice)]).to_string());
                session = session.after([change(choice)]);
                snapshots.push(session.snapshot());
            }
        }
        let [a, b] = cuts.map(|it| it.index(snapshots.len()));
        let (from, to) = (a.min(b), a.max(b));
        let replayed = Session::replay(&snapshots[from], &records[from..to]).unwrap();
        prop_assert_eq!(&replayed.snapshot(), &snapshots[to]);
        // A field that no snapshot has would be lost in a crash.
        prop_assert_eq!(format!("{:?}", session.restored()), format!("{session:?}"));
    }
}
