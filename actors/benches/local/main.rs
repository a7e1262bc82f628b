//! Compares `tell`, `ask` and `spawn` and three workloads of many actors with plain ractor actors and
//! plain tokio channels, on one node. The package in `peers` compares other actor libraries.
//!
//! Each case uses its peer as its documentation recommends, so the peers do not do the same work.
//! umbel's mailbox is bounded, and its ask has a deadline. ractor's mailbox and tokio's unbounded
//! channel have neither, unless a parameter states otherwise.

mod host;
mod peer;
mod ractor_host;
mod ractor_peer;
mod tokio_host;
mod tokio_peer;
mod umbel_host;
mod umbel_peer;
mod workload;

use peer::{ask, spawn, tell};
use ractor_host::RactorHost;
use ractor_peer::{Ractor, RactorLinked, RactorWithTimeout};
use serde_json::json;
use tokio_host::TokioHost;
use tokio_peer::{Bounded, Tokio};
use umbel_actors::System;
use umbel_host::OfRactorHost;
use umbel_peer::{OfRactor, Umbel};
use umbel_testkit::harness::{self, Case, Options};
use workload::Workload;

fn main() {
    let options = Options::from_args(
        "Measures actors on one machine: umbel, ractor without umbel, and plain tokio channels.",
        &[],
    );
    let mut cases = Vec::new();
    for producers in [1, 4] {
        let params = || json!({ "producers": producers });
        let ops = 1_000_000;
        cases.extend([
            Case::new("tell", "umbel", params(), ops, move |ops| tell::<Umbel>(producers, ops)),
            Case::new("tell", "umbel", params(), ops, move |ops| tell::<OfRactor>(producers, ops))
                .variant(json!({ "trait": "ractor" })),
            Case::new("tell", "ractor", params(), ops, move |ops| tell::<Ractor>(producers, ops)),
            Case::new("tell", "tokio", params(), ops, move |ops| tell::<Tokio>(producers, ops)),
            Case::new("tell", "tokio", params(), ops, move |ops| tell::<Bounded>(producers, ops))
                .variant(json!({ "capacity": umbel_actors::MAILBOX_CAPACITY })),
        ]);
    }
    for callers in [1, 64] {
        let params = || json!({ "callers": callers });
        let ops = 320_000;
        cases.extend([
            Case::new("ask", "umbel", params(), ops, move |ops| ask::<Umbel>(callers, ops)),
            Case::new("ask", "umbel", params(), ops, move |ops| ask::<OfRactor>(callers, ops))
                .variant(json!({ "trait": "ractor" })),
            Case::new("ask", "ractor", params(), ops, move |ops| ask::<Ractor>(callers, ops)),
            Case::new("ask", "ractor", params(), ops, move |ops| {
                ask::<RactorWithTimeout>(callers, ops)
            })
            .variant(json!({ "timeout_s": umbel_actors::ASK_DEADLINE.as_secs() })),
            Case::new("ask", "tokio", params(), ops, move |ops| ask::<Tokio>(callers, ops)),
        ]);
    }
    // A start is twice as fast in memory that an earlier round has already got from the kernel.
    let ops = 10_000;
    let spawns = [
        Case::new("spawn", "umbel", json!({}), ops, spawn::<Umbel>),
        Case::new("spawn", "umbel", json!({}), ops, spawn::<OfRactor>)
            .variant(json!({ "trait": "ractor" })),
        Case::new("spawn", "ractor", json!({}), ops, spawn::<Ractor>),
        Case::new("spawn", "ractor", json!({}), ops, spawn::<RactorLinked>)
            .variant(json!({ "linked": true })),
        Case::new("spawn", "tokio", json!({}), ops, spawn::<Tokio>),
    ];
    cases.extend(spawns.map(Case::apart));
    for workload in Workload::ALL {
        cases.extend([
            workload.on::<System>("umbel"),
            workload.on::<OfRactorHost>("umbel").variant(json!({ "trait": "ractor" })),
            workload.on::<RactorHost>("ractor"),
            workload.on::<TokioHost>("tokio"),
        ]);
    }
    harness::run(&options, cases);
}
