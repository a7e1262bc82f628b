use std::{
    error::Error,
    sync::{Arc, Weak},
};

use umbel_supervision::{
    Backoff, ChildCount, ChildError, ChildSpec, ChildState, InvalidChildSpec, Restart, Strategy,
    Supervisor,
};

use crate::fixture::{Act, Fixture, SECOND, Script, cell_of, fail, state_of, until, until_state};

#[tokio::test(start_paused = true)]
async fn a_child_can_be_started_terminated_restarted_and_deleted() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne).start().await.unwrap();
    let it = root.start_child(fixture.child("it")).await.unwrap();
    assert_eq!(it, cell_of(&root, "it").await);
    root.terminate_child("it").await.unwrap();
    assert_eq!(state_of(&root, "it").await, Some(ChildState::Down));
    root.terminate_child("it").await.unwrap();
    let again = root.restart_child("it").await.unwrap();
    assert_ne!(it, again);
    root.terminate_child("it").await.unwrap();
    root.delete_child("it").await.unwrap();
    assert_eq!(state_of(&root, "it").await, None);
    assert_eq!(fixture.take_log(), "+it -it +it -it");
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn requests_that_do_not_fit_the_state_of_a_child_are_refused() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.child("up"))
        .child(fixture.child("waits").backoff(Backoff::constant(SECOND)))
        .start()
        .await
        .unwrap();
    fail(&root, "waits").await;
    let text = |error: ChildError| error.to_string();
    assert_eq!(
        text(root.terminate_child("nobody").await.unwrap_err()),
        "supervisor `root` has no child `nobody`"
    );
    assert!(matches!(root.restart_child("x").await, Err(ChildError::NotFound { .. })));
    assert!(matches!(root.delete_child("x").await, Err(ChildError::NotFound { .. })));
    assert_eq!(
        text(root.start_child(fixture.child("up")).await.unwrap_err()),
        "supervisor `root` already has a child `up`"
    );
    for (name, state) in [("up", "running"), ("waits", "being restarted")] {
        let expected = format!("child `{name}` of supervisor `root` is {state}");
        assert_eq!(text(root.restart_child(name).await.unwrap_err()), expected);
        assert_eq!(text(root.delete_child(name).await.unwrap_err()), expected);
    }
    assert!(matches!(
        root.start_child(fixture.child("s").restart(Restart::Transient).significant()).await,
        Err(ChildError::Declaration { why: InvalidChildSpec::Significant, .. })
    ));
    root.stop().await;
    assert!(matches!(root.terminate_child("up").await, Err(ChildError::SupervisorGone { .. })));
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_requested_start_that_fails_returns_the_cause_and_is_not_retried() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne).start().await.unwrap();
    let bad = Script { start: Act::Fail, ..Script::default() };
    let error = root.start_child(fixture.scripted("new", bad)).await.unwrap_err();
    assert_eq!(error.to_string(), "child `new` of supervisor `root` did not start");
    assert!(error.source().unwrap().to_string().contains("test failure"));
    assert_eq!(state_of(&root, "new").await, None);

    let second_fails =
        |n| Script { start: if n == 1 { Act::Fail } else { Act::Succeed }, ..Script::default() };
    root.start_child(fixture.changing("old", second_fails)).await.unwrap();
    root.terminate_child("old").await.unwrap();
    assert!(matches!(root.restart_child("old").await, Err(ChildError::NotStarted { .. })));
    assert_eq!(state_of(&root, "old").await, Some(ChildState::Down));
    root.restart_child("old").await.unwrap();
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_waits_for_a_restart_can_be_terminated_and_restarted_at_once() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.child("it").backoff(Backoff::constant(3600 * SECOND)))
        .start()
        .await
        .unwrap();
    fail(&root, "it").await;
    root.terminate_child("it").await.unwrap();
    assert_eq!(state_of(&root, "it").await, Some(ChildState::Down));
    root.restart_child("it").await.unwrap();
    assert_eq!(state_of(&root, "it").await, Some(ChildState::Running));
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn children_are_counted_by_kind_and_by_whether_they_are_running() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .child(fixture.child("a"))
        .child(fixture.child("b"))
        .child(ChildSpec::supervisor("sub", || Supervisor::dynamic("sub")))
        .start()
        .await
        .unwrap();
    root.terminate_child("a").await.unwrap();
    let count = root.count_children().await.unwrap();
    assert_eq!(count, ChildCount { specs: 3, active: 2, supervisors: 1, actors: 2 });
    root.stop().await;
    fixture.assert_empty().await;
}

/// Declares a child whose declaration owns a token. The token is dropped with the declaration.
fn with_token(fixture: &Fixture, name: &'static str) -> (ChildSpec, Weak<()>) {
    let (fixture, token) = (fixture.clone(), Arc::new(()));
    let watch = Arc::downgrade(&token);
    let spec = ChildSpec::actor(name, move || {
        let _ = &token;
        (fixture.actor(name), ())
    });
    (spec, watch)
}

