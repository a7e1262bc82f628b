//! The contract of a handle, on every host, from the same node and from another one.
//!
//! Where hosts differ, the expected results are the cells of a table in `docs/reference/methods.md`.

mod callers;
mod causes;
mod cycles;
mod handles;
mod manual;
mod singletons;
mod site;
mod streams;
mod subject;
mod watches;

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use umbel::methods::Error;

use self::manual::{BOTH, assert_everywhere, assert_row};
use self::site::{Caller, Site};
use self::subject::{Adjacent, Flattened, Form, Handle, Sparse, Tagged, Untagged, declined, on};
use crate::nodes::SECOND;

const MILLISECOND: Duration = Duration::from_millis(1);

/// Returns text that makes one call in `period` large enough for the bulk lane.
fn ballast(number: u32, period: u32) -> String {
    "x".repeat(if number.is_multiple_of(period) { 200_000 } else { 0 })
}

/// Keeps the subject busy for 3 s from about now.
async fn occupy(site: &Site) {
    let subject = site.subject.clone();
    tokio::spawn(async move { on!(subject, it => it.pause(3 * SECOND).await) });
    sleep(100 * MILLISECOND).await;
}

#[test]
fn large_and_small_tells_of_one_caller_run_once_and_in_order() {
    let calls = umbel_testkit::size(1500, 15_000);
    assert_everywhere(calls, async |site| {
        occupy(site).await;
        for number in 0..calls {
            on!(site.subject, it => it.step(number, ballast(number, 500)).tell().await.unwrap());
        }
        site.final_count().await
    });
}

#[test]
fn an_ask_follows_the_tells_of_its_caller() {
    assert_row("an ask after a tell of the same caller", BOTH, async |site| {
        for _ in 0..3 {
            on!(site.subject, it => it.add(SECOND).tell().await.unwrap());
            sleep(100 * MILLISECOND).await;
        }
        if site.count().await == 3 { "follows it" } else { "may overtake it" }
    });
}

#[test]
fn a_tell_with_a_deadline_gets_room_beside_a_caller_that_keeps_the_mailbox_full() {
    assert_everywhere(5, async |site| {
        let subject = site.subject.clone();
        tokio::spawn(async move {
            // A durable actor has room for all of them.
            let calls = if matches!(subject, Handle::Stored(_)) { 100 } else { u32::MAX };
            for _ in 0..calls {
                on!(subject, it => it.pause(2 * MILLISECOND).tell().await.unwrap());
            }
        });
        let mut accepted = 0;
        for _ in 0..5 {
            sleep(101 * MILLISECOND).await;
            let told = on!(site.subject, it => it.count().within(20 * SECOND).tell().await);
            accepted += u32::from(told.is_ok());
        }
        accepted
    });
}

#[test]
fn a_tell_that_finds_no_room_fails_at_its_deadline_and_does_not_run() {
    assert_row("a tell to a busy actor", BOTH, async |site| {
        occupy(site).await;
        // One random call in 256 makes an entity's senders wait. That would be too late for 2,500 in one run of 2,400.
        let enough = if matches!(site.subject, Handle::Stored(_)) { 2500 } else { 10_000 };
        let (began, mut accepted) = (Instant::now(), 0);
        let why = loop {
            // Large calls use up the credit of a link. An entity and a local actor count calls instead.
            let (since, ballast) =
                (Instant::now(), "x".repeat(if accepted < 100 { 10_000 } else { 0 }));
            match on!(site.subject, it => it.step(accepted, ballast).within(SECOND).tell().await) {
                Ok(()) if accepted == enough => {
                    assert_eq!(site.final_count().await, accepted + 1);
                    return "is stored";
                }
                Ok(()) => accepted += 1,
                Err(why) => break (since.elapsed() <= SECOND).then_some(why).expect("in time"),
            }
        };
        assert!(began.elapsed() < 2 * SECOND);
        assert_eq!(site.final_count().await, accepted);
        if accepted == 0 {
            return "waits for the method";
        }
        assert!(why.was_not_handled(), "{why}");
        "waits for room"
    });
}

#[test]
fn try_tell_sends_the_call_or_reports_that_it_has_not() {
    assert_row("`try_tell`", BOTH, async |site| {
        match (on!(site.subject, it => it.add(SECOND).try_tell()), site.final_count().await) {
            (Ok(()), 1) => "works",
            (Err(Error::Unsupported(_)), 0) => "is refused",
            other => panic!("{other:?}"),
        }
    });
}

#[test]
fn an_ask_whose_method_is_too_slow_fails_by_its_deadline_and_may_have_run() {
    assert_everywhere((true, false, 1), async |site| {
        let since = Instant::now();
        let why = on!(site.subject, it => it.add(3 * SECOND).within(SECOND).await.unwrap_err());
        (since.elapsed() <= SECOND, why.was_not_handled(), site.final_count().await)
    });
}

#[test]
fn an_ask_that_is_still_queued_at_its_deadline_does_not_run() {
    assert_everywhere(0, async |site| {
        occupy(site).await;
        on!(site.subject, it => it.add(Duration::ZERO).within(SECOND).await.unwrap_err());
        site.final_count().await
    });
}

