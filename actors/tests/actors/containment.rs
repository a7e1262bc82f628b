//! Bad jobs, children that end, and expired requests harm nothing else.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::sleep;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{Message, Pool, Reply, Strategy, Supervisor, System, TellError};

use crate::scripted::{Do, Log, SECOND, Scripted, capacity, code, in_time, note, settle};

/// Returns a function whose actors do not start, except for the first one.
fn starting_once() -> impl Fn() -> Scripted + Send + Sync {
    let has_started = AtomicBool::new(false);
    move || match has_started.swap(true, Ordering::Relaxed) {
        false => Scripted::default(),
        true => Scripted::default().on_started(code!(|_| return Err("no start".into()))),
    }
}

#[tokio::test(start_paused = true)]
async fn many_failed_jobs_end_a_pool_unless_it_tolerates_them() {
    for is_tolerant in [false, true] {
        let pool = Pool::new(4, Scripted::default);
        let pool = if is_tolerant { pool.tolerate_failed_jobs() } else { pool };
        let pool = System::new("test").start(pool).await.unwrap();
        (0..100).for_each(|_| pool.try_tell(Do::Fail).unwrap());
        assert_eq!(pool.ask(Do::Ping).await.is_ok(), is_tolerant);
    }
}

#[tokio::test(start_paused = true)]
async fn a_tolerant_pool_fails_if_its_worker_does_not_start_again() {
    let pool = Pool::new(1, starting_once()).tolerate_failed_jobs();
    let pool = System::new("test").start(pool).await.unwrap();
    (0..10).for_each(|_| pool.try_tell(Do::Fail).unwrap());
    in_time(pool.until_gone()).await;
}

#[tokio::test(start_paused = true)]
async fn an_expendable_child_that_stops_or_fails_too_often_is_removed_alone() {
    let strategies = [Strategy::OneForOne, Strategy::OneForAll, Strategy::RestForOne];
    let trees = strategies.map(|it| Supervisor::new("tree", it));
    for tree in trees.into_iter().chain([Supervisor::dynamic("tree")]) {
        let system = System::new("test");
        let tree = system.supervise(tree.intensity(1, 60 * SECOND)).await.unwrap();
        let mut specs = vec![system.supervised("starts-once", starting_once())];
        for name in ["stops", "fails-twice", "terminated", "fails-once"] {
            specs.push(system.supervised(name, Scripted::default));
        }
        let children: Vec<_> = specs.iter().map(|it| it.handle().clone()).collect();
        for spec in specs {
            tree.start_child(spec.expendable()).await.unwrap();
        }
        children[1].stop();
        tree.terminate_child("terminated").await.unwrap();
        for number in [0, 2, 2, 4] {
            sleep(SECOND).await;
            children[number].tell(Do::Fail).await.unwrap();
        }
        sleep(SECOND).await;
        for removed in &children[..4] {
            assert!(matches!(in_time(removed.tell(note(""))).await, Err(TellError::Closed(_))));
        }
        settle(&children[4]).await;
    }
}

mod other {
    pub(super) struct Reply<T>(pub(super) T);
}

#[derive(Message)]
enum Request {
    Serve(&'static str, Reply<()>),
    /// The derive must accept another type of that name.
    Unstash {
        opens: other::Reply<bool>,
    },
}

struct Door {
    is_open: bool,
    log: Log,
}

impl Actor for Door {
    type Message = Request;

    async fn handle(&mut self, message: Request, context: &mut Context<Self>) -> ActorResult {
        match message {
            Request::Unstash { opens } => {
                self.is_open = opens.0;
                context.unstash();
            }
            Request::Serve(name, reply) if self.is_open => {
                self.log.write(name);
                reply.send(());
            }
            Request::Serve(..) => context.stash(message)?,
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_expired_request_in_the_stash_takes_no_room_and_is_skipped_but_a_tell_is_kept() {
    let log = Log::default();
    let door = Door { is_open: false, log: log.clone() };
    let door = System::new("test").start_with(capacity(3), door).await.unwrap();
    let ask = async |name, within| door.ask_within(within, |it| Request::Serve(name, it)).await;
    door.tell(Request::Serve("told", Reply::channel().0)).await.unwrap();
    for _ in 0..10 {
        ask("expired", SECOND).await.unwrap_err();
    }
    let open = async {
        for opens in [false, true] {
            sleep(2 * SECOND).await;
            door.tell(Request::Unstash { opens: other::Reply(opens) }).await.unwrap();
        }
    };
    let (fresh, ..) =
        tokio::join!(ask("fresh", 9 * SECOND), ask("stashed twice", 3 * SECOND), open);
    assert_eq!(fresh, Ok(()));
    sleep(SECOND).await;
    assert_eq!(log.lines(), ["told", "fresh"]);
}
