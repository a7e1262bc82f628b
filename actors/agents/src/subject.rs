//! The names in the restrictions of a policy. A misspelt one would switch its restriction off.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::agent::Kind;
use crate::{Action, Policy, PolicyError};

/// A name that a denial or a condition depends on: see [`Policy::restricted`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// An agent kind.
    Kind(String),
    /// The resource of one of these actions.
    Resource(Vec<Action>, String),
}

impl Subject {
    /// Returns whether a source of tools could supply it later.
    pub(crate) fn may_be_tool(&self) -> bool {
        let is_of_tools = |it: &Action| matches!(it, Action::Call | Action::Run);
        matches!(self, Self::Resource(actions, _) if actions.iter().any(is_of_tools))
    }
}

type Kinds = BTreeMap<String, Arc<Kind>>;

/// Checks that each name in a restriction exists, or is excused.
pub(crate) fn check(
    policy: &dyn Policy,
    kinds: &Kinds,
    is_excused: impl Fn(&Subject) -> bool,
) -> Result<(), PolicyError> {
    // The health calls this once a second, and many policies restrict no exact name.
    let resources = LazyCell::new(|| resources(kinds));
    for subject in restricted(policy)?.into_iter().filter(|it| !is_excused(it)) {
        let (noun, name, known): (_, _, BTreeSet<_>) = match subject {
            Subject::Kind(name) if kinds.contains_key(&name) => continue,
            Subject::Kind(name) => ("agent kind".into(), name, kinds.keys().collect()),
            Subject::Resource(actions, name)
                if actions.iter().any(|it| resources.contains(&(*it, name.clone()))) =>
            {
                continue;
            }
            Subject::Resource(actions, name) => (
                format!("resource of {:?}", Vec::from_iter(actions.iter().map(|it| it.name()))),
                name,
                resources.iter().filter(|it| actions.contains(&it.0)).map(|it| &it.1).collect(),
            ),
        };
        let some = Vec::from_iter(known.iter().take(20));
        return Err(PolicyError(format!(
            "the policy restricts {name:?}, which is no {noun}; there are {some:?}; \
             correct the name, or use a pattern for one that does not exist yet"
        )));
    }
    Ok(())
}

/// Returns the names that a policy restricts, or an error if it panics.
pub(crate) fn restricted(policy: &dyn Policy) -> Result<Vec<Subject>, PolicyError> {
    catch_unwind(AssertUnwindSafe(|| policy.restricted()))
        .map_err(|_| PolicyError("the policy has panicked while it listed its restrictions".into()))
}

/// Returns the resources with their actions, including tools that no kind has selected.
fn resources(kinds: &Kinds) -> BTreeSet<(Action, String)> {
    let mut all = BTreeSet::new();
    for (name, kind) in kinds {
        let tools = kind.own.iter().chain(&kind.shared).flat_map(|it| it.tools());
        all.extend(tools.map(|it| (it.action, it.resource.clone())));
        all.extend(kind.agent.reaches.iter().cloned());
        all.extend(kind.agent.reached(Action::Publish).map(|it| (Action::Subscribe, it.into())));
        all.insert((Action::Receive, name.clone()));
    }
    all
}
