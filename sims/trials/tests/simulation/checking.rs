//! A test in one call, and its report.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use umbel::Node;
use umbel::actors::tracing;
use umbel::durable::Failure;
use umbel_sims::__private::Test;
use umbel_sims::{Fault, Faults, Host, Plan, World, check, sometimes};

/// It has no `Debug`.
#[derive(Serialize, Deserialize)]
struct Sale {
    number: u32,
}

#[derive(Default)]
struct Till(Vec<u32>);

#[umbel::actor(remote)]
impl Till {
    pub fn sell(&mut self, sale: Sale, note: String) -> bool {
        tracing::info!(%note, "sold");
        self.0.push(sale.number);
        !self.0.ends_with(&[sale.number; 2])
    }

    pub fn audit(&self) {
        audit();
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Books;

#[umbel::actor(durable)]
impl Books {
    pub fn audit(&self) {
        audit();
    }
}

fn audit() {
    panic!("the balance is negative");
}

async fn server(host: Host) -> Result<Node, Failure> {
    let node = host.node().start().await?;
    TillRef::start(node.system(), Till::default()).await?.register(&node, "till").await?;
    Ok(node)
}

/// Repeats a sale whose answer is lost.
async fn client(_: Host, node: Node) -> Result<(), Failure> {
    let till = TillRef::follow(&node, "till");
    for number in 0..50 {
        let sell = || till.sell(Sale { number }, "two\nlines".into());
        if sell().await.is_err() && sell().await == Ok(false) {
            return Err("a sale was made twice".into());
        }
    }
    Ok(())
}

fn shop(world: World) -> World {
    world.nodes(1, server).workload(client).lasts(Duration::from_millis(500))
}

fn calm(world: World) -> World {
    crate::programs::calm(world).lasts(Duration::from_millis(300))
}

#[test]
fn a_failure_is_found_told_kept_and_replayed() {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("kept-{}", std::process::id()));
    let (kept, trace) = (folder.join("shop.jsonl"), folder.join("trace.json"));
    let test = Test { kept: Some(kept.clone()), trace: Some(trace.clone()), ..Test::default() };
    let report = test.run(&shop).unwrap_err();
    let head = report.lines().take(9).collect::<Vec<_>>().join("\n");
    for part in [
        r#"first: Till sell({"number":"#,
        r#""two\nlines") = true"#,
        "gets an error",
        "a second time:",
    ] {
        assert!(head.contains(part), "{part} in {report}");
    }
    assert!(report.contains(r"m0 log: INFO sold note=two\nlines"), "{report}");

    let trace: Value = serde_json::from_slice(&std::fs::read(trace).unwrap()).unwrap();
    let slices = trace["traceEvents"].as_array().unwrap().iter().filter(|it| it["ph"] == "X");
    assert_eq!(slices.filter(|it| it["name"].as_str().unwrap().contains("= false")).count(), 1);

    let seed = report.split("UMBEL_SEED=").nth(1).unwrap().split(' ').next().unwrap().parse().ok();
    for again in [Test { seed, ..Test::default() }, Test { seeds: Some(0), ..test.clone() }] {
        assert!(again.run(&shop).unwrap_err().contains("a sale was made twice"));
    }
    assert_eq!(std::fs::read_to_string(kept).unwrap().lines().count(), 1);
    test.run(&|world| calm(shop(world))).expect("a test without faults gets no kept ones");
    std::fs::remove_dir_all(folder).unwrap();
}

#[test]
fn a_check_that_is_interrupted_before_the_reduction_has_kept_its_failure() {
    let kept = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("interrupted-{}.jsonl", std::process::id()));
    let test = Test { kept: Some(kept.clone()), ..Test::default() };
    // The reduction begins with a new world.
    let interrupted = |world| {
        assert!(!kept.exists(), "interrupted");
        shop(world)
    };
    std::panic::catch_unwind(|| test.run(&interrupted)).unwrap_err();
    let only_kept = Test { seeds: Some(0), ..test };
    assert!(only_kept.run(&shop).unwrap_err().contains("a sale was made twice"));
    std::fs::remove_file(kept).unwrap();
}

#[test]
fn an_effect_of_a_durable_turn_that_runs_twice_is_found_and_the_report_says_why() {
    thread_local!(static SENT: std::cell::Cell<u32> = const { std::cell::Cell::new(0) });

    #[derive(Default, Serialize, Deserialize)]
    struct Mailer(u32);

    #[umbel::actor(durable)]
    impl Mailer {
        pub async fn send(&mut self, number: u32) {
            self.0 = number;
            assert_ne!(SENT.replace(number), number);
        }
    }

    let report = crate::programs::fails(|world| {
        calm(world).seeds(20).system(|host, system| async move {
            let durables = umbel::durable::Durables::start(&system, host.store()).await?;
            let mailer = durables.run::<Mailer>().await?.get("a");
            for number in 1..50 {
                mailer.send(number).tell().await?;
            }
            Ok::<_, Failure>(())
        })
    });
    assert!(report.lines().take(9).any(|it| it.contains("repeats a turn")), "{report}");
}

