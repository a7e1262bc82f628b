//! The speed of the audit trail, and changes to a long one.
//!
//! ```sh
//! cargo bench -p umbel-agents --bench trail               # all parts
//! cargo bench -p umbel-agents --bench trail -- tampering  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the sizes.

mod tampering;

use tokio::time::Instant;
use umbel_agents::trail::{Entry, Trail, TrailOptions};
use umbel_testkit::agents::bench::{Done, Stage, run_parts, size};

#[tokio::main]
async fn main() -> Done {
    run_parts(&["trail", "tampering"], async |part, stage| match part {
        "trail" => trail(stage).await,
        _ => tampering::run(stage.services.system()).await,
    })
    .await
}

async fn trail(stage: &Stage) -> Done {
    let trail =
        Trail::open(stage.services.system(), stage.storage.clone(), TrailOptions::default())
            .await?;
    let entry = Entry {
        agent: "a".repeat(16),
        digest: "d".repeat(32),
        ..Entry::new("call", "refund", "allowed")
    };
    let (count, since) = (size(1_000_000), Instant::now());
    for _ in 0..count {
        if trail.append(entry.clone())? % 10_000 == 0 {
            trail.sync().await?;
        }
    }
    trail.sync().await?;
    let (rate, since) = (count as f64 / since.elapsed().as_secs_f64(), Instant::now());
    println!(
        "trail: {rate:.0} records/s synced; {} verified in {:.1?}",
        trail.verify().await?.records,
        since.elapsed()
    );
    Ok(())
}
