use umbel_supervision::{ChildError, ChildState, Restart, Strategy, Supervisor};

use crate::fixture::{Act, Fixture, SECOND, Script, cell_of, fail, send, state_of, until};

fn name(n: usize) -> &'static str {
    Box::leak(format!("c{n}").into_boxed_str())
}

#[tokio::test(start_paused = true)]
async fn a_dynamic_supervisor_removes_children_that_have_ended_for_good() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").start().await.unwrap();
    for restart in [Restart::Permanent, Restart::Transient, Restart::Temporary] {
        let it = pool.start_child(fixture.child("it").restart(restart)).await.unwrap();
        if restart == Restart::Permanent {
            pool.terminate_child("it").await.unwrap();
        } else {
            it.stop(None);
        }
        until("it is removed", async || state_of(&pool, "it").await.is_none()).await;
    }
    pool.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_full_supervisor_refuses_new_children_until_one_is_removed() {
    let fixture = Fixture::default();
    for pool in [Supervisor::dynamic("pool"), Supervisor::new("pool", Strategy::RestForOne)] {
        let pool = pool.children_max(2).start().await.unwrap();
        pool.start_child(fixture.child("a")).await.unwrap();
        pool.start_child(fixture.child("b").restart(Restart::Temporary)).await.unwrap();
        let full = pool.start_child(fixture.child("c")).await.unwrap_err();
        assert!(matches!(full, ChildError::Full { children_max: 2, .. }));
        pool.terminate_child("b").await.unwrap();
        pool.start_child(fixture.child("c")).await.unwrap();
        pool.stop().await;
    }
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn the_children_of_a_dynamic_supervisor_stop_concurrently() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").start().await.unwrap();
    let slow = Script { stop: Act::Sleep(SECOND), ..Script::default() };
    for n in 0..100 {
        pool.start_child(fixture.scripted(name(n), slow)).await.unwrap();
    }
    let asked = tokio::time::Instant::now();
    pool.stop().await;
    assert_eq!(asked.elapsed(), SECOND);
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn many_children_killed_at_once_are_all_restarted() {
    let count: usize = umbel_testkit::size(1000, 10_000);
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").intensity(count as u32, SECOND).start().await.unwrap();
    for n in 0..count {
        pool.start_child(fixture.child(name(n))).await.unwrap();
    }
    pool.cell().get_children().iter().for_each(|child| child.kill());
    until("all were restarted", async || {
        let children = pool.which_children().await.unwrap();
        children.len() == count
            && children.iter().all(|c| c.restarts == 1 && c.state == ChildState::Running)
    })
    .await;
    until("no old incarnation is left", async || fixture.alive() == count).await;
    pool.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_loop_makes_a_dynamic_supervisor_give_up() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").start().await.unwrap();
    for n in 0..10 {
        pool.start_child(fixture.child(name(n))).await.unwrap();
    }
    fail(&pool, name(3)).await;
    send(&pool, name(3), Act::Panic).await;
    pool.ended().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_hangs_does_not_delay_other_requests() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").intensity(10, SECOND).start().await.unwrap();
    let hangs = Script { stop: Act::Hang, ..Script::default() };
    pool.start_child(fixture.scripted("hangs", hangs)).await.unwrap();
    pool.start_child(fixture.child("it")).await.unwrap();
    let stopping = tokio::spawn({
        let pool = pool.clone();
        async move { pool.terminate_child("hangs").await }
    });
    until("it is being stopped", async || {
        state_of(&pool, "hangs").await == Some(ChildState::Stopping)
    })
    .await;
    let now = tokio::time::Instant::now();
    fail(&pool, "it").await;
    cell_of(&pool, "it").await;
    pool.start_child(fixture.child("another")).await.unwrap();
    assert!(now.elapsed() < SECOND);
    stopping.await.unwrap().unwrap();
    pool.stop().await;
    fixture.assert_empty().await;
}
