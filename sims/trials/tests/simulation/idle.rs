//! Machines that have nothing to do.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::unix::pipe;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::sleep;
use umbel::durable::Failure;
use umbel_sims::{Fault, Host, Plan, World};

use crate::programs::{calm, passes};

const MS: Duration = Duration::from_millis(1);

/// Runs two programs on machines without a node, which have no other timers. A client waits for the first.
fn beside<A, B>(world: World, first: fn(Host) -> A, second: fn(Host) -> B) -> World
where
    A: Future<Output = Result<(), Failure>> + Send + 'static,
    B: Future<Output = Result<(), Failure>> + Send + 'static,
{
    #[derive(Default)]
    struct Done(bool);

    let world = calm(world).outside("first", move |host, _| async move {
        first(host.clone()).await?;
        host.oracle::<Done>().lock().0 = true;
        std::future::pending::<Result<(), Failure>>().await
    });
    let world = world.outside("second", move |host, _| async move {
        second(host).await?;
        std::future::pending::<Result<(), Failure>>().await
    });
    world.workload(|host, _| async move {
        while !host.oracle::<Done>().lock().0 {
            sleep(500 * MS).await;
        }
        Ok::<_, Failure>(())
    })
}

#[test]
fn an_idle_machine_is_not_run_and_its_timers_are_exact() {
    let sleeper = |host: Host| async move {
        for ms in [1, 63, 64, 4_097, 20_001] {
            let began = host.now();
            sleep(ms * MS).await;
            assert_eq!(host.now() - began, ms * MS);
        }
        let parks = Handle::current().metrics().worker_park_count(0);
        assert!(parks < 1_000, "the runtime has run {parks} times");
        Ok(())
    };
    passes(|world| beside(world, sleeper, |_| async { Ok(()) }));
}

#[test]
fn a_task_that_another_machine_wakes_runs_in_the_next_step() {
    let waiter = |host: Host| async move {
        let notify = host.oracle::<Arc<Notify>>().lock().clone();
        notify.notified().await;
        assert_eq!(host.now(), 1_235 * MS);
        Ok(())
    };
    let waker = |host: Host| async move {
        sleep(1_234 * MS).await;
        host.oracle::<Arc<Notify>>().lock().notify_one();
        Ok(())
    };
    passes(|world| beside(world, waiter, waker));
}

#[test]
fn a_real_pipe_wakes_an_idle_machine() {
    let reader = |host: Host| async move {
        let (sender, mut receiver) = pipe::pipe()?;
        *host.oracle().lock() = Some(std::fs::File::from(sender.into_blocking_fd()?));
        receiver.read_u8().await?;
        assert!(host.now() <= 1_335 * MS, "{:?}", host.now());
        Ok(())
    };
    let writer = |host: Host| async move {
        sleep(1_234 * MS).await;
        let mut file = host.oracle::<Option<std::fs::File>>().lock().take().unwrap();
        Ok(std::io::Write::write_all(&mut file, &[1])?)
    };
    passes(|world| beside(world, reader, writer));
}

#[test]
fn packets_reach_idle_machines_without_a_delay() {
    passes(|world| {
        let world = calm(world).outside("echo", |_, listener| async move {
            let (mut stream, _) = listener.accept().await?;
            let (mut incoming, mut outgoing) = stream.split();
            tokio::io::copy(&mut incoming, &mut outgoing).await?;
            std::future::pending::<std::io::Result<()>>().await
        });
        world.workload(|host, _| async move {
            let mut stream = TcpStream::connect("echo:80").await?;
            let mut quick = 0;
            for _ in 0..50 {
                sleep(123 * MS).await;
                let began = host.now();
                stream.write_u8(1).await?;
                stream.read_u8().await?;
                quick += u32::from(host.now() - began <= 6 * MS);
            }
            // One packet in fifty meets a queue.
            assert!(quick > 40, "{quick}");
            Ok::<_, Failure>(())
        })
    });
}

#[test]
fn a_fault_and_a_restart_keep_their_times_in_an_idle_world() {
    let world = World::new(0).system(|host, _| async move {
        host.oracle::<Vec<Duration>>().lock().push(host.now());
        Ok::<_, Failure>(())
    });
    let world = world.finally("restarts", |snapshot| {
        let starts = snapshot.oracle::<Vec<Duration>>().lock().clone();
        let deaths: Vec<_> = snapshot.deaths.values().copied().collect();
        let is_exact = deaths == [1_234 * MS] && starts[1] - starts[0] == 1_555 * MS;
        if is_exact { Ok(()) } else { Err(format!("{deaths:?} {starts:?}")) }
    });
    let outcome =
        world.plan(Plan::new().at(1_234, Fault::Kill { node: 0, down_ms: 321 })).run_once();
    assert!(outcome.ok, "{outcome}");
}