#[test]
fn an_ask_that_is_cancelled_in_the_queue_is_skipped_or_runs_once() {
    assert_row("an ask whose caller cancels it in the queue", BOTH, async |site| {
        occupy(site).await;
        on!(site.subject, it => timeout(SECOND, it.add(Duration::ZERO)).await.unwrap_err());
        ["is skipped", "runs"][site.final_count().await as usize]
    });
}

#[test]
fn an_error_of_a_method_reaches_its_caller_with_its_type_and_its_cause() {
    assert_everywhere(
        (Err(Error::Failed(declined())), Ok(Err(declined()))),
        async |site| on!(site.subject, it => (it.pay().await, it.pay_by_alias().await)),
    );
}

#[test]
fn an_error_has_the_same_effect_on_the_state_whatever_its_type_is_called() {
    assert_row("a change before an `Err`", BOTH, async |site| {
        on!(site.subject, it => drop((it.pay().await, it.pay_by_alias().await)));
        ["is undone", "depends on the name of the type", "stays"][site.count().await as usize]
    });
}

#[test]
fn a_panic_fails_its_ask_and_the_handle_goes_on_working() {
    assert_row("the state after a panic", BOTH, async |site| {
        on!(site.subject, it => it.add(Duration::ZERO).await.unwrap());
        let why = on!(site.subject, it => it.crash().await.unwrap_err());
        // A durable turn that is undone counts as not handled.
        assert_eq!(why.was_not_handled(), matches!(site.subject, Handle::Stored(_)), "{why}");
        sleep(10 * SECOND).await;
        ["is new", "is kept"][site.count().await as usize]
    });
}

#[test]
fn a_tell_behind_a_panic_runs_or_becomes_a_dead_letter() {
    assert_row("a tell that waits behind a panic", BOTH, async |site| {
        let mut letters = site.system.dead_letters();
        occupy(site).await;
        drop(on!(site.subject, it => it.crash().tell().await));
        on!(site.subject, it => it.add(Duration::ZERO).tell().await.unwrap());
        let letter = timeout(10 * SECOND, letters.recv()).await.ok().flatten();
        match (site.count().await, letter.as_ref().map(|it| (&*it.message, it.count))) {
            (0, Some(("Volatile::add", 1))) => "is a dead letter",
            (1, None) => "runs",
            other => panic!("{other:?}"),
        }
    });
}

#[test]
fn a_timer_tells_its_call_once_and_not_early_unless_it_is_cancelled() {
    assert_row("`after` and `every`", BOTH, async |site| {
        // `mistakes/durable.rs` checks this cell.
        let Handle::Volatile(subject) = &site.subject else { return "do not compile" };
        subject.add(Duration::ZERO).after(2 * SECOND);
        subject.add(Duration::ZERO).after(2 * SECOND).cancel();
        let ticks = subject.add(Duration::ZERO).every(3 * SECOND);
        for expected in [0, 0, 1, 2, 2, 2, 3] {
            sleep(SECOND / 2).await;
            assert_eq!(site.count().await, expected);
            sleep(SECOND / 2).await;
        }
        ticks.cancel();
        assert_eq!(site.final_count().await, 3);
        "work"
    });
}

/// Returns whether a value comes back as it was sent. A value that comes back changed is a fault.
async fn echoes(site: &Site, form: Form) -> bool {
    let echo = on!(site.subject, it => it.echo(form.clone()).await);
    echo.map(|echo| assert_eq!(echo, form)).is_ok()
}

#[test]
fn a_plain_value_arrives_unchanged() {
    let plain = [("ä\n".into(), Some((i64::MIN, '∑'))), (String::new(), None)];
    assert_everywhere(true, async |site| echoes(site, Form::Plain(plain.clone().into())).await);
}

#[test]
fn a_value_that_needs_names_arrives_unchanged() {
    assert_everywhere([true; 7], async |site| {
        [
            echoes(site, Form::Value(json!({ "x": [1, -2.5, null, "y"] }))).await,
            echoes(site, Form::Tagged(Tagged::Dot { x: 1 })).await,
            echoes(site, Form::Status(subject::Status::Paid)).await,
            echoes(site, Form::Adjacent(Adjacent::Ip([192, 0, 2, 1].into()))).await,
            echoes(site, Form::Untagged(Untagged::Text("one".into()))).await,
            echoes(site, Form::Flattened(Flattened { rest: [("x".into(), 1)].into() })).await,
            echoes(site, Form::Sparse(Sparse { colour: None })).await,
        ]
    });
}

#[test]
fn a_value_that_json_cannot_restore_arrives_unchanged_or_is_refused() {
    for (node, caller) in [("the same", Caller::SameNode), ("another", Caller::OtherNode)] {
        let row = format!("an argument that JSON cannot restore, from {node} node");
        assert_row(&row, &[caller], async |site| {
            let echoed = [
                echoes(site, Form::Tagged(Tagged::Row { seats: [(1, true)].into() })).await,
                echoes(site, Form::Optional(Some(json!(null)))).await,
                echoes(site, Form::Grid([((1, 2), json!(3))].into())).await,
            ];
            match echoed {
                [true, true, true] => "arrives",
                [false, false, false] => "is refused",
                other => panic!("{other:?}"),
            }
        });
    }
}
