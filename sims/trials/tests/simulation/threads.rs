//! Threads, blocking work and real files in a world.

#![expect(
    clippy::disallowed_methods,
    reason = "the sleeps and the clock of threads are under test"
)]

use std::collections::BTreeSet;
use std::fs::File;
use std::sync::{Arc, Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use tokio::task::spawn_blocking;
use umbel::durable::Failure;
use umbel_sims::{Fault, Host, Operation, Plan, World};

use crate::programs::{both, calm, fails, passes};

const TICK: Duration = Duration::from_millis(5);

#[test]
fn blocking_work_waits_for_a_task_and_uses_files() {
    both(|| async {
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let waiting = spawn_blocking(|| receiver.blocking_recv());
        let folder = tempfile::tempdir()?;
        tokio::fs::write(folder.path().join("receipt"), "paid").await?;
        tokio::time::sleep(TICK).await;
        sender.send(tokio::fs::read_to_string(folder.path().join("receipt")).await?)?;
        assert_eq!(waiting.await??, "paid");
        Ok(())
    });
}

#[test]
fn threads_share_a_lock_time_out_and_are_joined() {
    both(|| async {
        let count = Mutex::new(0);
        let add = || {
            let mut count = count.lock().unwrap();
            thread::sleep(TICK);
            *count += 1;
        };
        thread::scope(|scope| (0..3).for_each(|_| drop(scope.spawn(add))));
        assert_eq!(*count.lock().unwrap(), 3);
        let (_sender, receiver) = mpsc::channel::<()>();
        let waited = thread::spawn(move || receiver.recv_timeout(TICK)).join().unwrap();
        assert_eq!(waited, Err(mpsc::RecvTimeoutError::Timeout));
        Ok(())
    });
}

#[test]
fn a_thread_sleeps_by_the_time_of_the_world() {
    passes(|world| {
        calm(world).workload(|host, _| async move {
            let began = Instant::now();
            spawn_blocking(|| thread::sleep(Duration::from_secs(5))).await?;
            assert_eq!((host.now().as_secs(), began.elapsed().as_secs()), (5, 5));
            Ok::<_, Failure>(())
        })
    });
}

#[test]
fn the_seed_alone_orders_threads_even_if_another_test_takes_their_lock() {
    let outside = Arc::new(Mutex::new(()));
    let order = |seed| {
        let outside = outside.clone();
        let world = calm(World::new(seed)).system(move |host, _| {
            for name in ["a", "b", "c"] {
                let (host, outside) = (host.clone(), outside.clone());
                thread::spawn(move || {
                    (0..5_000).for_each(|_| drop(outside.lock()));
                    host.note(format_args!("thread {name}"));
                });
            }
            async { Ok::<_, Failure>(()) }
        });
        let lines = world.keep_lines().run_once().lines;
        lines.iter().filter_map(|it| Some(it.split_once("thread ")?.1)).collect::<String>()
    };
    let orders = || (0..20).map(order).collect::<Vec<_>>();
    let [first, second] =
        thread::scope(|it| [it.spawn(orders), it.spawn(orders)].map(|it| it.join().unwrap()));
    assert_eq!(first, second);
    assert!(BTreeSet::from_iter(first).len() >= 4);
}

#[test]
fn a_panic_and_a_log_of_blocking_work_are_in_the_report() {
    let report = fails(|world| {
        calm(world).system(|_, _| async {
            spawn_blocking(|| {
                umbel::actors::tracing::info!("resizing");
                panic!("the image is empty");
            });
            Ok::<_, Failure>(())
        })
    });
    assert!(
        report.contains("the image is empty") && report.contains("m0 log: INFO resizing"),
        "{report}"
    );
}

#[test]
fn a_kill_stops_threads_and_ends_locks_and_only_a_new_disk_loses_files() {
    let program = |host: Host, _| async move {
        let path = host.directory().join("lock");
        assert_eq!(path.exists(), host.life() == 2);
        let file = File::create(path)?;
        file.try_lock().unwrap();
        *host.oracle().lock() = host.life();
        thread::spawn(move || {
            let _file = file;
            while !host.faults_are_over() {
                assert_eq!(*host.oracle::<u32>().lock(), host.life());
                thread::sleep(TICK);
            }
        });
        Ok::<_, Failure>(())
    };
    let plan = Plan::new().at(20, Fault::Kill { node: 0, down_ms: 1 });
    let plan = plan.at(60, Operation::ReplaceDisk { node: 0, down_ms: 1 });
    passes(|world| {
        calm(world).system(program).plan(plan.clone()).finally("restarts", |it| {
            assert_eq!(*it.oracle::<u32>().lock(), 3);
            Ok(())
        })
    });
}

#[test]
fn a_process_with_threads_runs_its_destructors_when_it_leaves() {
    let program = |host: Host, _| async move {
        assert!(tokio::fs::read_dir(host.directory()).await?.next_entry().await?.is_none());
        let file = tempfile::NamedTempFile::new_in(host.directory())?;
        tokio::spawn(async { (file, std::future::pending::<()>().await) });
        Ok::<_, Failure>(())
    };
    let plan = Plan::new().at(50, Operation::Restart { node: 0, down_ms: 1 });
    passes(|world| calm(world).system(program).plan(plan.clone()));
}

#[test]
fn a_loop_that_waits_for_the_clock_ends() {
    both(|| async {
        let began = Instant::now();
        while began.elapsed() < TICK * 4 {}
        tokio::time::sleep(TICK).await;
        assert!(Instant::now() > began + TICK * 4);
        Ok(())
    });
}

#[test]
fn the_summary_names_a_thread_that_never_ends() {
    let program = |_, _| async {
        thread::Builder::new()
            .spawn(|| {
                loop {
                    thread::sleep(TICK)
                }
            })
            .map(drop)
    };
    assert!(passes(|world| calm(world).system(program)).contains("a thread did not end"));
}

#[test]
fn a_kill_within_the_overwriting_of_a_file_is_found() {
    let program = |host: Host, _| async move {
        let path = host.directory().join("state");
        assert_ne!(tokio::fs::read(&path).await.ok(), Some(Vec::new()), "the file is torn");
        for _ in 0..20 {
            tokio::fs::write(&path, "state").await?;
        }
        Ok::<_, Failure>(())
    };
    assert!(fails(|world| world.lasts(TICK * 20).system(program)).contains("the file is torn"));
}

#[test]
fn a_program_that_exits_does_not_pass() {
    if std::env::var_os("TEST_EXITS").is_some() {
        async fn exits() -> Result<(), Failure> {
            std::process::exit(0)
        }
        passes(|world| calm(world).seeds(1).system(|_, _| exits()));
        return;
    }
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    let ended =
        test.arg("a_program_that_exits_does_not_pass").env("TEST_EXITS", "1").output().unwrap();
    assert!(
        !ended.status.success() && String::from_utf8_lossy(&ended.stderr).contains("process::exit")
    );
}
