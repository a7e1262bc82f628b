//! The README's program, with a method that reads and with further kinds. The test program runs it as a child process.

use std::env;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::app::AppBuilder;
use umbel::http::Problem;
use umbel::http::axum::extract::{Path, State};
use umbel::http::axum::{Router, routing::get};

use crate::fixture::{self, PATIENCE};

/// The number of kinds, from 1 to 20.
pub(super) const KINDS: &str = "TEST_REPLICA_KINDS";

/// Set in a child: `patient` on a machine that may be busy, and `usual` for the product's own deadlines.
pub(super) const DEADLINES: &str = "TEST_REPLICA_DEADLINES";

/// Defines counters of these names, and the array `PARTS`, whose functions add one of them with its routes.
macro_rules! counters {
    ($($kind:ident)*) => {
        $(
            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct $kind {
                count: u64,
            }

            #[umbel::actor(durable)]
            impl $kind {
                pub fn add(&mut self, step: u64) -> u64 {
                    self.count += step;
                    self.count
                }

                pub fn count(&self) -> u64 {
                    self.count
                }
            }
        )*

        const PARTS: &[fn(AppBuilder, &str, Duration) -> AppBuilder] = &[$(|app, path, within| {
            let count = async move |app: State<App>, key: Path<String>| {
                let count = app.get::<$kind>(&*key).count().within(within).await?;
                Ok::<_, Problem>(count.to_string())
            };
            let visit = async move |app: State<App>, key: Path<String>, id: String| {
                let count = app.get::<$kind>(&*key).add(1).once(id).within(within).await?;
                Ok::<_, Problem>(count.to_string())
            };
            app.durable::<$kind>().routes(Router::new().route(path, get(count).post(visit)))
        }),*];
    };
}

counters!(Counter K2 K3 K4 K5 K6 K7 K8 K9 K10 K11 K12 K13 K14 K15 K16 K17 K18 K19 K20);

pub(super) fn kinds() -> usize {
    env::var(KINDS).map_or(1, |it| it.parse().unwrap())
}

/// Runs the application instead of the test, if this is the process that the test has started.
pub(super) fn be_the_child() {
    let Ok(deadlines) = env::var(DEADLINES) else { return };
    let (mut app, mut within) = (App::builder("my-counter"), Duration::from_secs(30));
    if deadlines == "patient" {
        (app, within) = (app.with_node(fixture::node), PATIENCE);
    }
    for (number, add) in PARTS[..kinds()].iter().enumerate() {
        app = add(app, &format!("/{number}/{{key}}"), within);
    }
    // The test's own runtime has one thread, unlike that of `tokio::main`.
    let main = std::thread::spawn(|| tokio::runtime::Runtime::new().unwrap().block_on(app.run()));
    let ended = main.join().unwrap();
    eprintln!("{ended:?}");
    std::process::exit(ended.is_err().into());
}
