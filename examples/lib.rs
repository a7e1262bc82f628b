//! Small runnable programs, one for each layer of Umbel. Each begins with the command that runs it.
//!
//! | program | shows |
//! |---|---|
//! | `hello.rs` | an actor that answers requests |
//! | `supervised.rs` | a supervisor that restarts a crashing actor with backoff; addresses that stay valid |
//! | `dependency.rs` | a dependency that fails and recovers, while the rest of the tree keeps serving |
//! | `pool.rs` | a connection pool built on a dynamic supervisor, with probes; actors of ractor's trait |
//! | `two_nodes.rs` | two nodes over mutual TLS: ask, registry, topics, and a node that is refused |
//! | `singleton.rs` | one actor for the whole cluster, which moves when its node leaves |
//! | `entities.rs` | up to a million entities that start by their first message, and move with their states |
//! | `elsewhere.rs` | an actor that is spawned on another node, and returns after that node's death |
//! | `bank.rs` | a bank on three nodes, tested by simulation: the bug that it finds, and the fix |
//! | `services.rs` | a service called from another node, with a bounded queue, a fallback and a breaker |
//! | `judge.rs` | a judge for programming exercises on three nodes, which runs untrusted code |
//! | `ractor_cluster.rs` | a program written for ractor_cluster on Umbel's links; it continues after its peer is killed |
//!
//! The tests in `tests/programs.rs` run these programs and check their output.

/// Compiles and runs the code of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub mod readme {}

/// Compiles the code of the pages under `docs`.
#[cfg(doctest)]
#[doc = include_str!("../docs/guides/actors.md")]
#[doc = include_str!("../docs/guides/changing-messages.md")]
#[cfg_attr(target_os = "linux", doc = include_str!("../docs/guides/code.md"))]
#[doc = include_str!("../docs/operations/kubernetes.md")]
#[doc = include_str!("../docs/operations/troubleshooting.md")]
#[doc = include_str!("../docs/guides/ownership.md")]
#[doc = include_str!("../docs/guides/from-ractor.md")]
#[cfg_attr(target_os = "linux", doc = include_str!("../docs/guides/sandboxes.md"))]
pub mod pages {}
