//! Nothing of an incarnation outlives it, and its end has the whole reason.

use std::future::pending;
use std::sync::Arc;
use std::{fmt, io};

use tokio::time::Instant;
use umbel_actors::{ChildSpec, Exit, Strategy, Supervisor, System, TellError};

use crate::scripted::{Do, Log, SECOND, code, in_time, note, settle};

/// Declares an actor that holds a resource in a child and in piped work. Each incarnation writes the
/// number of other holders into the log.
fn server(system: &System, log: &Log, resource: &Arc<()>) -> ChildSpec<umbel_actors::Address<Do>> {
    let (log, resource) = (log.clone(), Arc::downgrade(resource));
    system.supervised("server", move || {
        log.write((resource.strong_count() - 1).to_string());
        let (in_child, in_work) = (resource.upgrade(), resource.upgrade());
        let child = log.actor().on_stopped(code!(|_| drop(in_child)));
        log.actor().on_started(code!(|context| {
            context.start(child).await?;
            context.pipe_to_self(pending::<()>(), move |()| note(in_work.is_some()))
        }))
    })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_waits_for_the_children_and_the_piped_work_of_the_last_incarnation() {
    let (system, log, resource) = (System::new("test"), Log::default(), Arc::new(()));
    let child = server(&system, &log, &resource);
    let server = child.handle().clone();
    let tree = Supervisor::new("tree", Strategy::OneForOne).intensity(1_000, SECOND).child(child);
    system.supervise(tree).await.unwrap();
    for _ in 0..100 {
        let ended = server.watch();
        server.tell(Do::Fail).await.unwrap();
        ended.await;
        settle(&server).await;
    }
    assert_eq!(log.lines(), ["0"; 101]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_successor_of_a_killed_supervisor_waits_for_everything_below_it() {
    let (system, log, resource) = (System::new("test"), Log::default(), Arc::new(()));
    let parts = (system.clone(), log.clone(), Arc::downgrade(&resource));
    let inner = ChildSpec::supervisor("inner", move || {
        let child = server(&parts.0, &parts.1, &parts.2.upgrade().unwrap());
        Supervisor::new("inner", Strategy::OneForOne).child(child)
    });
    let root = Supervisor::new("root", Strategy::OneForOne).intensity(1_000, SECOND).child(inner);
    let root = system.supervise(root).await.unwrap();
    for round in 1..=50 {
        let inner = loop {
            match root.supervisor("inner").await.unwrap() {
                Some(inner) if log.lines().len() >= round && inner.snapshot().await.is_ok() => {
                    break inner;
                }
                _ => tokio::task::yield_now().await,
            }
        };
        inner.cell().kill_and_wait(None).await.unwrap();
    }
    assert!(log.lines().iter().all(|others| others == "0"), "{:?}", log.lines());
}

#[tokio::test(start_paused = true)]
async fn a_child_that_hangs_in_stopped_is_killed_and_reported() {
    let (system, log, resource) = (System::new("test"), Log::default(), Arc::new(()));
    let held = resource.clone();
    let child = log.actor().on_stopped(code!(|_| {
        let _held = held;
        pending::<()>().await
    }));
    system
        .start(log.actor().on_started(code!(|context| context.start(child).await?)))
        .await
        .unwrap();
    let report = system.shutdown(10 * SECOND).await;
    assert_eq!((Arc::strong_count(&resource), report.killed.len()), (1, 1), "{report}");
}

#[tokio::test(start_paused = true)]
async fn a_goodbye_to_a_stopping_parent_fails_at_once() {
    let (system, log) = (System::new("test"), Log::default());
    let (child, seen) = (log.actor(), log.clone());
    let parent = log.actor().on_started(code!(|context| {
        let parent = context.address().clone();
        let goodbye = child.on_stopped(code!(|_| {
            seen.write(
                matches!(parent.tell(note("bye")).await, Err(TellError::Closed(_))).to_string(),
            )
        }));
        context.start(goodbye).await?
    }));
    let (parent, begun) = (system.start(parent).await.unwrap(), Instant::now());
    let ended = parent.watch();
    parent.stop();
    ended.await;
    assert_eq!((begun.elapsed().as_secs(), log.lines()), (0, vec!["true".to_owned()]));
}

#[tokio::test(start_paused = true)]
async fn a_goodbye_to_a_failed_sibling_does_not_delay_the_restart() {
    let (system, log) = (System::new("test"), Log::default());
    let first = system.supervised("first", log.maker());
    let (address, make) = (first.handle().clone(), log.maker());
    let to = address.clone();
    let second = system.supervised("second", move || {
        let first = to.clone();
        make().on_stopped(code!(|_| drop(first.tell(note("bye")).await)))
    });
    let tree = Supervisor::new("tree", Strategy::RestForOne).child(first).child(second);
    system.supervise(tree).await.unwrap();
    let (ended, begun) = (address.watch(), Instant::now());
    address.tell(Do::Fail).await.unwrap();
    ended.await;
    settle(&address).await;
    assert_eq!(begun.elapsed().as_secs(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_piped_work_fails_the_actor() {
    let actor = System::new("test").start(Log::default().actor()).await.unwrap();
    let ended = actor.watch();
    let refresh = code!(
        |context| context.pipe_to_self(async { panic!("no price") }, |price: u8| note(price))
    );
    actor.tell(Do::Run(refresh)).await.unwrap();
    let exit = in_time(ended).await;
    assert!(matches!(&exit, Exit::Failed(why) if why.contains("no price")), "{exit}");
}

#[derive(Debug)]
struct NotSaved(io::Error);

impl fmt::Display for NotSaved {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cannot save")
    }
}

impl std::error::Error for NotSaved {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.0)
    }
}

#[tokio::test]
async fn the_exit_of_a_failed_actor_has_the_causes_of_its_error() {
    let actor = System::new("test").start(Log::default().actor()).await.unwrap();
    let (ended, error) = (actor.watch(), NotSaved(io::Error::other("the disk is full")));
    actor.tell(Do::Run(code!(|_| return Err(error.into())))).await.unwrap();
    assert_eq!(ended.await, Exit::Failed("cannot save: the disk is full".into()));
}
