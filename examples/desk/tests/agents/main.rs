//! The tests of all crates of agents, in one program. `r1` to `r19` answer known problems of agent runtimes.
#![cfg(target_os = "linux")]

mod budgets;
mod cedar;
mod chat;
mod cluster;
mod crashes;
mod endings;
mod limits;
mod mcp;
mod memory;
mod models;
mod notes;
mod operation;
mod policies;
mod sdk;
mod seats;
mod support;
mod teams;
mod topics;
mod trail;
mod turns;

/// The program at the beginning of the manual.
mod first {
    #[expect(clippy::single_component_path_imports, reason = "it stands in for the crate `umbel`")]
    mod umbel {
        pub(crate) use {
            tokio, umbel_actors as actors, umbel_actors::System, umbel_agents as agents,
        };
        pub(crate) use {umbel_models as models, umbel_services as services};
    }
    include!("first.rs");

    #[test]
    fn the_manual_shows_this_program_and_it_has_at_most_60_lines() {
        let (_compiled, program) = (main, include_str!("first.rs"));
        assert!(include_str!("../../../../docs/guides/agents/first-agent.md").contains(program));
        assert!(program.lines().count() <= 60);
    }
}
