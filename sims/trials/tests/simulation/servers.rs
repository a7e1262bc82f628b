//! Programs that serve HTTP, and call services outside their cluster.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::oneshot::Receiver;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{sleep, timeout};
use umbel::durable::Failure;
use umbel::{Node, Signal, hosting};
use umbel_sims::{Fault, Host, Operation, Plan, ProcessFault, World, sometimes};

use crate::programs::{calm, fails, http_client, passes};

const SECOND: Duration = Duration::from_secs(1);

/// A client pays ten orders, and repeats each request that fails. The provider charges once for each key.
fn payments(world: World, key: fn(u32, u32) -> u32) -> World {
    let world = world.seeds(12).lasts(SECOND).nodes(1, |host| host.node().start());
    let world = world.outside("pay.example", |host, listener| {
        let charge =
            move |key: String| async move { _ = host.oracle::<BTreeSet<_>>().lock().insert(key) };
        axum::serve(listener, Router::new().route("/charges", post(charge)))
    });
    world.workload(move |host, _| async move {
        let (client, mut failures) = (http_client(), 0);
        for order in 0..10 {
            let request = || client.post("http://pay.example/charges").timeout(SECOND);
            while request().body(key(order, failures).to_string()).send().await.is_err() {
                failures += 1;
            }
        }
        sometimes!(failures > 0, "a charge is repeated");
        if host.oracle::<BTreeSet<String>>().lock().len() == 10 {
            Ok(())
        } else {
            Err("charged twice")
        }
    })
}

#[test]
fn a_retry_under_a_new_key_is_found_by_default_and_one_under_the_same_key_passes() {
    let report = fails(|world| payments(world, |order, failures| order + failures));
    for part in ["charged twice", "m1 http: to m2: POST /charges", "m2 http: to m1: 200 OK"] {
        assert!(report.contains(part), "{part} in {report}");
    }
    passes(|world| payments(world, |order, _| order));
}

#[test]
fn an_answer_is_late_or_lost_after_its_work_was_done() {
    for fault in [ProcessFault::lost_answers(50), ProcessFault::late_answers(50, 2_000)] {
        let world = payments(World::new(1), |order, failures| order + failures);
        let outcome = world.plan(Plan::new().at(0, fault)).run().to_string();
        let head = outcome.lines().take(5).collect::<String>();
        for part in ["charged twice", "m2 http: the answer to POST /charges of m1 is l"] {
            assert!(head.contains(part), "{part} in {outcome}");
        }
    }
}

