//! The order in which modules start.

use std::collections::{BTreeMap, BTreeSet};

use petgraph::Graph;
use petgraph::algo::{astar, toposort};
use petgraph::graph::NodeIndex;
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

/// An inconsistency between the requirements of modules. No module was started.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OrderError {
    /// A module requires another one that is not registered.
    #[error("module '{module}' requires '{requires}', which is not registered")]
    Missing {
        /// The module.
        module: String,
        /// The required module.
        requires: String,
    },
    /// A module requires another one that is registered, but that the configuration runs neither
    /// here nor elsewhere.
    #[error(
        "module '{module}' requires '{requires}', which is registered but not listed in `run`: add it to \
         `run`, or to `elsewhere` if it runs in another process"
    )]
    NotRun {
        /// The module.
        module: String,
        /// The required module.
        requires: String,
    },
    /// Two modules have the same name.
    #[error("module '{module}' is registered twice")]
    Duplicate {
        /// The duplicate name.
        module: String,
    },
    /// Modules require each other in a cycle, so none of them can start first.
    #[error("modules require each other in a cycle: {}", circle.join(" -> "))]
    Cycle {
        /// The modules of the cycle. The first one is repeated at the end.
        circle: Vec<String>,
    },
}

/// Returns the modules in an order in which each one comes after all that it requires. Modules that
/// do not depend on each other keep the order of their registration. Requirements in `elsewhere`
/// are assumed to be running.
pub(crate) fn order(
    modules: &[(String, Vec<String>)],
    elsewhere: &BTreeSet<String>,
) -> Result<Vec<String>, OrderError> {
    let mut graph = Graph::<&str, ()>::new();
    let mut nodes = BTreeMap::<&str, NodeIndex>::new();
    // `toposort` reverses the order of independent nodes, so insert them in reverse.
    for (module, _) in modules.iter().rev() {
        if nodes.insert(module, graph.add_node(module)).is_some() {
            return Err(OrderError::Duplicate { module: module.clone() });
        }
    }
    for (module, requires) in modules {
        for required in requires {
            let Some(&before) = nodes.get(required.as_str()) else {
                if elsewhere.contains(required) {
                    continue;
                }
                let (module, requires) = (module.clone(), required.clone());
                return Err(OrderError::Missing { module, requires });
            };
            graph.update_edge(before, nodes[module.as_str()], ());
        }
    }
    match toposort(&graph, None) {
        Ok(sorted) => Ok(sorted.into_iter().map(|node| graph[node].to_owned()).collect()),
        Err(cycle) => Err(OrderError::Cycle { circle: find_cycle(&graph, cycle.node_id()) }),
    }
}

/// Returns the shortest cycle through a node that is part of one. Each module requires the next
/// one.
fn find_cycle(graph: &Graph<&str, ()>, node: NodeIndex) -> Vec<String> {
    let through = graph.neighbors(node).filter_map(|next| {
        let (_, path) = astar(graph, next, |at| at == node, |_| 1, |_| 0)?;
        Some(path)
    });
    let path = through.min_by_key(Vec::len).expect("the node is part of a cycle");
    // Edges point from the required module to the one that requires it.
    let whole = std::iter::once(node).chain(path);
    let mut cycle: Vec<_> = whole.map(|node| graph[node].to_owned()).collect();
    cycle.reverse();
    cycle
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn modules(list: &[(&str, &[&str])]) -> Vec<(String, Vec<String>)> {
        let owned = |(name, requires): &(&str, &[&str])| {
            ((*name).to_owned(), requires.iter().map(ToString::to_string).collect())
        };
        list.iter().map(owned).collect()
    }

    fn ordered(list: &[(&str, &[&str])]) -> Result<Vec<String>, String> {
        order(&modules(list), &BTreeSet::new()).map_err(|why| why.to_string())
    }

    #[test]
    fn each_module_comes_after_those_that_it_requires() {
        let order = ordered(&[
            ("ordering", &["catalog", "infra"]),
            ("catalog", &["infra"]),
            ("infra", &[]),
        ]);
        assert_eq!(order.unwrap(), ["infra", "catalog", "ordering"]);
    }

    #[test]
    fn independent_modules_keep_the_order_of_their_registration() {
        let order = ordered(&[("c", &[]), ("a", &[]), ("b", &[]), ("d", &["a"])]);
        assert_eq!(order.unwrap(), ["c", "a", "b", "d"]);
    }

    #[test]
    fn errors_name_missing_and_duplicate_modules() {
        assert_eq!(
            ordered(&[("ordering", &["infra"])]).unwrap_err(),
            "module 'ordering' requires 'infra', which is not registered",
        );
        assert_eq!(
            ordered(&[("infra", &[]), ("infra", &[])]).unwrap_err(),
            "module 'infra' is registered twice",
        );
    }

    #[test]
    fn a_required_module_that_runs_elsewhere_is_not_missing() {
        let elsewhere = BTreeSet::from(["infra".to_owned()]);
        let order = order(&modules(&[("ordering", &["infra"])]), &elsewhere);
        assert_eq!(order.unwrap(), ["ordering"]);
    }

    #[test]
    fn a_cycle_is_reported_as_a_path() {
        let why =
            ordered(&[("a", &["b"]), ("b", &["c"]), ("c", &["a"]), ("d", &["a"])]).unwrap_err();
        let cycles = ["a -> b -> c -> a", "b -> c -> a -> b", "c -> a -> b -> c"];
        let named = cycles.iter().any(|cycle| why.ends_with(&format!("in a cycle: {cycle}")));
        assert!(named, "{why}");
        assert_eq!(
            ordered(&[("a", &["a"])]).unwrap_err(),
            "modules require each other in a cycle: a -> a",
        );
    }

    proptest! {
        /// Checks the result against the definition of a valid order, or of a cycle.
        #[test]
        fn any_modules_have_a_valid_order_or_a_cycle(edges in proptest::collection::vec((0..8_usize, 0..8_usize), 0..14)) {
            let name = |index: usize| format!("m{index}");
            let requires = |module: usize| -> Vec<String> {
                edges.iter().filter(|(from, _)| *from == module).map(|(_, to)| name(*to)).collect()
            };
            let modules: Vec<_> = (0..8).map(|index| (name(index), requires(index))).collect();
            let requires: BTreeMap<_, _> = modules.iter().cloned().collect();
            match order(&modules, &BTreeSet::new()) {
                Ok(order) => {
                    prop_assert_eq!(order.len(), 8);
                    for (at, module) in order.iter().enumerate() {
                        prop_assert!(requires[module].iter().all(|one| order[..at].contains(one)));
                    }
                }
                Err(OrderError::Cycle { circle }) => {
                    prop_assert_eq!(circle.first(), circle.last());
                    prop_assert!(circle.len() > 1);
                    for pair in circle.windows(2) {
                        prop_assert!(requires[&pair[0]].contains(&pair[1]), "{:?}", circle);
                    }
                }
                Err(other) => prop_assert!(false, "{}", other),
            }
        }
    }
}
