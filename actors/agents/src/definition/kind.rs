//! Agent kinds at run time.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::Value;

use crate::model::pool::Pool;
use crate::text::matches;
use crate::tool::any_object;
use crate::{Agent, Tool, ToolSource};

/// A kind with its model and its tools.
pub(crate) struct Kind {
    pub(crate) agent: Agent,
    pub(crate) pool: Arc<Pool>,
    pub(crate) fallback: Option<Arc<Pool>>,
    pub(crate) own: Vec<(Arc<Tool>, Provider)>,
    pub(crate) shared: Vec<Arc<dyn ToolSource>>,
}

/// The code that executes a tool.
#[derive(Clone)]
pub(crate) enum Provider {
    /// The agent's own actor.
    Builtin,
    Source(Arc<dyn ToolSource>),
}

pub(crate) type Tools = BTreeMap<String, (Arc<Tool>, Provider)>;

impl Kind {
    /// Returns the model for the next call: the kind's own, unless only the fallback has a server that works.
    pub(crate) fn model(&self) -> &Arc<Pool> {
        let fallback = self.fallback.as_ref().filter(|it| !self.pool.is_up() && it.is_up());
        fallback.unwrap_or(&self.pool)
    }

    /// Returns the number of servers of the model and of its fallback.
    pub(crate) fn servers(&self) -> usize {
        self.pool.servers() + self.fallback.as_ref().map_or(0, |it| it.servers())
    }

    /// Returns whether no source of tools has a problem, during which it may lack some.
    pub(crate) fn has_all_tools(&self) -> bool {
        self.shared.iter().all(|it| it.problems().is_empty())
    }

    /// Checks the names of tools for the start. It excuses those that a remote server may have dropped.
    ///
    /// A mark is excused only for a tool that the server has had, because it may be mistyped otherwise.
    pub(crate) fn check_spelling(&self) -> Result<(), String> {
        let prefixes = Vec::from_iter(self.shared.iter().flat_map(|it| it.remote_prefixes()));
        let pinned = Vec::from_iter(self.shared.iter().flat_map(|it| it.pinned_tools()));
        let may_be_remote = |listed: &str| {
            let beginning = listed.split_once('*').map(|it| it.0);
            let overlaps = |prefix: &String| {
                listed.starts_with(prefix.as_str())
                    || beginning.is_some_and(|it| prefix.starts_with(it))
            };
            prefixes.iter().any(overlaps) || pinned.iter().any(|it| matches(listed, it))
        };
        let was_remote = |mark: &str| {
            let is_selected = |tool: &str| self.agent.patterns.iter().any(|it| matches(it, tool));
            pinned.iter().any(|it| matches(mark, it) && is_selected(it))
        };
        self.check_names(may_be_remote, was_remote)
    }

    /// Checks that each label applies to a tool. A mistyped name would switch off the protection of private data.
    pub(crate) fn check_marks(&self) -> Result<(), String> {
        self.check_names(|_| false, |_| false)
    }

    fn check_names(
        &self,
        excuses_listed: impl Fn(&str) -> bool,
        excuses_mark: impl Fn(&str) -> bool,
    ) -> Result<(), String> {
        let mut marks = self
            .agent
            .labels
            .iter()
            .map(|it| &it.0)
            .chain(&self.agent.sending)
            .chain(&self.agent.unawaited)
            .chain(self.agent.needs.iter().map(|it| &it.0));
        let tools = self.tools();
        let is_unused = |pattern: &str| !tools.keys().any(|it| matches(pattern, it));
        if let Some(pattern) =
            self.agent.listed.iter().find(|it| is_unused(it) && !excuses_listed(it))
        {
            return Err(format!(
                "lists {pattern:?} in the configuration, but there is no such tool"
            ));
        }
        let unused = marks.find(|it| is_unused(it) && !excuses_mark(it));
        unused.map_or(Ok(()), |mark| Err(format!("marks {mark:?}, but has no such tool")))
    }

    /// Returns the current tools. A shared source cannot replace one of the kind's own.
    pub(crate) fn tools(&self) -> Tools {
        let any = |patterns: &[String], name: &str| patterns.iter().any(|it| matches(it, name));
        let selected = self.shared_tools().filter(|it| any(&self.agent.patterns, &it.0.name));
        let mut tools = Tools::new();
        for (mut tool, provider) in self.own.iter().cloned().chain(selected) {
            let name = tool.name.clone();
            if any(&self.agent.sending, &name) {
                Arc::make_mut(&mut tool).sends = true;
            }
            for (_, label) in self.agent.labels.iter().filter(|it| matches(&it.0, &name)) {
                Arc::make_mut(&mut tool).labels.insert(label.clone());
            }
            tools.entry(name).or_insert((tool, provider));
        }
        tools
    }

    /// Returns the tools of the shared sources, including those that the kind has not selected.
    pub(crate) fn shared_tools(&self) -> impl Iterator<Item = (Arc<Tool>, Provider)> {
        self.shared.iter().cloned().flat_map(tools_of)
    }
}

impl Provider {
    /// Checks arguments, and returns them as the tool will understand them.
    pub(crate) fn check(&self, tool: &str, arguments: Value) -> Result<Value, String> {
        match self {
            Self::Builtin => any_object(arguments),
            Self::Source(source) => source.check(tool, arguments),
        }
    }
}

/// Returns the current tools of a source, each with its provider.
pub(crate) fn tools_of(source: Arc<dyn ToolSource>) -> impl Iterator<Item = (Arc<Tool>, Provider)> {
    source.tools().into_iter().map(move |tool| (tool, Provider::Source(source.clone())))
}
