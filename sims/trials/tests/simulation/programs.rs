//! Ways to run the programs of tests.

use std::time::Duration;

use umbel::durable::Failure;
use umbel_sims::__private::Test;
use umbel_sims::{Faults, World};

/// Runs a program on a real runtime, and in a world, where it must also be the same in each run.
pub(crate) fn both<F: Future<Output = Result<(), Failure>> + Send + 'static>(program: fn() -> F) {
    let real = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    real.block_on(program()).expect("on a real runtime");
    passes(|world| calm(world).workload(move |_, _| program()));
}

pub(crate) fn calm(world: World) -> World {
    world.seeds(2).faults(Faults::none()).lasts(Duration::from_millis(100))
}

/// Returns the summary of a check, which keeps no failure.
pub(crate) fn passes(build: impl Fn(World) -> World + Sync) -> String {
    Test::default().run(&build).unwrap_or_else(|report| panic!("{report}"))
}

/// Returns the report of a check.
pub(crate) fn fails(build: impl Fn(World) -> World + Sync) -> String {
    Test::default().run(&build).unwrap_err()
}

/// Returns the report of a search. A test can call it only once, because its processes skip earlier searches.
pub(crate) fn finds(build: impl Fn(World) -> World + Sync) -> String {
    Test::default().in_processes().run(&build).unwrap_err()
}

/// Returns whether PostgreSQL is installed, and else notes that the test is skipped.
pub(crate) fn has_postgres() -> bool {
    umbel_testkit::postgres::binaries_or_skip().is_some()
}

/// Returns a function for each real database, which gives it to a world.
pub(crate) fn databases() -> Vec<fn(World) -> World> {
    let all: [fn(World) -> World; 2] = [|sqlite| sqlite, World::postgres];
    all.into_iter().take(1 + usize::from(has_postgres())).collect()
}

pub(crate) fn http_client() -> reqwest::Client {
    reqwest::Client::builder().no_proxy().tls_certs_only([]).build().unwrap()
}
