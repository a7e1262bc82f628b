//! Small runnable programs, one for each layer of Umbel. Each begins with the command that runs it.
//!
//! | program | shows |
//! |---|---|
//! | `hello.rs` | an actor that answers requests |
//! | `supervised.rs` | a supervisor that restarts a crashing actor with backoff; addresses that stay valid |
//! | `dependency.rs` | a dependency that fails and recovers, while the rest of the tree keeps serving |
//! | `pool.rs` | a connection pool built on a dynamic supervisor, with probes; actors of ractor's trait |
//! | `two_nodes.rs` | two nodes over mutual TLS: ask, registry, topics, and a node that is refused |
//! | `harbour.rs` | an `App` on two nodes: a restart policy, discovery, a failing health check, a topic and a request |
//! | `singleton.rs` | one actor for the whole cluster, which moves when its node leaves |
//! | `entities.rs` | up to a million entities that start by their first message, and move with their states |
//! | `wallets.rs` | entities with a database: they load, save under their epoch, ask each other, and have a timer |
//! | `elsewhere.rs` | an actor that is spawned on another node, and returns after that node's death |
//! | `kubernetes/main.rs` | a service of three voters on Kubernetes, with its manifest; it runs only in a pod |
//! | `bank.rs` | a bank on three nodes, tested by simulation: the bug that it finds, and the fix |
//! | `services.rs` | a service called from another node, with a bounded queue, a fallback and a breaker |
//! | `judge.rs` | a judge for programming exercises on three nodes, which runs untrusted code |
//!
//! The tests in `tests/programs.rs` run these programs and check their output.

/// Compiles and runs the code of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub mod readme {}

/// Compiles the code of the pages under `docs`, and runs their programs that end by themselves.
#[cfg(doctest)]
pub mod pages {
    #[doc = include_str!("../docs/coming-from/actix.md")]
    pub mod coming_from_actix {}
    #[doc = include_str!("../docs/coming-from/erlang.md")]
    pub mod coming_from_erlang {}
    #[doc = include_str!("../docs/coming-from/kameo.md")]
    pub mod coming_from_kameo {}
    #[doc = include_str!("../docs/coming-from/orleans.md")]
    pub mod coming_from_orleans {}
    #[doc = include_str!("../docs/coming-from/pekko.md")]
    pub mod coming_from_pekko {}
    #[doc = include_str!("../docs/guides/actors.md")]
    pub mod actors {}
    #[doc = include_str!("../docs/guides/agents/conversations.md")]
    pub mod agents_conversations {}
    #[doc = include_str!("../docs/guides/agents/failures.md")]
    pub mod agents_failures {}
    #[doc = include_str!("../docs/guides/agents/first-agent.md")]
    pub mod agents_first_agent {}
    #[doc = include_str!("../docs/guides/agents/memory.md")]
    pub mod agents_memory {}
    #[doc = include_str!("../docs/guides/agents/models.md")]
    pub mod agents_models {}
    #[doc = include_str!("../docs/guides/agents/policies.md")]
    pub mod agents_policies {}
    #[doc = include_str!("../docs/guides/agents/sealing.md")]
    pub mod agents_sealing {}
    #[doc = include_str!("../docs/guides/agents/serving.md")]
    pub mod agents_serving {}
    #[doc = include_str!("../docs/guides/agents/teams.md")]
    pub mod agents_teams {}
    #[cfg(target_os = "linux")]
    #[doc = include_str!("../docs/guides/agents/tools.md")]
    pub mod agents_tools {}
    #[doc = include_str!("../docs/guides/applications.md")]
    pub mod applications {}
    #[doc = include_str!("../docs/guides/changing-messages.md")]
    pub mod changing_messages {}
    #[doc = include_str!("../docs/guides/clusters.md")]
    pub mod clusters {}
    #[cfg(target_os = "linux")]
    #[doc = include_str!("../docs/guides/code.md")]
    pub mod code {}
    #[doc = include_str!("../docs/guides/durable-changes.md")]
    pub mod durable_changes {}
    #[doc = include_str!("../docs/guides/durable-events.md")]
    pub mod durable_events {}
    #[doc = include_str!("../docs/guides/durable-messages.md")]
    pub mod durable_messages {}
    #[doc = include_str!("../docs/guides/durable.md")]
    pub mod durable {}
    #[doc = include_str!("../docs/guides/ending-actors.md")]
    pub mod ending_actors {}
    #[doc = include_str!("../docs/guides/entities.md")]
    pub mod entities {}
    #[doc = include_str!("../docs/guides/feeds.md")]
    pub mod feeds {}
    #[doc = include_str!("../docs/guides/from-ractor.md")]
    pub mod from_ractor {}
    #[doc = include_str!("../docs/guides/http-and-databases.md")]
    pub mod http_and_databases {}
    #[doc = include_str!("../docs/guides/interfaces.md")]
    pub mod interfaces {}
    #[doc = include_str!("../docs/guides/mailboxes.md")]
    pub mod mailboxes {}
    #[doc = include_str!("../docs/guides/message-enums.md")]
    pub mod message_enums {}
    #[doc = include_str!("../docs/guides/module-events.md")]
    pub mod module_events {}
    #[doc = include_str!("../docs/guides/modules.md")]
    pub mod modules {}
    #[doc = include_str!("../docs/guides/ownership.md")]
    pub mod ownership {}
    #[doc = include_str!("../docs/guides/postgres.md")]
    pub mod postgres {}
    #[cfg(target_os = "linux")]
    #[doc = include_str!("../docs/guides/sandboxes.md")]
    pub mod sandboxes {}
    #[doc = include_str!("../docs/guides/services.md")]
    pub mod services {}
    #[doc = include_str!("../docs/guides/simulating-applications.md")]
    pub mod simulating_applications {}
    #[doc = include_str!("../docs/guides/simulating-databases.md")]
    pub mod simulating_databases {}
    #[doc = include_str!("../docs/guides/supervision.md")]
    pub mod supervision {}
    #[doc = include_str!("../docs/guides/topics.md")]
    pub mod topics {}
    #[doc = include_str!("../docs/guides/web.md")]
    pub mod web {}
    #[doc = include_str!("../docs/operations/deploy.md")]
    pub mod operations_deploy {}
    #[doc = include_str!("../docs/operations/monitoring.md")]
    pub mod operations_monitoring {}
    #[doc = include_str!("../docs/operations/sizing.md")]
    pub mod operations_sizing {}
}
