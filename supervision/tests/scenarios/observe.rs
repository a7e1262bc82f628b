use std::{sync::Arc, time::Duration};

use umbel_supervision::{
    Backoff, ChildExit, ChildKind, ChildSpec, ChildState, EventKind, Observed, Strategy,
    Supervisor, SupervisorRef, SupervisorSnapshot,
};

use crate::fixture::{Act, Fixture, SECOND, Script, fail, send, until_state};

async fn tree(fixture: &Fixture) -> SupervisorRef {
    let inner = fixture.clone();
    Supervisor::new("root", Strategy::RestForOne)
        .intensity(3, 5 * SECOND)
        .child(fixture.child("a").mailbox(|| Some(7)))
        .child(ChildSpec::supervisor("sub", move || {
            Supervisor::new("sub", Strategy::OneForAll)
                .child(inner.child("b"))
                .child(inner.child("c").backoff(Backoff::constant(60 * SECOND)))
        }))
        .child(ChildSpec::supervisor("pool", || Supervisor::dynamic("pool")))
        .start()
        .await
        .unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_shows_the_whole_tree_and_round_trips_through_json() {
    let fixture = Fixture::default();
    let root = tree(&fixture).await;
    let sub = root.supervisor("sub").await.unwrap().unwrap();
    tokio::time::sleep(2 * SECOND).await;
    fail(&sub, "c").await;
    until_state(&sub, "b", ChildState::Waiting).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;

    let seen = root.snapshot().await.unwrap();
    assert_eq!(seen.up_for.as_secs(), 3);
    assert_eq!(seen.children[0].mailbox, Some(7));
    assert_eq!(seen.children[1].kind, ChildKind::Supervisor);
    let sub = seen.children[1].supervisor.as_ref().unwrap();
    let c = &sub.children[1];
    assert_eq!((c.state, c.restarts, c.state_for.as_secs()), (ChildState::Waiting, 0, 1));
    assert_eq!(c.last_failure.as_deref(), Some("failed: test failure"));

    let json = serde_json::to_string(&seen).unwrap();
    assert_eq!(serde_json::from_str::<SupervisorSnapshot>(&json).unwrap(), seen);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_prints_as_a_tree() {
    let fixture = Fixture::default();
    let root = tree(&fixture).await;
    let pool = root.supervisor("pool").await.unwrap().unwrap();
    pool.start_child(fixture.child("p")).await.unwrap();
    tokio::time::sleep(SECOND).await;
    fail(&pool, "p").await;
    let mailbox = crate::fixture::Environment::empty_mailbox();
    let expected = format!(
        "\
root [rest-for-one, 3 in 5s]
├─ a running for 1s, 7 in mailbox
├─ sub [one-for-all, 1 in 5s] running for 1s
│  ├─ b running for 1s{mailbox}
│  └─ c running for 1s{mailbox}
└─ pool [dynamic, 1 in 5s] running for 1s
   └─ p running for 0ns, restarted once{mailbox}, last failure: failed: test failure"
    );
    let seen = root.snapshot().await.unwrap().to_string();
    // The clock advances by some milliseconds while the test waits for the tree to settle.
    assert_eq!(seen.replace("1.001s", "1s").replace("1.002s", "1s"), expected);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn when_a_nested_supervisor_does_not_answer_only_its_part_of_the_snapshot_is_missing() {
    let fixture = Fixture::default();
    let inner = fixture.clone();
    let slow = Script { stop: Act::Sleep(60 * SECOND), ..Script::default() };
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(ChildSpec::supervisor("busy", move || {
            Supervisor::new("busy", Strategy::OneForOne)
                .child(inner.scripted("x", slow).shutdown(umbel_supervision::Shutdown::Infinity))
        }))
        .child(ChildSpec::supervisor("free", || Supervisor::dynamic("free")))
        .start()
        .await
        .unwrap();
    // Stopped directly by ractor, it does not process messages until its children have stopped.
    crate::fixture::cell_of(&root, "busy").await.stop(None);
    let seen = root.snapshot().await.unwrap();
    assert!(seen.children[0].supervisor.is_none());
    assert!(seen.children[1].supervisor.is_some());
    root.stop().await;
    fixture.assert_empty().await;
}

fn split(observed: Observed) -> (String, EventKind) {
    match observed {
        Observed::Event(event) => {
            let child = event.child.map(|child| format!("/{child}")).unwrap_or_default();
            (format!("{}{child}", event.supervisor), event.what)
        }
        Observed::Lagged(events) => panic!("{events} events were lost"),
    }
}

#[tokio::test(start_paused = true)]
async fn the_event_stream_of_a_tree_is_ordered_and_ends_with_the_tree() {
    let fixture = Fixture::default();
    let root = tree(&fixture).await;
    let mut all = root.events();
    let pool = root.supervisor("pool").await.unwrap().unwrap();
    let mut below = pool.events();
    pool.start_child(fixture.child("p")).await.unwrap();
    fail(&pool, "p").await;
    send(&pool, "p", Act::Panic).await;
    pool.ended().await;
    until_state(&root, "pool", ChildState::Running).await;
    root.terminate_child("pool").await.unwrap();
    root.stop().await;

    let failed = || EventKind::Ended { exit: ChildExit::Failed("test failure".into()) };
    let reason = "supervisor `pool` gave up: more than 1 restarts within 5s, the last one for \
                  child `p` (failed: test failure)";
    let stopped = || EventKind::Stopped { killed: false };
    let expected = [
        ("root/pool/p", EventKind::Started),
        ("root/pool/p", failed()),
        ("root/pool/p", EventKind::Restarted { restarts: 1 }),
        ("root/pool/p", failed()),
        ("root/pool", EventKind::Escalated { reason: reason.into() }),
        ("root/pool", stopped()),
        ("root/pool", EventKind::Ended { exit: ChildExit::Failed(reason.into()) }),
        ("root/pool", EventKind::Started),
        ("root/pool", EventKind::Restarted { restarts: 1 }),
        ("root/pool", stopped()),
        ("root/pool", stopped()),
        ("root/sub/c", stopped()),
        ("root/sub/b", stopped()),
        ("root/sub", stopped()),
        ("root/sub", stopped()),
        ("root/a", stopped()),
        ("root", stopped()),
    ];
    for (path, what) in expected {
        assert_eq!(split(all.next().await.unwrap()), (path.to_owned(), what));
    }
    assert_eq!(all.next().await, None);
    // The stream of a nested supervisor yields only the events below it.
    for _ in 0..6 {
        assert!(split(below.next().await.unwrap()).0.starts_with("root/pool"));
    }
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn the_events_of_a_declaration_include_its_first_start() {
    let fixture = Fixture::default();
    let inner = fixture.clone();
    let sub = Supervisor::new("sub", Strategy::OneForOne).child(inner.child("b"));
    let mut below = sub.events();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.child("a"))
        .child(ChildSpec::supervisor("sub", move || sub.clone()));
    let (mut all, unread) = (root.events(), root.events());
    drop(unread);
    let root = root.start().await.unwrap();
    let started = || EventKind::Started;
    for path in ["root/a", "root/sub/b", "root/sub", "root/sub", "root"] {
        assert_eq!(split(all.next().await.unwrap()), (path.to_owned(), started()));
    }
    root.terminate_child("sub").await.unwrap();
    root.restart_child("sub").await.unwrap();
    root.stop().await;
    // The stream of a nested declaration yields the events below it, and continues after a restart.
    let stopped = || EventKind::Stopped { killed: false };
    for what in [started(), stopped(), started(), stopped()] {
        let both = [split(below.next().await.unwrap()), split(below.next().await.unwrap())];
        assert_eq!(both, ["root/sub/b", "root/sub"].map(|path| (path.to_owned(), what.clone())));
    }
    assert_eq!(below.next().await, None);
    while all.next().await.is_some() {}
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn the_events_of_a_declaration_include_a_failed_start() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.child("a"))
        .child(fixture.scripted("b", Script { start: Act::Fail, ..Script::default() }));
    let mut events = root.events();
    root.start().await.unwrap_err();
    let expected = [
        ("root/a", EventKind::Started),
        ("root/b", EventKind::StartFailed { reason: "test failure".into() }),
        ("root/a", EventKind::Stopped { killed: false }),
        ("root", EventKind::Stopped { killed: false }),
    ];
    for (path, what) in expected {
        assert_eq!(split(events.next().await.unwrap()), (path.to_owned(), what));
    }
    assert_eq!(events.next().await, None);
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn the_events_of_a_declaration_are_those_of_the_tree_that_starts_first() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool");
    let mut events = pool.events();
    let (first, second) = (pool.clone(), pool.clone());
    let first = first.start().await.unwrap();
    let second = second.start().await.unwrap();
    second.start_child(fixture.child("unseen")).await.unwrap();
    first.start_child(fixture.child("seen")).await.unwrap();
    assert_eq!(split(events.next().await.unwrap()).0, "pool");
    assert_eq!(split(events.next().await.unwrap()).0, "pool/seen");
    first.stop().await;
    while events.next().await.is_some() {}

    let mut never = pool.events();
    drop(pool);
    assert_eq!(never.next().await, None, "no declaration is left that could be started");
    second.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_receives_the_number_of_events_it_missed() {
    let fixture = Fixture::default();
    let pool =
        Supervisor::dynamic("pool").events_kept(4).intensity(1000, SECOND).start().await.unwrap();
    let mut events = pool.events();
    pool.start_child(fixture.child("p")).await.unwrap();
    for _ in 0..10 {
        fail(&pool, "p").await;
    }
    // There are 21 events: 1 start, 10 failures and 10 restarts. Only 4 are buffered.
    assert_eq!(events.next().await, Some(Observed::Lagged(17)));
    for _ in 0..4 {
        assert!(matches!(events.next().await, Some(Observed::Event(_))));
    }
    pool.stop().await;
    drop(events);
    assert_eq!(pool.events().next().await, None);
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_does_not_stop_in_time_is_reported_as_killed() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.scripted("hangs", Script { stop: Act::Hang, ..Script::default() }))
        .start()
        .await
        .unwrap();
    let mut events = root.events();
    root.stop().await;
    let event = events.next().await.unwrap();
    let Observed::Event(event) = event else { panic!("lost") };
    assert_eq!(event.to_string(), "    5.000s root/hangs: killed by its supervisor");
    assert_eq!(event.child, Some(Arc::from("hangs")));
    fixture.assert_empty().await;
}
