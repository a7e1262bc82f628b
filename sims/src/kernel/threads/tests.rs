use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use super::Thread;
use crate::check::Test;
use crate::kernel::{Caller, unsimulated};
use crate::{Fault, Faults, Plan, World};

/// A real time that is far longer than the spinning of a lock.
const PREEMPTED_FOR: Duration = Duration::from_millis(50);

/// Holds the state of each of these threads, as the thread itself does when it is preempted before its wait.
fn hold_states(threads: mpsc::Receiver<(Arc<Thread>, mpsc::Sender<()>)>) {
    for (thread, is_held) in threads {
        let _state = thread.state();
        is_held.send(()).unwrap();
        #[expect(clippy::disallowed_methods, reason = "the sleep is the preemption under test")]
        thread::sleep(PREEMPTED_FOR);
    }
}

#[test]
fn when_a_thread_is_preempted_with_its_state_locked_the_world_waits_for_it() {
    let (holder, threads) = mpsc::channel();
    thread::spawn(move || hold_states(threads));
    let program = move |holder: mpsc::Sender<_>| {
        let started = thread::spawn(|| ());
        let kernel = Caller::with(|it| Some(it.kernel.clone())).unwrap();
        let (_, thread) = kernel.threads.lock().living.last().unwrap().clone();
        let preempt = || {
            let (is_held, held) = mpsc::channel();
            holder.send((thread.clone(), is_held)).unwrap();
            held.recv().unwrap();
        };
        unsimulated(preempt);
        assert_eq!(kernel.until_deadline(), None);
        unsimulated(preempt);
        assert!(kernel.has_woken_thread());
        started.join().unwrap();
    };
    let build = |world: World| {
        let holder = holder.clone();
        let world = world.seeds(1).faults(Faults::none()).lasts(Duration::from_millis(100));
        world.workload(move |_, _| {
            let holder = holder.clone();
            async move {
                program(holder);
                Ok::<_, std::io::Error>(())
            }
        })
    };
    Test::default().run(&build).unwrap_or_else(|report| panic!("{report}"));
}

#[test]
fn blocking_work_that_is_queued_at_a_kill_stays_in_the_world() {
    const TASKS: usize = 150;
    let (report, reports) = mpsc::channel();
    let spawned = Arc::new(AtomicUsize::new(0));
    let build = |world: World| {
        let (report, spawned) = (report.clone(), spawned.clone());
        let plan = Plan::new().at(2, Fault::Kill { node: 0, down_ms: 1 });
        let world = world.seeds(2).plan(plan).lasts(Duration::from_millis(10));
        world.system(move |host, _| {
            // This is more work than the threads can begin before the kill.
            let tasks = if host.life() == 1 { TASKS } else { 0 };
            spawned.fetch_add(tasks, SeqCst);
            for report in std::iter::repeat_n(report.clone(), tasks) {
                tokio::task::spawn_blocking(move || {
                    report.send(Caller::with(|_| Some(())).is_some()).unwrap();
                    Caller::with(|it| it.sleep(Duration::from_secs(1)));
                });
            }
            async { Ok::<_, std::io::Error>(()) }
        })
    };
    Test::default().run(&build).unwrap_or_else(|report| panic!("{report}"));
    let are_simulated: Vec<_> = reports.try_iter().collect();
    assert!(are_simulated.len() >= TASKS);
    assert_eq!(are_simulated.len(), spawned.load(SeqCst), "a queued task has not run");
    assert!(!are_simulated.contains(&false), "a task has run on a thread outside the world");
}
