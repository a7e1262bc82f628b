//! Restarts and failures of all supervised children of an application under load.
//!
//! The children come from the reading that `umbel tree` shows, so a new one needs no change here.

mod shop;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use umbel::App;
use umbel::ractor::ActorCell;
use umbel::supervision::SupervisorSnapshot;
use umbel_testkit::agents::MINUTE;
use umbel_testkit::size;

use self::shop::Shop;
use crate::machine::{Machine, on_machines, on_machines_for, stop};

/// The time after a fault in which it spreads, and the observer forgets its earlier answers.
const SPREAD: Duration = Duration::from_secs(1);

const END: &str = "all children have failed";

/// Returns the answer of the node's observer.
async fn ask(app: &App, mut request: Value) -> Value {
    (request["v"], request["node"]) = (1.into(), app.node().id().name.as_str().into());
    let answer = app.node().observer().unwrap().ask(&request.to_string()).await;
    serde_json::from_str(&answer).unwrap()
}

async fn rows(app: &App, view: &str, table: &str) -> Vec<Value> {
    let answer = ask(app, json!({ "get": view, "all": true, "whole": true })).await;
    assert!(answer["error"].is_null(), "{answer}");
    answer["data"][table].as_array().cloned().unwrap_or_default()
}

async fn children(app: &App) -> Vec<Value> {
    let mut tree = rows(app, "tree", "tree").await;
    tree.retain(|it| it["depth"].as_u64() > Some(0));
    tree
}

/// Returns the rules that make `umbel status --check` fail.
async fn findings(app: &App) -> Vec<String> {
    let findings = rows(app, "status", "attention").await;
    findings.iter().map(|it| it["rule"].as_str().unwrap().to_owned()).collect()
}

/// Returns a path without the epoch, which each new holding changes.
fn family(child: &Value) -> String {
    child["path"].as_str().unwrap().split('@').next().unwrap().to_owned()
}

/// Returns the running children of all trees, each with its path.
async fn actors(app: &App) -> Vec<(String, ActorCell)> {
    fn add(
        all: &mut Vec<(String, ActorCell)>,
        path: &str,
        of: &ActorCell,
        seen: &SupervisorSnapshot,
    ) {
        for actor in of.get_children() {
            let id = Some(actor.get_id().to_string());
            let Some(child) = seen.children.iter().find(|it| it.actor == id) else { continue };
            let path = format!("{path}/{}", child.name);
            if let Some(nested) = &child.supervisor {
                add(all, &path, &actor, nested);
            }
            all.push((path, actor));
        }
    }

    let mut all = Vec::new();
    for tree in app.system().trees(usize::MAX).0 {
        if let Ok(seen) = tree.snapshot().await {
            add(&mut all, tree.name(), &tree.cell(), &seen);
        }
    }
    all.sort_by(|one, other| one.0.cmp(&other.0));
    all
}

/// Kills an actor, and its children in the order of their start. ractor would order them by the hashes of their ids, which
/// differ between two runs in one process.
fn kill_tree(actor: &ActorCell) {
    actor.kill();
    let mut children = actor.get_children();
    children.sort_by_key(|it| it.get_id().pid());
    for child in &children {
        kill_tree(child);
    }
}

async fn until_healed(shop: &Shop, after: &str) {
    sleep(SPREAD).await;
    shop.until_all_works(after).await;
    let began = Instant::now();
    while let Some(child) = children(&shop.app).await.iter().find(|it| it["state"] != "running") {
        assert!(began.elapsed() < MINUTE, "after {after}: {child}");
        sleep(SPREAD).await;
    }
    assert!(!findings(&shop.app).await.contains(&"no_holder".to_owned()), "after {after}");
}

/// Restarts each child of this node, and kills it. Returns their families.
async fn disturb_each_child(shop: &Shop) -> BTreeSet<String> {
    let (app, mut done) = (&shop.app, BTreeSet::new());
    while let Some(child) = children(app).await.into_iter().find(|it| !done.contains(&family(it))) {
        done.insert(family(&child));
        let path = child["path"].as_str().unwrap();
        let answer = ask(app, json!({ "change": "restart", "name": path, "confirm": path })).await;
        assert_eq!(answer["error"].is_null(), child["restart"] != "temporary", "{answer}");
        until_healed(shop, &format!("the restart of {path}")).await;

        // A worker of entities ends by itself if its shards move away.
        match actors(app).await.into_iter().find(|it| it.0 == path) {
            // Only the full size compares two runs.
            Some((_, actor)) if size(false, true) => kill_tree(&actor),
            Some((_, actor)) => actor.kill(),
            None => assert!(path.contains('@'), "{path} does not run"),
        }
        until_healed(shop, &format!("the kill of {path}")).await;
    }
    done
}

/// Disturbs the children of the first machine, while all machines write.
async fn each_child_heals(machine: Machine) {
    let shop = Shop::start(&machine).await;
    until_healed(&shop, "the start").await;
    let faults = async {
        if machine.number() == 0 {
            let done = disturb_each_child(&shop).await;
            for part in ["Account/worker", "owned/clerk", "owned/carts", "/desk", "/door", "/pilot"]
            {
                assert!(done.iter().any(|it| it.ends_with(part)), "{part} in {done:#?}");
            }
            machine.reach(END);
        }
    };
    tokio::join!(shop.load(END), faults);
    machine.meet("the load has ended").await;
    shop.until_all_works("all faults").await;
    shop.assert_copied_once().await;
    machine.meet("checked").await;
    stop(&shop.app).await;
}

#[test]
fn on_one_node_all_parts_work_again_after_the_restart_and_the_failure_of_each_child() {
    on_machines_for(1, 20 * MINUTE, each_child_heals);
}

#[test]
fn on_three_nodes_all_parts_work_again_after_the_restart_and_the_failure_of_each_child() {
    on_machines_for(3, 20 * MINUTE, each_child_heals);
}

#[test]
fn the_trees_outside_the_modules_heal_after_a_burst_of_failures() {
    on_machines(1, |machine| async move {
        let shop = Shop::start(&machine).await;
        let faults = async {
            for _ in 0..4 {
                sleep(SPREAD).await;
                for (path, actor) in actors(&shop.app).await {
                    if !path.starts_with("runtime/") {
                        actor.kill();
                    }
                }
            }
            sleep(SPREAD).await;
            machine.reach(END);
        };
        tokio::join!(shop.load(END), faults);
        until_healed(&shop, "a burst").await;
        shop.assert_copied_once().await;
        stop(&shop.app).await;
    });
}

#[test]
fn shards_whose_worker_keeps_failing_are_a_finding_until_they_run() {
    on_machines(1, |machine| async move {
        let shop = Shop::start(&machine).await;
        let began = Instant::now();
        while !findings(&shop.app).await.contains(&"no_holder".to_owned()) {
            assert!(began.elapsed() < MINUTE / 2, "the status does not report the shards");
            for (path, actor) in actors(&shop.app).await {
                if path.starts_with("owned/carts@") {
                    actor.kill();
                }
            }
            sleep(Duration::from_millis(20)).await;
        }
        shop.until_all_works("the last kill").await;
        while findings(&shop.app).await.contains(&"no_holder".to_owned()) {
            assert!(began.elapsed() < MINUTE, "the finding stays");
            sleep(SPREAD).await;
        }
        stop(&shop.app).await;
    });
}
