//! The shutdown of a system, with a deadline and by a signal.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;
use umbel_actors::simple::ActorResult;
use umbel_actors::{
    Actor, ActorRef, Exit, Message, Myself, Shutdown, Signal, Signals, SpawnOptions, Strategy,
    Supervisor, System,
};

#[derive(Message)]
enum Never {}

/// The way in which an actor stops.
#[derive(Clone, Copy)]
enum Stop {
    AtOnce,
    Never,
}

struct Sleeper(Stop);

impl Actor for Sleeper {
    type Msg = Never;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Never>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Never>, (): &mut ()) -> ActorResult {
        match self.0 {
            Stop::AtOnce => Ok(()),
            Stop::Never => pending().await,
        }
    }
}

/// Starts a tree in which `deaf` does not stop, one actor that does not stop, and one that does.
async fn system() -> System {
    let system = System::new("test");
    let tree = Supervisor::new("orders", Strategy::OneForOne)
        .child(system.child("store", || (Sleeper(Stop::AtOnce), ())))
        .child(system.child("deaf", || (Sleeper(Stop::Never), ())).shutdown(Shutdown::Infinity));
    system.supervise(tree).await.unwrap();
    for (name, stop) in [("well", Stop::AtOnce), ("alone", Stop::Never)] {
        let options = SpawnOptions { name: Some(name.into()), ..SpawnOptions::default() };
        system.spawn_with(options, Sleeper(stop), ()).await.unwrap();
    }
    system
}

#[tokio::test(start_paused = true)]
async fn the_report_names_the_actors_that_did_not_stop_by_the_deadline() {
    let system = system().await;
    let alone = system.whereis::<Never>("alone").unwrap().to_string();
    let asked = Instant::now();
    let report = system.shutdown(Duration::from_secs(8)).await;
    let took = asked.elapsed();
    assert!((Duration::from_secs(8)..Duration::from_secs(9)).contains(&took), "{took:?}");
    assert_eq!(report.killed, [alone.clone(), "orders/deaf".into()]);
    assert_eq!((report.stopped, report.unasked, report.signal), (1, 1, None));
    let said = format!(
        "1 stopped; killed because they did not stop in time: {alone}, orders/deaf; \
         1 killed before it was their turn"
    );
    assert_eq!(report.to_string(), said);
    assert_eq!(system.top_level_actors(), 0);
}

#[tokio::test]
async fn a_signal_starts_a_shutdown_and_a_second_one_kills() {
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    // The tests may run as a background job, which ignores SIGINT until it has a handler.
    let _handler = signal(SignalKind::interrupt()).unwrap();
    let raise = |signal| {
        rustix::process::kill_process(rustix::process::getpid(), signal).unwrap();
    };
    let system = System::new("first");
    system.spawn(Sleeper(Stop::AtOnce), ()).await.unwrap();
    let mut ended = pin!(system.shutdown_on_signal(Duration::from_secs(60)));
    assert!(ended.as_mut().now_or_never().is_none(), "from now on, signals are handled");
    raise(rustix::process::Signal::TERM);
    let report = ended.await.unwrap();
    assert_eq!((report.stopped, report.signal), (1, Some(Signal::Terminate)));
    assert!(report.is_clean());

    let system = self::system().await;
    let mut ended = pin!(system.shutdown_on_signal(Duration::from_secs(3600)));
    assert!(ended.as_mut().now_or_never().is_none());
    raise(rustix::process::Signal::INT);
    // A system that is shutting down starts no actors.
    while system.spawn(Sleeper(Stop::AtOnce), ()).await.is_ok() {
        let waited = tokio::time::timeout(Duration::from_millis(1), ended.as_mut()).await;
        assert!(waited.is_err(), "the shutdown waits for actors that do not stop");
    }
    raise(rustix::process::Signal::INT);
    let report = ended.await.unwrap();
    assert_eq!(report.signal, Some(Signal::Interrupt));
    assert!(!report.is_clean());
    assert_eq!(system.top_level_actors(), 0);

    let system = System::new("last");
    let mut ended = pin!(system.shutdown_on_signal(Duration::from_secs(60)));
    assert!(ended.as_mut().now_or_never().is_none());
    system.shutdown(Duration::from_secs(1)).await;
    assert_eq!(ended.await.unwrap().signal, None, "the wait ends with its system, too");
}

/// An actor that shuts the system down in its handler.
struct Window(Arc<AtomicBool>);

#[derive(Message)]
struct Quit;

impl Actor for Window {
    type Msg = Quit;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Quit>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Quit>, Quit: Quit, (): &mut ()) -> ActorResult {
        let report = myself.system().shutdown(Duration::from_secs(60)).await;
        assert_eq!(report.stopped, 1, "the youngest actor stops first");
        Ok(())
    }

    async fn post_stop(&self, _: ActorRef<Quit>, (): &mut ()) -> ActorResult {
        self.0.store(true, Ordering::Relaxed);
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_awaits_the_shutdown_in_its_handler_stops_in_order() {
    for is_supervised in [false, true] {
        let (system, is_saved) = (System::new("test"), Arc::new(AtomicBool::new(false)));
        system.spawn(Sleeper(Stop::AtOnce), ()).await.unwrap();
        let window = if is_supervised {
            let saved = is_saved.clone();
            let child = system.child("window", move || (Window(saved.clone()), ()));
            let window = child.handle().clone();
            let tree = Supervisor::new("tree", Strategy::OneForOne).child(child);
            system.supervise(tree).await.unwrap();
            window
        } else {
            system.spawn(Window(is_saved.clone()), ()).await.unwrap()
        };
        system.spawn(Sleeper(Stop::AtOnce), ()).await.unwrap();
        let (asked, end) = (Instant::now(), window.watch());
        window.tell(Quit).await.unwrap();
        system.stopped().await;
        assert_eq!(asked.elapsed(), Duration::ZERO);
        assert_eq!(end.await, Exit::Stopped);
        assert!(is_saved.load(Ordering::Relaxed));
    }
}

/// Set in a process that ignores SIGHUP and SIGINT.
const IGNORES_SIGNALS: &str = "UMBEL_TEST_IGNORES_SIGNALS";

#[tokio::test]
async fn an_ignored_sighup_or_sigint_stays_ignored() {
    use rustix::process::{self, getpid, kill_process};
    if std::env::var_os(IGNORES_SIGNALS).is_none() {
        // Runs this test again as `nohup … &` in a script starts it.
        let again = "trap '' HUP INT; exec \"$0\" an_ignored_sighup_or_sigint_stays_ignored";
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", again]).arg(std::env::current_exe().unwrap());
        let output = shell.env(IGNORES_SIGNALS, "1").output().unwrap();
        assert!(String::from_utf8_lossy(&output.stdout).contains("ok. 1 passed;"), "{output:?}");
        return;
    }
    let mut signals = Signals::new().unwrap();
    assert!(Signal::Hangup.is_ignored() && Signal::Interrupt.is_ignored());
    for signal in [process::Signal::HUP, process::Signal::INT, process::Signal::TERM] {
        kill_process(getpid(), signal).unwrap();
    }
    assert_eq!(signals.next().await, Signal::Terminate);
    // The other two would have been reported by now, because they came first.
    assert_eq!(signals.next().now_or_never(), None);
}
