//! The names in the restrictions of a policy. A misspelt one would switch its restriction off.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::agent::Kind;
use crate::{Action, Policy, PolicyError};

/// A name that a denial or a condition depends on: see [`Policy::restricted`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// An agent kind.
    Kind(String),
    /// The resource of an action, or of any action.
    Resource(Option<Action>, String),
}

type Kinds = BTreeMap<String, Arc<Kind>>;

/// Checks a policy before it applies. A source with a problem may lack tools for now, which leaves it to the health.
pub(crate) fn admit(policy: &dyn Policy, kinds: &Kinds) -> Result<(), PolicyError> {
    match kinds.values().all(|it| it.has_all_tools()) {
        true => check(policy, kinds),
        false => Ok(()),
    }
}

/// Checks that each name in a restriction exists.
pub(crate) fn check(policy: &dyn Policy, kinds: &Kinds) -> Result<(), PolicyError> {
    let resources = resources(kinds);
    for subject in policy.restricted() {
        let (noun, name, known): (_, _, BTreeSet<_>) = match subject {
            Subject::Kind(name) => ("agent kind".into(), name, kinds.keys().collect()),
            Subject::Resource(action, name) => (
                action.map_or("resource".into(), |it| format!("resource of `{}`", it.name())),
                name,
                resources
                    .iter()
                    .filter(|it| action.is_none_or(|a| a == it.0))
                    .map(|it| &it.1)
                    .collect(),
            ),
        };
        if !known.contains(&name) {
            let some = Vec::from_iter(known.iter().take(20));
            return Err(PolicyError(format!(
                "the policy restricts {name:?}, which is no {noun}; there are {some:?}; \
                 correct the name, or use a pattern for one that does not exist yet"
            )));
        }
    }
    Ok(())
}

/// Returns each action that a kind can take, with its resource.
fn resources(kinds: &Kinds) -> BTreeSet<(Action, String)> {
    let mut all = BTreeSet::new();
    for (name, kind) in kinds {
        all.extend(kind.tools().into_values().map(|(it, _)| (it.action, it.resource.clone())));
        all.extend(kind.agent.reaches.iter().cloned());
        all.extend(kind.agent.reached(Action::Publish).map(|it| (Action::Subscribe, it.into())));
        all.insert((Action::Receive, name.clone()));
    }
    all
}
