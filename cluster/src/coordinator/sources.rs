//! The seeds of each source.

use std::collections::{BTreeMap, BTreeSet};

use crate::protocol::Endpoint;

/// The configured seeds, and the current seeds of each source.
#[derive(Default)]
pub(super) struct Sources {
    configured: BTreeSet<Endpoint>,
    by_source: BTreeMap<usize, Vec<Endpoint>>,
}

impl Sources {
    /// Adds seeds that stay, whatever the sources return.
    pub(super) fn configure(&mut self, seeds: &[Endpoint]) {
        self.configured.extend(seeds.iter().cloned());
    }

    /// Replaces the seeds of a source. Returns those that are no longer a seed of any source.
    pub(super) fn replace(&mut self, source: usize, seeds: &[Endpoint]) -> Vec<Endpoint> {
        let mut before = self.by_source.insert(source, seeds.to_vec()).unwrap_or_default();
        before.retain(|seed| {
            !self.configured.contains(seed)
                && !self.by_source.values().flatten().any(|it| it == seed)
        });
        before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(names: &[&str]) -> Vec<Endpoint> {
        names.iter().map(|name| name.parse().unwrap()).collect()
    }

    #[test]
    fn a_seed_is_removed_with_its_last_source_but_a_configured_one_stays() {
        let mut sources = Sources::default();
        sources.configure(&seeds(&["fixed"]));
        assert_eq!(sources.replace(1, &seeds(&["fixed", "both", "one"])), []);
        assert_eq!(sources.replace(2, &seeds(&["both"])), []);
        assert_eq!(sources.replace(1, &[]), seeds(&["one"]));
        assert_eq!(sources.replace(2, &[]), seeds(&["both"]));
    }
}
