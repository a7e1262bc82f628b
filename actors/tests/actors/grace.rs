//! A shutdown gives long calls and piped work a part of its deadline.

use std::future::pending;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use umbel_actors::simple::Pool;
use umbel_actors::{Address, ChildSpec, Shutdown, Strategy, Supervisor, System};

use crate::scripted::{Do, Log, SECOND, code, in_time, note};

const HOSTS: [&str; 4] = ["alone", "pool", "tree", "pool in a tree"];

async fn start(host: &str, system: &System, log: &Log) -> Address<Do> {
    let log = log.clone();
    match host {
        "alone" => system.start(log.actor()).await.unwrap(),
        "pool" => system.start(Pool::new(1, log.maker())).await.unwrap(),
        "tree" => in_tree(system, system.supervised("it", log.maker())).await,
        _ => in_tree(system, system.supervised("it", move || Pool::new(1, log.maker()))).await,
    }
}

async fn in_tree(system: &System, child: ChildSpec<Address<Do>>) -> Address<Do> {
    let address = child.handle().clone();
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    address
}

/// Returns a message whose piped work takes `time`, and results in `next`.
fn piped(time: Duration, next: Do) -> Do {
    Do::Run(code!(|context| context.pipe_to_self(sleep(time), |()| next)))
}

/// Returns a message whose piped work brings the next one before the actor has finished with it.
fn prefetch() -> Do {
    Do::Run(code!(|context| {
        context.pipe_to_self(async {}, |()| prefetch());
        sleep(SECOND / 10).await
    }))
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_finishes_a_long_call_and_a_chain_of_piped_work() {
    for host in HOSTS {
        for job in [Do::Work(40 * SECOND), piped(20 * SECOND, piped(20 * SECOND, note("worked")))] {
            let (system, log, begun) = (System::new("test"), Log::default(), Instant::now());
            start(host, &system, &log).await.tell(job).await.unwrap();
            let report = system.shutdown(120 * SECOND).await;
            assert!(report.is_clean(), "{host}: {report}");
            assert_eq!((log.count("worked"), begun.elapsed().as_secs()), (1, 40), "{host}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn endless_work_is_reported_and_leaves_older_actors_their_time() {
    let endless = 100_000 * SECOND;
    for (host, deadline) in
        HOSTS.into_iter().flat_map(|it| [(it, 60 * SECOND), (it, Duration::MAX)])
    {
        for (job, cancelled) in
            [(Do::Work(endless), 0), (piped(endless, note("never")), 1), (prefetch(), 1)]
        {
            let (system, log) = (System::new("test"), Log::default());
            let writer = in_tree(&system, system.supervised("writer", log.maker())).await;
            let buffer = log.actor().on_stopped(code!(|_| writer.tell(Do::Work(SECOND)).await?));
            system.start(buffer).await.unwrap();
            start(host, &system, &log).await.tell(job).await.unwrap();
            let report = in_time(system.shutdown(deadline)).await;
            assert!(!report.is_clean() && log.lines() == ["worked"], "{host}: {report}");
            // A supervisor can stop the actor just after a result has arrived.
            assert_eq!(
                report.cancelled.len() as u64 + report.lost_messages,
                cancelled,
                "{host}: {report}"
            );
            assert_eq!(report.killed.is_empty(), cancelled == 1, "{host}: {report}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_extend_a_limit_that_was_set() {
    let (system, begun) = (System::new("test"), Instant::now());
    let child = system.supervised("it", Log::default().maker()).shutdown(Shutdown::DEFAULT);
    in_tree(&system, child).await.tell(Do::Work(20 * SECOND)).await.unwrap();
    assert_eq!(system.shutdown(120 * SECOND).await.killed, ["tree/it"]);
    assert_eq!(begun.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn background_work_delays_no_shutdown_and_a_job_no_plain_drain() {
    let (system, log, begun) = (System::new("test"), Log::default(), Instant::now());
    let poll = code!(|context| {
        let wait = || piped(9 * SECOND, note(1));
        context.pipe_to_self(async {}, move |()| wait());
        context.send_to_self(Do::Run(code!(|context| context.send_after(SECOND / 2, wait()))));
        context.address().tell(wait()).await?
    });
    let poller = system.start(log.actor().on_started(poll)).await.unwrap();
    let listen = code!(|context| context.pipe_in_background(pending::<u8>(), note));
    poller.tell(Do::Run(listen)).await.unwrap();
    let drained = start("alone", &system, &log).await;
    drained.tell(piped(9 * SECOND, note(2))).await.unwrap();
    drained.drain();
    sleep(SECOND).await;
    assert_eq!(system.shutdown(120 * SECOND).await.to_string(), "1 stopped");
    assert_eq!(begun.elapsed(), SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_waits_for_the_background_work_that_stashed_messages_need() {
    // The result arrives before the message is stashed, or after that.
    for seconds in [1, 3] {
        let (system, log) = (System::new("test"), Log::default());
        let loaded = Do::Run(code!(|context| context.unstash()));
        let load = code!(|context| context.pipe_to_self(sleep(seconds * SECOND), |()| loaded));
        let actor = system.start(log.actor().on_started(load)).await.unwrap();
        actor.tell(Do::Work(2 * SECOND)).await.unwrap();
        actor.tell(Do::Run(code!(|context| context.stash(note("stashed"))?))).await.unwrap();
        assert!(system.shutdown(30 * SECOND).await.is_clean());
        assert_eq!(log.lines(), ["worked", "stashed"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_finishes_the_work_that_is_piped_for_a_timer_of_started() {
    let (system, log) = (System::new("test"), Log::default());
    let flush = code!(|context| context.send_after(SECOND, piped(2 * SECOND, note("written"))));
    system.start(log.actor().on_started(flush)).await.unwrap();
    sleep(2 * SECOND).await;
    assert!(system.shutdown(30 * SECOND).await.is_clean());
    assert_eq!(log.lines(), ["written"]);
}
