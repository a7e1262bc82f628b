//! The names in the restrictions of a policy. A misspelt one would switch its restriction off.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use crate::definition::kind::Kind;
use crate::policy::spelling::Named;
use crate::{Action, Policy, PolicyError, Subject};

type Kinds = BTreeMap<String, Arc<Kind>>;

/// Checks that each name in a restriction exists, or is excused. [`crate::policy::spelling`] checks the labels.
pub(crate) fn check(
    policy: &dyn Policy,
    kinds: &Kinds,
    is_excused: impl Fn(&Subject) -> bool,
) -> Result<(), PolicyError> {
    // The health calls this once a second, and many policies restrict no exact name.
    let resources = LazyCell::new(|| resources(kinds));
    for subject in restricted(policy)?.into_iter().filter(|it| !is_excused(it)) {
        let (noun, name, known): (_, _, BTreeSet<_>) = match subject {
            Subject::Label(_) => continue,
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

/// Returns the labels of a policy and of the current tools.
pub(crate) fn labels(policy: &dyn Policy, kinds: &Kinds) -> Result<Named, PolicyError> {
    let mut named = Named::default();
    for subject in restricted(policy)? {
        if let Subject::Label(label) = subject {
            named.restricted.insert(label);
        }
    }
    for kind in kinds.values() {
        named.of_tools.extend(kind.agent.labels.iter().map(|it| it.1.clone()));
        named.of_tools.extend(kind.tools().values().flat_map(|it| it.0.labels.clone()));
    }
    Ok(named)
}

/// Returns the resources with their actions, including tools that no kind has selected.
fn resources(kinds: &Kinds) -> BTreeSet<(Action, String)> {
    let mut all = BTreeSet::new();
    for (name, kind) in kinds {
        let tools = kind.own.iter().cloned().chain(kind.shared_tools());
        all.extend(tools.map(|(tool, _)| (tool.action, tool.resource.clone())));
        all.extend(kind.agent.reaches.iter().cloned());
        all.extend(kind.agent.reached(Action::Publish).map(|it| (Action::Subscribe, it.into())));
        all.insert((Action::Receive, name.clone()));
    }
    all
}
