//! Small applications with a common bug each. A search with default settings must find it, and pass its correct twin.

mod cancelled_handler;
mod database_error;
mod dual_write;
mod lost_update;
mod stale_projection;
mod unfenced_entity;

use umbel_sims::__private::Test;
use umbel_sims::World;

use crate::programs::finds;
use crate::sweep::is_optimized;

/// Checks that a search fails with this message of the client. A reduction takes minutes in an unoptimized build.
fn is_found(message: &str, build: impl Fn(World) -> World + Sync) {
    if is_optimized() {
        let report = finds(build);
        assert!(report.lines().take(2).any(|it| it.contains(message)), "{report}");
    }
}

fn passes(build: impl Fn(World) -> World + Sync) {
    let build = |world| build(world).seeds(umbel_testkit::size(1, 100));
    let summary = Test::default().in_processes().run(&build);
    println!("{}", summary.unwrap_or_else(|report| panic!("{report}")));
}
