//! An application on two nodes: a restart policy, discovery, a failing health check, a topic and a request.
//!
//! ```sh
//! cargo run -p umbel-examples --example harbour
//! ```
//!
//! Both nodes run in this process, and link over mutual TLS. Each has a pilot, which the other one finds by its name.

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::app::{AppError, Register};
use umbel::cluster::{HealthCheck, HealthConfig, Offer};
use umbel::{App, Message};

#[derive(Message, Clone, Debug, Serialize, Deserialize)]
#[message(remote)]
struct Fog {
    pier: String,
}

/// An actor that gives each ship the next berth, for as long as it can see.
struct Pilot {
    pier: &'static str,
    berth: u32,
    can_see: bool,
}

#[umbel::actor(remote)]
impl Pilot {
    pub fn guide(&mut self, ship: String) -> String {
        assert_ne!(ship, "Flying Dutchman", "the pilot has seen a ghost");
        self.berth += 1;
        format!("{ship}, take berth {} of the {} pier", self.berth, self.pier)
    }

    pub fn lose_sight(&mut self) {
        self.can_see = false;
    }

    pub fn can_see(&self) -> bool {
        self.can_see
    }
}

async fn start(folder: &Path, pier: &'static str) -> Result<App, AppError> {
    let harbour = App::builder("harbour").isolated(folder).register(move |module| {
        // The module restarts its actors. After a fourth failure in a minute, it fails itself, and is restarted as a whole.
        module.intensity(3, Duration::from_secs(60));
        module.registered_actor_with(
            "pilot",
            move || Pilot { pier, berth: 0, can_see: true },
            |address| {
                let pilot = PilotRef::from(address.clone());
                let check = HealthCheck::custom(move || {
                    let pilot = pilot.clone();
                    async move { pilot.can_see().await.unwrap_or(false) }
                });
                let interval = Duration::from_secs(3);
                Offer::new()
                    .check(check)
                    .health(HealthConfig { interval, ..HealthConfig::default() })
            },
        );
        Ok(())
    });
    harbour.start().await
}

/// Waits until a node knows this number of healthy pilots.
async fn pilots(app: &App, count: usize) {
    let mut pilots = app.node().discovery::<PilotMessage>("pilot");
    while pilots.instances().len() != count {
        pilots.changed().await;
    }
    println!("healthy pilots: {count}");
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let (north, south) =
        (start(folder.path(), "north").await?, start(folder.path(), "south").await?);
    pilots(&north, 2).await;

    // A node prefers its own actor. After a panic, that one begins anew.
    let pilot = PilotRef::follow(north.node(), "pilot");
    println!("{}", pilot.guide("Pequod".into()).await?);
    println!("the call fails: {}", pilot.guide("Flying Dutchman".into()).await.unwrap_err());
    let answer = loop {
        match pilot.guide("Nautilus".into()).await {
            // This request has reached the mailbox of the failed actor, so it is safe to repeat.
            Err(why) if why.was_not_handled() => {
                tokio::time::sleep(Duration::from_millis(10)).await
            }
            answer => break answer?,
        }
    };
    println!("after the restart: {answer}");

    // A topic reaches the subscribers on all nodes.
    let mut warnings = south.node().topic::<Fog>("fog")?.subscribe()?;
    let station = north.node().topic::<Fog>("fog")?;
    assert!(station.wait_for_subscribers(1, Duration::from_secs(60)).await);
    station.publish(Fog { pier: "north".into() }).await?;
    println!("the south hears: {:?}", warnings.recv().await);

    // A pilot that fails its health check gets no requests, so the same handle leads to the other node.
    pilot.lose_sight().await?;
    pilots(&north, 1).await;
    println!("in the fog: {}", pilot.guide("Hispaniola".into()).await?);

    for app in [south, north] {
        assert!(app.shutdown(Duration::from_secs(30)).await.is_clean());
    }
    Ok(())
}
