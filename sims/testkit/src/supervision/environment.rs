//! The two kinds of children that supervisors are tested with.

use umbel_actors::System;
use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_supervision::ChildSpec;

use super::{AliveGuard, TestActor, TestMessage};
use crate::rerun;

/// The place where the test actors run: on ractor alone, or in the [second run](rerun) as simple
/// actors of a system.
#[derive(Clone)]
pub struct Environment(Option<System>);

impl Default for Environment {
    fn default() -> Self {
        Self(rerun::is_active().then(|| System::new("test")))
    }
}

impl Environment {
    /// Returns the number of tasks that run although no test actor does. A system has one, the
    /// parent of its actors.
    pub fn idle_tasks() -> usize {
        usize::from(rerun::is_active())
    }

    /// Returns the number of tasks of a running child. A simple actor has its loop and its cell.
    pub fn tasks_per_child() -> usize {
        1 + usize::from(rerun::is_active())
    }

    /// Returns the part of a snapshot that describes the empty mailbox of a child.
    pub fn empty_mailbox() -> &'static str {
        if rerun::is_active() { ", 0 in mailbox" } else { "" }
    }

    pub(super) fn child(
        &self,
        name: &'static str,
        make: impl Fn() -> TestActor + Send + Sync + 'static,
    ) -> ChildSpec {
        match &self.0 {
            Some(system) => system.supervised(name, move || Child(make(), None)).with_handle(()),
            None => ChildSpec::actor(name, move || (make(), ())),
        }
    }
}

/// A test actor, and what it holds while it is running.
struct Child(TestActor, Option<AliveGuard>);

impl Actor for Child {
    type Message = TestMessage;

    async fn started(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.1 = Some(self.0.start().await?);
        Ok(())
    }

    async fn handle(&mut self, message: TestMessage, _: &mut Context<Self>) -> ActorResult {
        self.0.take(message).await
    }

    async fn stopped(&mut self, _: &mut Context<Self>) -> ActorResult {
        self.0.stop().await
    }
}

/// Written by hand, so that the first run has a plain message of ractor.
impl umbel_actors::Message for TestMessage {
    const NAME: &'static str = "TestMessage";
    const FINGERPRINT: u32 = 0;
    const CODEC: Option<umbel_actors::__private::derive::Codec<Self>> = None;
}
