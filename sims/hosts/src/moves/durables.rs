//! The durable actors of the bank: a kind that moves on evidence, and one that keeps the lease.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::RwLock;
use tokio::task::JoinSet;
use tokio::time::sleep;
use umbel::System;
use umbel::durable::Durables;

use super::event::Event;
use crate::Result;
use crate::event::now;
use crate::reporting::report;

/// The number of actors of each kind. The keys of the printers follow those of the counters.
const KEYS: u32 = 8;
/// The duration of a printer's turn. It is long, so that most faults interrupt one.
const TURN: Duration = Duration::from_millis(500);

#[derive(Default, Serialize, Deserialize)]
struct Counter {
    count: u64,
}

#[umbel::actor(durable)]
impl Counter {
    pub fn add(&mut self) -> u64 {
        self.count += 1;
        self.count
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Printer {
    count: u64,
}

#[umbel::actor(durable)]
impl Printer {
    pub async fn print(&mut self, key: u32) -> u64 {
        let began = now();
        sleep(TURN).await;
        report(&Event::Printed { key, during: began..now() });
        self.count += 1;
        self.count
    }
}

/// Runs both kinds, and returns the tasks that call them. Each call is repeated under its id until it has an answer.
pub(super) async fn start(
    system: &System,
    durables: &Durables,
    open: &Arc<RwLock<()>>,
) -> Result<JoinSet<()>> {
    let (counters, printers) = (durables.run::<Counter>().await?, durables.run::<Printer>().await?);
    let mut callers = JoinSet::new();
    for key in 0..2 * KEYS {
        let (counter, printer) = (counters.get(key.to_string()), printers.get(key.to_string()));
        let (system, open) = (system.clone(), open.clone());
        callers.spawn(async move {
            loop {
                let (_open, id) = (open.read().await, system.random());
                let count = loop {
                    sleep(TURN).await;
                    let answer = if key < KEYS {
                        counter.add().once(id).await.ok()
                    } else {
                        printer.print(key).once(id).await.ok()
                    };
                    if let Some(count) = answer {
                        break count;
                    }
                };
                report(&Event::Counted { key, count });
            }
        });
    }
    Ok(callers)
}