async fn until_dropped(token: &Weak<()>) {
    until("the declaration is dropped", async || token.strong_count() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn a_declaration_is_dropped_as_soon_as_its_child_can_never_start_again() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne).start().await.unwrap();

    let (spec, token) = with_token(&fixture, "temporary");
    root.start_child(spec.restart(Restart::Temporary)).await.unwrap().kill();
    until_dropped(&token).await;

    let (spec, token) = with_token(&fixture, "deleted");
    root.start_child(spec).await.unwrap();
    root.terminate_child("deleted").await.unwrap();
    assert_eq!(token.strong_count(), 1);
    root.delete_child("deleted").await.unwrap();
    assert_eq!(token.strong_count(), 0);

    let (spec, token) = with_token(&fixture, "refused");
    root.start_child(fixture.child("refused")).await.unwrap();
    root.start_child(spec).await.unwrap_err();
    assert_eq!(token.strong_count(), 0);

    let (spec, token) = with_token(&fixture, "transient");
    root.start_child(spec.restart(Restart::Transient)).await.unwrap().stop(None);
    until_state(&root, "transient", ChildState::Down).await;
    assert_eq!(token.strong_count(), 1, "it can still be restarted on request");
    root.stop().await;
    assert_eq!(token.strong_count(), 0);
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn declarations_are_dropped_when_the_supervisor_stops_gives_up_or_is_killed() {
    let fixture = Fixture::default();
    for way in 0..4 {
        let (a, a_token) = with_token(&fixture, "a");
        let (b, b_token) = with_token(&fixture, "b");
        let mut declaration = Supervisor::new("root", Strategy::OneForOne).child(a).child(b);
        if way == 3 {
            let bad = Script { start: Act::Fail, ..Script::default() };
            declaration = declaration.child(fixture.scripted("bad", bad));
            declaration.start().await.unwrap_err();
        } else {
            let root = declaration.start().await.unwrap();
            match way {
                0 => root.stop().await,
                1 => root.cell().kill(),
                _ => {
                    fail(&root, "a").await;
                    fail(&root, "a").await;
                }
            }
            root.ended().await;
        }
        until_dropped(&a_token).await;
        until_dropped(&b_token).await;
    }
    fixture.assert_empty().await;
}

#[tokio::test]
async fn a_declaration_keeps_its_handle_until_a_supervisor_takes_it() {
    let spec = Fixture::default().child("it").with_handle(42).restart(Restart::Temporary);
    assert_eq!(*spec.handle(), 42);
    assert_eq!(spec.name(), "it");
    let _ = Supervisor::new("root", Strategy::OneForOne).child(spec);
}

#[tokio::test(start_paused = true)]
async fn a_stop_and_start_follows_the_strategy_and_uses_no_restart() {
    for (strategy, log) in [
        (Strategy::OneForOne, "-b +b"),
        (Strategy::RestForOne, "-c -b +b +c"),
        (Strategy::OneForAll, "-c -b -a +a +b +c"),
    ] {
        let fixture = Fixture::default();
        let mut root = Supervisor::new("root", strategy).intensity(0, SECOND);
        for name in ["a", "b", "c"] {
            root = root.child(fixture.child(name).backoff(Backoff::constant(1000 * SECOND)));
        }
        let root = root.start().await.unwrap();
        fixture.take_log();
        let b = root.stop_and_start_child("b").await.unwrap();
        until_state(&root, "c", ChildState::Running).await;
        assert_eq!((b, &*fixture.take_log()), (cell_of(&root, "b").await, log));
        root.stop().await;
        fixture.assert_empty().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_and_start_whose_start_fails_returns_the_cause_and_is_retried() {
    for strategy in [Strategy::OneForOne, Strategy::OneForAll] {
        let fixture = Fixture::default();
        let bad = Script { start: Act::Fail, ..Script::default() };
        let it = fixture.changing("it", move |n| if n == 1 { bad } else { Script::default() });
        let root = Supervisor::new("root", strategy).child(it).start().await.unwrap();
        let (first, second) =
            tokio::join!(biased; root.stop_and_start_child("it"), root.stop_and_start_child("it"));
        assert!(first.unwrap_err().reason().contains("test failure"));
        assert!(matches!(second, Err(ChildError::NotDown { .. })));
        until_state(&root, "it", ChildState::Running).await;
        root.stop().await;
        fixture.assert_empty().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stop_and_start_keeps_dynamic_and_expendable_children_and_refuses_temporary_ones() {
    for root in [Supervisor::dynamic("root"), Supervisor::new("root", Strategy::OneForOne)] {
        let (fixture, root) = (Fixture::default(), root.start().await.unwrap());
        root.start_child(fixture.child("plain")).await.unwrap();
        root.start_child(fixture.child("spare").expendable()).await.unwrap();
        root.start_child(fixture.child("once").restart(Restart::Temporary)).await.unwrap();
        fixture.take_log();
        root.stop_and_start_child("plain").await.unwrap();
        root.stop_and_start_child("spare").await.unwrap();
        let refused = root.stop_and_start_child("once").await;
        assert!(matches!(refused, Err(ChildError::Temporary { .. })));
        assert_eq!(fixture.take_log(), "-plain +plain -spare +spare");
        root.stop().await;
        fixture.assert_empty().await;
    }
}
