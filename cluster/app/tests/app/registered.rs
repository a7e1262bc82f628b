//! Actors that a module supervises and registers, and the health checks of its services.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use tempfile::tempdir;
use umbel::app::Register;
use umbel::cluster::{HealthCheck, HealthConfig, Offer, Query};
use umbel::modules::{Dependents, Failure};
use umbel::services::{HostOptions, ServiceHost};
use umbel_testkit::agents::{Shop, has, until};
use umbel_testkit::log::Warnings;

use crate::fixture::{self, stop};

struct Pilot {
    generation: u64,
}

#[umbel::actor(remote)]
impl Pilot {
    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn crash(&self) {
        panic!("a planned panic");
    }

    pub async fn dawdle(&self) {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registered_actor_is_found_from_another_node_through_restarts_and_reloads() {
    let (folder, is_well) = (tempdir().unwrap(), Arc::new(AtomicBool::new(true)));
    let checked = is_well.clone();
    let harbour = fixture::app("shop", folder.path(), "").register(move |module| {
        let (generation, checked) = (module.generation(), checked.clone());
        let check = HealthCheck::custom(move || std::future::ready(checked.load(SeqCst)));
        let health = HealthConfig { interval: Duration::from_secs(3), ..HealthConfig::default() };
        module.registered_actor_with(
            "pilot",
            move || Pilot { generation },
            |_| Offer::new().check(check).health(health),
        );
        Ok(())
    });
    let harbour = harbour.start().await.unwrap();
    let ship = fixture::app("shop", folder.path(), "").start().await.unwrap();
    let pilot = PilotRef::follow(ship.node(), "pilot");
    let generation = async || pilot.generation().await.ok();
    let entries =
        || ship.node().discover::<PilotMessage>(Query::name("pilot").whatever_health()).len();
    until(async || generation().await == Some(1)).await;
    pilot.crash().await.unwrap_err();
    until(async || generation().await == Some(1)).await;

    harbour.runtime().reload("shop").await.unwrap();
    until(async || generation().await == Some(2) && entries() == 1).await;
    is_well.store(false, SeqCst);
    until(async || ship.node().discover::<PilotMessage>("pilot").is_empty()).await;
    harbour.runtime().unload("shop", Dependents::Refuse).await.unwrap();
    until(async || entries() == 0).await;
    tokio::join!(stop(&harbour), stop(&ship));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_panics_of_an_actor_restart_its_module_only_under_a_limit_of_that_module() {
    for has_limit in [false, true] {
        let (folder, starts) = (tempdir().unwrap(), Arc::new(AtomicU32::new(0)));
        let counted = starts.clone();
        let app = fixture::app("shop", folder.path(), "app.mode = 'production'").register(
            move |module| {
                let counted = counted.clone();
                module.registered_actor("pilot", || Pilot { generation: 0 });
                module.registered_actor("bystander", move || Pilot {
                    generation: counted.fetch_add(1, SeqCst).into(),
                });
                if has_limit {
                    module.intensity(3, Duration::from_secs(60));
                }
                Ok(())
            },
        );
        let app = app.start().await.unwrap();
        let pilot = PilotRef::follow(app.node(), "pilot");
        for _ in 0..6 {
            pilot.crash().await.unwrap_err();
            until(async || pilot.generation().await.is_ok()).await;
        }
        until(async || (starts.load(SeqCst) > 1) == has_limit).await;
        stop(&app).await;
    }
}

#[tokio::test]
async fn an_invalid_offer_fails_the_start() {
    let (folder, offer) = (tempdir().unwrap(), |_: &_| Offer::new().tag("x".repeat(64)));
    let app = fixture::app("shop", folder.path(), "").registered_actor_with(
        "pilot",
        || Pilot { generation: 0 },
        offer,
    );
    has(app.start().await.unwrap_err(), "invalid registry entry");
}

#[tokio::test]
async fn a_reload_warns_of_the_messages_that_its_old_actors_leave_unhandled() {
    let (folder, warnings) = (tempdir().unwrap(), Warnings::record());
    let app = fixture::app("shop", folder.path(), "app.mode = 'production'");
    let app = app.registered_actor("pilot", || Pilot { generation: 0 }).start().await.unwrap();
    let pilot = PilotRef::follow(app.node(), "pilot");
    for _ in 0..100 {
        pilot.dawdle().tell().await.unwrap();
    }
    app.runtime().reload("shop").await.unwrap();
    until(async || warnings.text().contains("stopped with unhandled messages")).await;
    stop(&app).await;
}

#[tokio::test]
async fn a_service_that_keeps_failing_the_health_check_of_its_host_is_restarted() {
    let (folder, starts) = (tempdir().unwrap(), Arc::new(AtomicU32::new(0)));
    let (made, checked) = (starts.clone(), starts.clone());
    let host = ServiceHost::new("shop", move || {
        made.fetch_add(1, SeqCst);
        Shop::default()
    });
    let options =
        HostOptions { health_interval: Duration::from_millis(10), ..HostOptions::default() };
    let host = host.options(options).health(move |_| {
        let is_first = checked.load(SeqCst) == 1;
        async move { if is_first { Err(Failure::new("no connection")) } else { Ok(()) } }
    });
    let app = fixture::app("shop", folder.path(), "app.mode = 'production'")
        .service(host)
        .start()
        .await
        .unwrap();
    until(async || starts.load(SeqCst) == 2).await;
    stop(&app).await;
}
