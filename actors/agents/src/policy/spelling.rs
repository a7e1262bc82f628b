//! The spelling of labels. A restriction is off if the policy and the data spell its label differently.
//!
//! Prompts and notes bring their labels at run time. So a doubtful label is an error only if the program has
//! declared those labels. Otherwise it is reported.

use std::collections::BTreeMap;

use crate::{Labels, PRIVATE, PolicyError, UNTRUSTED};

const BUILT_IN: [&str; 2] = [PRIVATE, UNTRUSTED];

/// Number of kept labels of sessions from which no further misspelling is kept.
const SEEN_MAX: usize = 64;

/// Length from which a label with one other letter counts as a misspelling. `pii` and `phi` are both right.
const TYPO_BYTES_MIN: usize = 5;

/// The labels that a node knows, by their origin.
#[derive(Default)]
pub(crate) struct Spelling {
    declared: Option<Labels>,
    restricted: Labels,
    of_tools: Labels,
    /// The labels of sessions that are restricted, or resemble a restricted one.
    seen: Labels,
}

/// The labels that a policy and the tools name.
#[derive(Default)]
pub(crate) struct Named {
    pub(crate) restricted: Labels,
    pub(crate) of_tools: Labels,
}

impl Spelling {
    pub(crate) fn new(declared: Option<Labels>) -> Self {
        Self { declared, ..Self::default() }
    }

    /// Returns the labels under a new policy. If the program has declared its labels, a doubt is an error.
    pub(crate) fn under(&self, named: Named) -> Result<Self, PolicyError> {
        let Named { restricted, of_tools } = named;
        let mut next = Self { restricted, of_tools, ..Self::new(self.declared.clone()) };
        if next.declared.is_some()
            && let Some((_, doubt)) = next.doubts().pop_first()
        {
            return Err(PolicyError(doubt));
        }
        next.see(&self.seen);
        Ok(next)
    }

    /// Notes the labels of a session, and returns the new doubts.
    pub(crate) fn see(&mut self, labels: &Labels) -> Vec<String> {
        let mut doubts = Vec::new();
        for label in labels {
            if self.is_known(label) {
                continue;
            }
            if self.restricted.contains(label) {
                self.seen.insert(label.clone());
            } else if self.seen.len() < SEEN_MAX
                && let Some(doubt) = self.misspelling(label)
            {
                self.seen.insert(label.clone());
                doubts.push(doubt);
            }
        }
        doubts
    }

    /// Returns each doubtful label with the reason.
    pub(crate) fn doubts(&self) -> BTreeMap<String, String> {
        let misspelt = self.of_tools.union(&self.seen);
        let misspelt = misspelt.filter_map(|it| Some((it.clone(), self.misspelling(it)?)));
        let unknown = self.restricted.iter().filter(|it| !self.is_known(it)).map(|label| {
            let doubt = format!(
                "the policy depends on the label {label:?}, which no tool has; \
                 correct it, or declare it by `AgentsBuilder::labels`"
            );
            (label.clone(), doubt)
        });
        misspelt.chain(unknown).collect()
    }

    fn is_declared(&self, label: &str) -> bool {
        BUILT_IN.contains(&label) || self.declared.as_ref().is_some_and(|it| it.contains(label))
    }

    fn is_known(&self, label: &str) -> bool {
        self.is_declared(label) || self.of_tools.contains(label) || self.seen.contains(label)
    }

    /// Returns a doubt if a label of data only resembles a restricted one.
    fn misspelling(&self, label: &str) -> Option<String> {
        if self.is_declared(label) || self.restricted.contains(label) {
            return None;
        }
        let mut restricted = self.restricted.iter().map(String::as_str).chain(BUILT_IN);
        let other = restricted.find(|it| resembles(label, it))?;
        Some(format!(
            "data has the label {label:?}, but the restrictions are for {other:?}; \
             correct one, or declare both by `AgentsBuilder::labels`"
        ))
    }
}

pub(crate) fn warn(doubts: impl IntoIterator<Item = String>) {
    for doubt in doubts {
        tracing::warn!(target: "umbel::agent", "{doubt}");
    }
}

/// Returns whether two labels differ only in their case, the spaces around them, and one letter.
fn resembles(label: &str, restricted: &str) -> bool {
    // This also bounds the size of a kept label.
    if label.len().abs_diff(restricted.len()) > 8 {
        return false;
    }
    let [one, other] = [label, restricted].map(|it| it.trim().to_lowercase());
    let typos_max = usize::from(other.len() >= TYPO_BYTES_MIN);
    // `level-1` is no misspelling of `level-2`.
    one.matches(char::is_numeric).eq(other.matches(char::is_numeric))
        && strsim::osa_distance(&one, &other) <= typos_max
}
