//! Compares umbel's actors with those of other libraries, in one run.
//!
//! ```sh
//! cargo run --release --manifest-path actors/benches/peers/Cargo.toml
//! ```
//!
//! The cases of Erlang need `escript` (Debian: `erlang-base`). Without it they are left out.

mod actix_host;
mod actix_peer;
mod erlang;
#[path = "../../local/host.rs"]
mod host;
mod kameo_host;
mod kameo_peer;
#[path = "../../local/peer.rs"]
mod peer;
#[path = "../../local/ractor_host.rs"]
mod ractor_host;
#[allow(dead_code, reason = "some variants are compared only in `local`")]
#[path = "../../local/ractor_peer.rs"]
mod ractor_peer;
#[allow(dead_code, reason = "some variants are compared only in `local`")]
#[path = "../../local/umbel_host.rs"]
mod umbel_host;
#[allow(dead_code, reason = "some variants are compared only in `local`")]
#[path = "../../local/umbel_peer.rs"]
mod umbel_peer;
#[path = "../../local/workload.rs"]
mod workload;

use actix_host::ActixHost;
use actix_peer::Actix;
use kameo_host::KameoHost;
use kameo_peer::{Kameo, Unbounded};
use peer::{ask, spawn, tell};
use ractor_host::RactorHost;
use ractor_peer::Ractor;
use serde_json::json;
use umbel_actors::System;
use umbel_peer::Umbel;
use umbel_testkit::harness::{self, Case, Options};
use workload::Workload;

fn main() {
    let options = Options::from_args(
        "Measures actors on one machine: umbel, ractor, kameo, actix and Erlang.",
        &[],
    );
    let has_erlang = erlang::is_installed();
    if !has_erlang {
        eprintln!("no `escript`: Erlang is left out");
    }
    let mut cases = Vec::new();
    for producers in [1, 4] {
        let params = || json!({ "producers": producers });
        let ops = 1_000_000;
        cases.extend([
            Case::new("tell", "umbel", params(), ops, move |ops| tell::<Umbel>(producers, ops)),
            Case::new("tell", "ractor", params(), ops, move |ops| tell::<Ractor>(producers, ops)),
            Case::new("tell", "kameo", params(), ops, move |ops| tell::<Kameo>(producers, ops)),
            Case::new("tell", "kameo", params(), ops, move |ops| tell::<Unbounded>(producers, ops))
                .variant(json!({ "mailbox": "unbounded" })),
            Case::new("tell", "actix", params(), ops, move |ops| tell::<Actix>(producers, ops)),
        ]);
        if has_erlang {
            for send in ["cast", "send"] {
                let run = move |ops| erlang::run(send, producers, ops);
                let case = Case::new("tell", "erlang", params(), ops, run);
                cases.push(case.variant(json!({ "by": send })));
            }
        }
    }
    for callers in [1, 64] {
        let params = || json!({ "callers": callers });
        let ops = 320_000;
        cases.extend([
            Case::new("ask", "umbel", params(), ops, move |ops| ask::<Umbel>(callers, ops)),
            Case::new("ask", "ractor", params(), ops, move |ops| ask::<Ractor>(callers, ops)),
            Case::new("ask", "kameo", params(), ops, move |ops| ask::<Kameo>(callers, ops)),
            Case::new("ask", "actix", params(), ops, move |ops| ask::<Actix>(callers, ops)),
        ]);
        if has_erlang {
            let run = move |ops| erlang::run("call", callers, ops);
            cases.push(Case::new("ask", "erlang", params(), ops, run));
        }
    }
    let ops = 10_000;
    let spawns = [
        Case::new("spawn", "umbel", json!({}), ops, spawn::<Umbel>),
        Case::new("spawn", "ractor", json!({}), ops, spawn::<Ractor>),
        Case::new("spawn", "kameo", json!({}), ops, spawn::<Kameo>),
        Case::new("spawn", "actix", json!({}), ops, spawn::<Actix>),
    ];
    cases.extend(spawns.map(Case::apart));
    for workload in Workload::ALL {
        cases.extend([
            workload.on::<System>("umbel"),
            workload.on::<RactorHost>("ractor"),
            workload.on::<KameoHost>("kameo"),
            workload.on::<ActixHost>("actix"),
        ]);
        if has_erlang {
            for send in ["cast", "send"] {
                let run = move |ops| erlang::run_workload(workload.name(), send, ops);
                cases.push(workload.case("erlang", run).variant(json!({ "by": send })));
            }
        }
    }
    harness::run(&options, cases);
}