#[test]
fn a_program_reaches_no_real_listener_and_the_summary_says_why() {
    let real = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = real.local_addr().unwrap();
    let summary = passes(|world| {
        calm(world).workload(move |_, _| async move {
            assert!(UdpSocket::bind("127.0.0.1:0").await.is_err());
            assert_eq!(
                TcpStream::connect(address).await.unwrap_err().kind(),
                ErrorKind::ConnectionRefused
            );
            assert!(std::net::TcpStream::connect(address).is_err());
            let on_thread = move || std::net::TcpStream::connect_timeout(&address, SECOND / 100);
            assert!(tokio::task::spawn_blocking(on_thread).await?.is_err());
            assert!(std::process::Command::new("true").status().is_err());
            // `/etc/hosts` usually has this name.
            assert!(tokio::net::lookup_host("ip6-localhost:80").await.is_err());
            Ok::<_, Failure>(())
        })
    });
    real.set_nonblocking(true).unwrap();
    assert_eq!(real.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    assert!(summary.contains("no UDP"), "{summary}");
}

fn echo(world: World, address: &'static str) -> World {
    calm(world).lasts(3 * SECOND).system(move |_, _| async move {
        // A port is free again as soon as its listener is closed.
        drop(TcpListener::bind(address).await?);
        let listener = TcpListener::bind(address).await?;
        tokio::spawn(async move {
            let (mut from, mut to) = listener.accept().await?.0.into_split();
            tokio::io::copy(&mut from, &mut to).await
        });
        Ok::<_, Failure>(())
    })
}

#[test]
fn a_listener_on_loopback_refuses_other_machines_and_the_report_says_so() {
    let connect = |_, _| async {
        sleep(SECOND).await;
        TcpStream::connect("n0:7").await.map(drop)
    };
    let report = fails(|world| echo(world, "127.0.0.1:7").workload(connect));
    assert!(report.contains("serves port 7 only on loopback"), "{report}");
}

#[test]
fn a_kill_closes_a_connection_a_power_loss_leaves_it_silent_and_a_lost_answer_resets_it() {
    let cases = [
        (
            Plan::new().at(500, Fault::Kill { node: 0, down_ms: 9_000 }),
            &[ErrorKind::UnexpectedEof, ErrorKind::BrokenPipe][..],
        ),
        (Plan::new().at(500, Fault::PowerLoss { node: 0, down_ms: 9_000 }), &[ErrorKind::TimedOut]),
        (Plan::new().at(500, ProcessFault::lost_answers(100)), &[ErrorKind::ConnectionReset]),
    ];
    for (plan, expected) in cases {
        let client = move |_, _| async move {
            let mut stream = TcpStream::connect("n0:7").await?;
            sleep(SECOND).await;
            stream.write_u8(1).await?;
            let read = timeout(SECOND, stream.read_u8()).await.unwrap_or_else(|it| Err(it.into()));
            assert!(expected.contains(&read.unwrap_err().kind()));
            Ok::<_, Failure>(())
        };
        passes(|world| echo(world, "[::]:7").workload(client).plan(plan.clone()));
    }
}

#[test]
fn hosts_serve_their_probes_and_leave_at_the_signal_of_a_restart() {
    async fn server(host: Host) -> Result<Node, Failure> {
        let hosted = hosting::Host::builder(host.node()).probes("0.0.0.0:9000").start().await?;
        let node = hosted.node().clone();
        tokio::spawn(async move {
            assert!(hosted.run().await.unwrap().is_clean());
            *host.oracle::<u32>().lock() += 1;
        });
        Ok(node)
    }
    let client = |host: Host, _| async move {
        host.wait_for_end_of_faults().await;
        assert_eq!(*host.oracle::<u32>().lock(), 2);
        while http_client().get("http://n1:9000/readyz").send().await?.status() != 200 {}
        Ok::<_, Failure>(())
    };
    let plan = Plan::new().at(50, Operation::RollingRestart { down_ms: 10 });
    passes(|world| {
        calm(world).nodes(2, server).workload(client).plan(plan.clone()).check_operations()
    });
}

#[test]
fn a_program_that_ignores_its_signal_does_not_leave_clean() {
    let ignoring = |world| {
        let plan = Plan::new().at(50, Operation::Restart { node: 0, down_ms: 1 });
        calm(world).seeds(1).plan(plan).system(|_, _| async {
            tokio::spawn(Signal::next());
            Ok::<_, Failure>(())
        })
    };
    let outcome = ignoring(World::new(1)).check_operations().run_once();
    for text in [outcome.to_string(), passes(ignoring)] {
        assert!(
            text.contains("is killed 30s after SIGTERM, because its system has not stopped"),
            "{text}"
        );
    }
}

#[test]
fn a_service_that_ends_fails_the_run() {
    let report =
        fails(|world| calm(world).outside("mail.example:25", |_, _| async { Err("no disk") }));
    assert!(report.contains("the service mail.example has ended: no disk"), "{report}");
}

#[test]
fn a_client_without_a_timeout_outlasts_a_power_loss_as_on_linux() {
    let server = |_, _| async {
        let router = Router::new().route("/", post(|| sleep(SECOND)));
        tokio::spawn(axum::serve(TcpListener::bind("0.0.0.0:80").await?, router).into_future());
        Ok::<_, Failure>(())
    };
    let client = |_, _| async {
        while http_client().post("http://n0/").send().await.is_err() {}
        Ok::<_, Failure>(())
    };
    // The first loses the request to connect, and the second the answer.
    for at_ms in [0, 500] {
        let plan = Plan::new().at(at_ms, Fault::PowerLoss { node: 0, down_ms: 400 });
        let outcome =
            World::new(1).lasts(SECOND).system(server).workload(client).plan(plan).run_once();
        assert!(outcome.ok, "{outcome}");
    }
}

#[test]
fn a_program_that_ignores_its_signal_runs_no_destructors() {
    let world = calm(World::new(1)).system(|host, _| async move {
        let (held, lock) = tokio::sync::oneshot::channel::<()>();
        tokio::spawn(
            async move { (held, Signal::next().await, std::future::pending::<()>().await) },
        );
        host.oracle::<Vec<Receiver<()>>>().lock().push(lock);
        Ok::<_, Failure>(())
    });
    let world = world.finally("stale-lock", |it| {
        match it.oracle::<Vec<Receiver<()>>>().lock()[0].try_recv() {
            Err(TryRecvError::Empty) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let outcome =
        world.plan(Plan::new().at(50, Operation::Restart { node: 0, down_ms: 1 })).run_once();
    assert!(outcome.ok, "{outcome}");
}

#[test]
fn a_server_that_does_not_start_is_named_with_the_client_that_waits_for_it() {
    let world =
        calm(World::new(1)).settles_within(SECOND).system(|_, _| async { Err("unknown field") });
    let outcome = world.workload(|_, _| std::future::pending::<Result<(), Failure>>()).run_once();
    assert!(outcome.violations[0].what.contains("unknown field"), "{outcome}");
}
