//! The rate of publications from 1,000 agents to another node.
//!
//! ```sh
//! cargo bench -p umbel-cluster-agents --bench messages
//! ```
//!
//! `TEST_DIVISOR=10` divides the number of agents.

use umbel_testkit::agents::bench::{Done, size};
use umbel_testkit::publications;

#[tokio::main]
async fn main() -> Done {
    publications::run(size(1000)).await
}