#[test]
fn a_call_that_is_repeated_after_the_callers_own_timeout_is_told_first() {
    let report = crate::programs::fails(|world| {
        calm(world).seeds(40).faults(Faults::Random(0)).system(|_, system| async move {
            let till = TillRef::start(&system, Till::default()).await?;
            for number in 0..50 {
                let sell = || till.sell(Sale { number }, String::new());
                if tokio::time::timeout(Duration::from_millis(100), sell()).await.is_err() {
                    assert!(sell().await?, "a sale was made twice");
                }
            }
            Ok::<_, Failure>(())
        })
    });
    assert!(report.lines().take(9).any(|it| it.contains("a second time: Till sell")), "{report}");
}

#[test]
fn a_panic_anywhere_fails_a_check_unless_it_is_allowed() {
    for place in ["an actor", "a durable turn", "a task", "the first start"] {
        let build = move |world| {
            calm(world).system(move |host, system| async move {
                match place {
                    "an actor" => {
                        TillRef::start(&system, Till::default()).await?.audit().tell().await?
                    }
                    "a durable turn" => {
                        let durables =
                            umbel::durable::Durables::start(&system, host.store()).await?;
                        durables.run::<Books>().await?.get("a").audit().await.unwrap_err();
                    }
                    "a task" => drop(tokio::spawn(async { audit() })),
                    _ if host.life() == 1 => audit(),
                    _ => {}
                }
                Ok::<_, Failure>(())
            })
        };
        let report =
            Test::default().run(&|it| build(it).allow_panics("checking")).expect_err(place);
        assert!(
            ["no-panic", "checking.rs", "is negative"].iter().all(|it| report.contains(it)),
            "{report}"
        );
        Test::default().run(&|it| build(it).allow_panics("is negative")).expect(place);
        assert!(build(World::new(0)).run().ok, "{place}");
    }
}

#[test]
fn an_assertion_in_an_invariant_is_reported_with_its_seed() {
    let build = |world| {
        calm(world).nodes(1, server).finally("audit", |_| {
            audit();
            Ok(())
        })
    };
    let report = Test::default().run(&build).unwrap_err();
    assert!(
        report.contains("seed=0 invariant=audit") && report.contains("is negative"),
        "{report}"
    );
}

#[test]
fn a_task_a_hash_map_a_random_id_and_the_time_raise_no_alarm() {
    check(|world| {
        let world = calm(world).plan(Plan::new().at(100, Fault::Leave { node: 0, down_ms: 1 }));
        world.system(|host, _| async move {
            tokio::spawn(std::future::pending::<()>());
            let map: HashMap<_, _> = (0..9).zip(0..).collect();
            host.note(format_args!(
                "{map:?} {:?} {:?}",
                getrandom_03::u64(),
                SystemTime::UNIX_EPOCH.elapsed()?
            ));
            Ok::<_, Failure>(())
        })
    });
}

#[test]
fn the_summary_names_what_was_not_exercised_and_a_condition_must_hold_once() {
    let run = |nodes| {
        Test::default().run(&move |world| {
            calm(shop(world)).invariant("count", move |it| {
                sometimes!(it.nodes.len() == nodes && it.now.as_secs() == 0, "all are up");
                Ok(())
            })
        })
    };
    let summary = run(2).unwrap();
    for part in ["2 seeds", "never ran: Till::audit\n", "interrupted: Till::sell\n", "any work: 2"]
    {
        assert!(summary.contains(part), "{part} in {summary}");
    }
    assert!(run(3).unwrap_err().contains("never held: all are up"));
}

#[test]
fn a_test_that_would_try_nothing_is_refused() {
    let refusal = |build: fn(World) -> World| Test::default().run(&build).unwrap_err();
    assert!(refusal(|_| shop(World::new(1))).contains("all seeds would be equal"));
    assert!(refusal(|world| shop(world).seeds(0)).contains("at least one seed"));
    let slow = |world: World| {
        let start = |host| async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            server(host).await
        };
        world.seeds(2).nodes(1, start).workload(client).lasts(Duration::from_millis(300))
    };
    assert!(refusal(slow).contains("raise `World::lasts`"));
    assert!(refusal(|world| world).contains("World::nodes"));
}
