//! All that the nodes of the trial of the stop have reported.

use std::collections::BTreeMap;

use crate::event::{Host, Time};
use crate::nodes::Reports;
use crate::post::Event;

/// A part of the warning of a start that another node's migration holds up. The trial fails if this text has changed.
const WAITS: &str = "the start waits for the database";

#[derive(Default)]
pub(super) struct Record {
    /// The progress of each process.
    pub(super) progress: BTreeMap<u32, Progress>,
    /// True if the agent has tried its second tool.
    pub(super) is_agent_waiting: bool,
    /// The calls of the agent's tools that have run, and its outcome.
    pub(super) effects: Vec<String>,
    /// The logs and events of the nodes, and the steps of the trial.
    pub(super) timeline: Vec<(Time, Host, String)>,
    pub(super) violations: Vec<String>,
}

#[derive(Default)]
pub(super) struct Progress {
    pub(super) waits_for_database: bool,
    /// The release with which the application has started.
    pub(super) release: Option<String>,
    /// The error of its start.
    pub(super) refusal: Option<String>,
    /// The outcomes of the last orders, until the trial takes them.
    pub(super) outcomes: Vec<Result<(), String>>,
}

impl Reports for Record {
    type Event = Event;

    fn add(&mut self, (host, process): (Host, u32), at: Time, event: Event) {
        if !matches!(event, Event::Obeyed(Ok(()))) {
            self.timeline.push((at, host, format!("{event:?}")));
        }
        let progress = self.progress.entry(process).or_default();
        match event {
            Event::Ready(release) => progress.release = Some(release),
            Event::Refused(why) => progress.refusal = Some(why),
            Event::Obeyed(outcome) => progress.outcomes.push(outcome),
            Event::ToolClosed => self.is_agent_waiting = true,
            Event::Effect(effect) => self.effects.push(effect),
        }
    }

    fn log(&mut self, (host, process): (Host, u32), at: Time, line: &str) {
        self.progress.entry(process).or_default().waits_for_database |= line.contains(WAITS);
        self.timeline.push((at, host, line.to_owned()));
    }

    fn violate(&mut self, _: Time, violation: String) {
        self.violations.push(violation);
    }
}
