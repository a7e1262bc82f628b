use std::{
    sync::{Arc, Mutex, mpsc},
    time::Duration,
};

use ractor::{Actor, ActorProcessingErr, ActorRef, RpcReplyPort};
use tokio::time::Instant;
use umbel_supervision::{
    ChildError, ChildExit, ChildSpec, ChildState, EventKind, InvalidChildSpec, Observed, Probe,
    Restart, StartError, Strategy, Supervisor, SupervisorRef,
};

use crate::fixture::{Act, Fixture, SECOND, Script, cell_of, send, state_of, until, until_state};

/// Probes once per second, with a timeout of five seconds.
const PROBE: Probe = Probe::within(Duration::from_secs(5)).every(SECOND);

async fn root(child: ChildSpec) -> SupervisorRef {
    Supervisor::new("root", Strategy::OneForOne).child(child).start().await.unwrap()
}

async fn restarts(root: &SupervisorRef) -> u64 {
    root.which_children().await.unwrap()[0].restarts
}

#[tokio::test(start_paused = true)]
async fn a_child_that_hangs_is_killed_after_the_probe_timeout_and_restarted() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").probe(PROBE)).await;
    let mut events = root.events();
    tokio::time::sleep(Duration::from_millis(500)).await;
    send(&root, "it", Act::Hang).await;
    let next_event = async |events: &mut umbel_supervision::EventStream| match events.next().await {
        Some(Observed::Event(event)) => (event.at, event.what),
        other => panic!("{other:?}"),
    };
    let within = 5 * SECOND;
    assert_eq!(next_event(&mut events).await, (6 * SECOND, EventKind::Unresponsive { within }));
    let ended = EventKind::Ended { exit: ChildExit::Unresponsive(within) };
    assert_eq!(next_event(&mut events).await, (6 * SECOND, ended));
    let restarted = EventKind::Restarted { restarts: 1 };
    assert_eq!(next_event(&mut events).await, (6 * SECOND, restarted));
    let it = root.which_children().await.unwrap().remove(0);
    assert_eq!(it.last_failure.unwrap(), "killed: it had not answered for 5s");
    assert_eq!((it.state, fixture.alive()), (ChildState::Running, 1));
    // The new incarnation is probed as well.
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(restarts(&root).await, 1);
    send(&root, "it", Act::Hang).await;
    until("it is restarted again", async || restarts(&root).await == 2).await;
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_child_is_not_killed() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").probe(PROBE)).await;
    tokio::time::sleep(1000 * SECOND).await;
    assert_eq!((restarts(&root).await, fixture.take_log()), (0, "+it".to_owned()));
    assert!(fixture.pings() > 900, "{}", fixture.pings());
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_child_that_answers_just_before_the_timeout_is_not_killed() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").probe(PROBE)).await;
    for _ in 0..100 {
        let it = send(&root, "it", Act::Sleep(Duration::from_millis(4900))).await;
        ActorRef::from(it).call(crate::fixture::TestMessage::Ping, None).await.unwrap();
    }
    assert_eq!(restarts(&root).await, 0);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_busy_child_that_works_through_a_long_queue_in_time_is_not_killed() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").probe(PROBE)).await;
    for _ in 0..20 {
        for _ in 0..400 {
            send(&root, "it", Act::Sleep(Duration::from_millis(10))).await;
        }
        tokio::time::sleep(4 * SECOND).await;
    }
    assert_eq!(restarts(&root).await, 0);
    assert!(fixture.pings() > 10);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn without_a_probe_a_child_that_hangs_is_not_killed() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it")).await;
    send(&root, "it", Act::Hang).await;
    tokio::time::sleep(3600 * SECOND).await;
    assert_eq!(state_of(&root, "it").await, Some(ChildState::Running));
    assert_eq!((restarts(&root).await, fixture.pings()), (0, 0));
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn missed_probes_count_towards_the_intensity() {
    let fixture = Fixture::default();
    let root = Supervisor::new("root", Strategy::OneForOne)
        .intensity(2, 60 * SECOND)
        .child(fixture.child("it").probe(PROBE))
        .start()
        .await
        .unwrap();
    for freezes in 1..=3 {
        send(&root, "it", Act::Hang).await;
        if freezes <= 2 {
            until("it is restarted", async || restarts(&root).await == freezes).await;
        }
    }
    root.ended().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_missed_probe_is_an_abnormal_end() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").restart(Restart::Transient).probe(PROBE)).await;
    root.start_child(fixture.child("once").restart(Restart::Temporary).probe(PROBE)).await.unwrap();
    send(&root, "it", Act::Hang).await;
    send(&root, "once", Act::Hang).await;
    until("it is restarted", async || restarts(&root).await == 1).await;
    assert_eq!(state_of(&root, "once").await, None);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_stopping_child_is_not_probed() {
    let fixture = Fixture::default();
    let slow = Script { stop: Act::Sleep(3600 * SECOND), ..Script::default() };
    let slow = fixture.scripted("it", slow).shutdown(umbel_supervision::Shutdown::Infinity);
    let root = root(slow.probe(PROBE)).await;
    let mut events = root.events();
    let tasks = || {
        let all = tokio::runtime::Handle::current().metrics().num_alive_tasks();
        all - crate::fixture::Environment::idle_tasks()
    };
    let child = crate::fixture::Environment::tasks_per_child();
    assert_eq!(tasks(), 2 + child, "the supervisor, the child, and its probes");
    let asked = Instant::now();
    root.terminate_child("it").await.unwrap();
    assert_eq!(asked.elapsed(), 3600 * SECOND);
    until("its tasks have ended", async || tasks() == 1).await;
    let stopped = EventKind::Stopped { killed: false };
    assert!(
        matches!(events.next().await, Some(Observed::Event(event)) if event.what == stopped),
        "an hour in `post_stop` is not a missed probe"
    );
    let pings = fixture.pings();
    tokio::time::sleep(100 * SECOND).await;
    assert_eq!(fixture.pings(), pings);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_pending_probe_does_not_interrupt_the_post_stop_of_a_child() {
    let fixture = Fixture::default();
    let slow = Script { stop: Act::Sleep(60 * SECOND), ..Script::default() };
    let root = root(fixture.scripted("it", slow).probe(PROBE)).await;
    // A probe is already in the mailbox when the child starts to stop.
    let it = send(&root, "it", Act::Sleep(2 * SECOND)).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    it.stop(None);
    until("it is restarted", async || restarts(&root).await == 1).await;
    assert_eq!(fixture.take_log(), "+it -it +it");
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn when_the_whole_process_was_suspended_no_child_is_killed() {
    let fixture = Fixture::default();
    let root = root(fixture.child("it").probe(PROBE)).await;
    send(&root, "it", Act::Sleep(3 * SECOND)).await;
    // A probe is pending. The clock then jumps by an hour, as it does for a suspended process.
    tokio::time::sleep(1500 * Duration::from_millis(1)).await;
    tokio::time::advance(3600 * SECOND).await;
    tokio::time::sleep(10 * SECOND).await;
    assert_eq!(restarts(&root).await, 0);
    assert!(fixture.pings() > 1);
    root.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn many_probed_children_do_not_delay_their_supervisor() {
    let fixture = Fixture::default();
    let pool = Supervisor::dynamic("pool").intensity(1000, SECOND).start().await.unwrap();
    for n in 0..umbel_testkit::size(1000, 10_000) {
        let name = Box::leak(format!("c{n}").into_boxed_str());
        pool.start_child(fixture.child(name).probe(PROBE)).await.unwrap();
    }
    let hung = 10;
    for n in 0..hung {
        send(&pool, &format!("c{n}"), Act::Hang).await;
    }
    for _ in 0..10 {
        tokio::time::sleep(SECOND).await;
        let asked = Instant::now();
        pool.which_children().await.unwrap();
        assert_eq!(asked.elapsed(), Duration::ZERO);
    }
    let restarted = pool.which_children().await.unwrap();
    assert_eq!(restarted.iter().map(|child| child.restarts).sum::<u64>(), hung);
    pool.stop().await;
    fixture.assert_empty().await;
}

#[tokio::test(start_paused = true)]
async fn a_nested_supervisor_answers_probes_while_its_children_hang() {
    let fixture = Fixture::default();
    let inner = fixture.clone();
    let sub = ChildSpec::supervisor("sub", move || {
        Supervisor::new("sub", Strategy::OneForOne).child(inner.child("a"))
    });
    let root = root(sub.probe(PROBE)).await;
    let sub = root.supervisor("sub").await.unwrap().unwrap();
    send(&sub, "a", Act::Hang).await;
    let hangs = fixture.scripted("b", Script { start: Act::Hang, ..Script::default() });
    let starting = tokio::spawn(async move { sub.start_child(hangs).await.map(drop) });
    tokio::time::sleep(100 * SECOND).await;
    assert_eq!(restarts(&root).await, 0);
    root.stop().await;
    starting.await.unwrap().unwrap_err();
    fixture.assert_empty().await;
}

/// Blocks the thread of its reader until the sender sends or is dropped.
pub(crate) type Gate = Arc<Mutex<mpsc::Receiver<()>>>;

pub(crate) fn gate() -> (mpsc::Sender<()>, Gate) {
    let (opener, gate) = mpsc::channel();
    (opener, Arc::new(Mutex::new(gate)))
}

// This test uses real time, because the paused clock does not advance while a thread is blocked.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nested_supervisor_that_hangs_is_restarted() {
    let (opener, gate) = gate();
    let root = root(
        ChildSpec::supervisor("sub", || Supervisor::dynamic("sub"))
            .probe(Probe::within(2 * SECOND).every(Duration::from_millis(10))),
    )
    .await;
    let sub = root.supervisor("sub").await.unwrap().unwrap();
    let blocks = ChildSpec::new("blocks", move |_| {
        let _ = gate.lock().unwrap().recv();
        async { Err(ractor::SpawnErr::StartupFailed("test failure".into())) }
    });
    let starting = tokio::spawn(async move { sub.start_child(blocks).await.map(drop) });
    until_state(&root, "sub", ChildState::Unresponsive).await;
    opener.send(()).unwrap();
    until("it is restarted", async || restarts(&root).await == 1).await;
    starting.await.unwrap().unwrap_err();
    let sub = root.which_children().await.unwrap().remove(0);
    assert!(sub.last_failure.unwrap().contains("had not answered for 2s"));
    root.stop().await;
}

pub(crate) struct Blocker(pub(crate) Gate);

pub(crate) enum Order {
    Block,
    Ping(RpcReplyPort<()>),
}

impl ractor::Message for Order {}

impl Actor for Blocker {
    type Msg = Order;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Order>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(())
    }

    async fn handle(
        &self,
        _: ActorRef<Order>,
        order: Order,
        (): &mut (),
    ) -> Result<(), ActorProcessingErr> {
        match order {
            Order::Block => {
                let _ = self.0.lock().unwrap().recv();
            }
            Order::Ping(reply) => reply.send(())?,
        }
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_child_that_never_awaits_is_shown_as_unresponsive_until_it_has_ended() {
    let (opener, gate) = gate();
    let root = root(
        ChildSpec::actor("it", move || (Blocker(gate.clone()), ()))
            .ping(|it| async {
                let _ = ActorRef::<Order>::from(it).call(Order::Ping, None).await;
            })
            .probe(Probe::within(2 * SECOND).every(Duration::from_millis(10))),
    )
    .await;
    let first = cell_of(&root, "it").await;
    first.send_message(Order::Block).unwrap();
    until_state(&root, "it", ChildState::Unresponsive).await;
    until("the time of a restart has passed", async || {
        root.which_children().await.unwrap()[0].state_for >= Duration::from_millis(200)
    })
    .await;
    let it = root.which_children().await.unwrap().remove(0);
    assert_eq!((it.state, it.restarts), (ChildState::Unresponsive, 0));
    assert_eq!(it.actor, Some(first.get_id().to_string()));
    assert!(root.snapshot().await.unwrap().to_string().contains("it unresponsive for"));
    opener.send(()).unwrap();
    until_state(&root, "it", ChildState::Running).await;
    assert_eq!(restarts(&root).await, 1);
    root.stop().await;
}

#[tokio::test(start_paused = true)]
async fn an_invalid_probe_is_refused() {
    async fn refused(child: impl Fn() -> ChildSpec) -> InvalidChildSpec {
        let pool = Supervisor::dynamic("pool").start().await.unwrap();
        let late = match pool.start_child(child()).await {
            Err(ChildError::Declaration { why, .. }) => why,
            other => panic!("{other:?}"),
        };
        pool.stop().await;
        match Supervisor::new("root", Strategy::OneForOne).child(child()).start().await {
            Err(StartError::Declaration { why, .. }) => assert_eq!(why, late),
            other => panic!("{other:?}"),
        }
        late
    }
    let fixture = Fixture::default();
    let mute = || ChildSpec::actor("it", || (Blocker(gate().1), ())).probe(PROBE);
    assert_eq!(refused(mute).await, InvalidChildSpec::ProbeWithoutPing);
    let hasty = || fixture.child("it").probe(Probe::within(Duration::ZERO));
    assert_eq!(refused(hasty).await, InvalidChildSpec::ProbeWithoutTime);
    let busy = || fixture.child("it").probe(PROBE.every(Duration::ZERO));
    assert_eq!(refused(busy).await, InvalidChildSpec::ProbeWithoutTime);
    fixture.assert_empty().await;
}
