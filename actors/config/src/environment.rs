//! Environment variables as a tree.

mod value;

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::place::Place;
use crate::tree::{Table, Tree, Value};
use crate::yaml::DEPTH_MAX;

/// The variables that belong to one configuration, by their paths.
#[derive(Clone)]
pub(crate) struct Variables<'a> {
    prefix: &'a str,
    /// The name of each variable without the prefix, and its value.
    all: BTreeMap<String, String>,
}

impl<'a> Variables<'a> {
    /// Keeps the variables of `all` that begin with `prefix`.
    pub(crate) fn new(prefix: &'a str, all: impl IntoIterator<Item = (String, String)>) -> Self {
        let ours = all.into_iter().filter_map(|(name, value)| {
            let rest = name.strip_prefix(prefix).filter(|rest| !rest.is_empty())?;
            Some((rest.to_owned(), value))
        });
        Self { prefix, all: ours.collect() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Removes the variable at `place` if it looks like one that Kubernetes sets for a Service.
    /// Returns whether it was removed.
    pub(crate) fn forget_service(&mut self, place: &Place) -> bool {
        let Place::Variable(name) = place else { return false };
        let Some(rest) = name.strip_prefix(self.prefix) else { return false };
        // The name in a place is in upper case, like the names that Kubernetes uses.
        let is_of_service = self.all.get(rest).is_some_and(|value| is_of_service(name, value));
        is_of_service && self.all.remove(rest).is_some()
    }

    /// Returns all variables as one tree.
    pub(crate) fn tree(&self) -> Tree {
        let place = |name: &str| Place::Variable(format!("{}{name}", self.prefix).into());
        let mut root = Tree::new(place(""), Value::Table(Table::new()));
        for (name, text) in &self.all {
            let (mut at, mut end) = (&mut root, 0);
            for part in name.splitn(DEPTH_MAX, "__") {
                end += part.len();
                let here = place(&name[..end].to_uppercase());
                end += "__".len();
                at = at.child(part.to_lowercase(), place(&name.to_uppercase()), here);
            }
            at.value = value::parse(text, &at.place);
            at.text = Some(text.trim().into());
        }
        root
    }
}

impl Tree {
    /// Returns the value at `key` below this one. Creates it if it does not exist.
    ///
    /// An unknown key is reported with the whole name of the `variable`.
    fn child(&mut self, key: String, variable: Place, place: Place) -> &mut Self {
        if !self.is_table() {
            self.value = Value::Table(Table::new());
        }
        let Value::Table(table) = &mut self.value else { unreachable!("it was made a table") };
        let (name, entry) = Self::entry(key, variable, Self::new(place, Value::Null));
        &mut table.entry(name).or_insert(entry).1
    }
}

/// Returns whether Kubernetes sets such a variable for a Service (see its option
/// `enableServiceLinks`): `X_SERVICE_HOST`, `X_SERVICE_PORT`, `X_SERVICE_PORT_HTTP`,
/// `X_PORT=tcp://…`, `X_PORT_80_TCP` and `X_PORT_80_TCP_ADDR`.
fn is_of_service(name: &str, value: &str) -> bool {
    let is_link = |rest: &str| {
        let parts: Vec<_> = rest.split('_').collect();
        matches!(parts[..], [port, "TCP" | "UDP" | "SCTP"] | [port, "TCP" | "UDP" | "SCTP", "PROTO" | "PORT" | "ADDR"]
            if port.parse::<u16>().is_ok())
    };
    // Kubernetes sets only valid values. An invalid one is a mistake in a key of the program, which
    // must be reported.
    let is_port = || value.parse::<u16>().is_ok();
    (name.ends_with("_SERVICE_HOST") && value.parse::<IpAddr>().is_ok())
        || (name.ends_with("_SERVICE_PORT") && is_port())
        || (name.contains("_SERVICE_PORT_") && is_port())
        || (name.ends_with("_PORT") && value.contains("://"))
        || name.match_indices("_PORT_").any(|(at, it)| is_link(&name[at + it.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nesting_depth_of_a_variable_name_is_limited_like_that_of_a_file() {
        let name = format!("A_{}", "X__".repeat(40_000));
        let tree = Variables::new("A_", [(name, "1".into())]).tree();
        let why = tree.read::<std::collections::BTreeMap<String, u8>>().unwrap_err();
        assert!(why.to_string().contains("invalid type: map, expected u8"));
    }

    #[test]
    fn variables_of_kubernetes_are_distinguished_from_others() {
        for (name, value) in [
            ("UMBEL_SERVICE_HOST", "10.0.0.1"),
            ("UMBEL_SERVICE_PORT", "7401"),
            ("UMBEL_SERVICE_PORT_HTTP_ADMIN", "7401"),
            ("UMBEL_PORT", "tcp://10.0.0.1:7401"),
            ("UMBEL_PORT_7401_TCP", "tcp://10.0.0.1:7401"),
            ("UMBEL_PORT_7401_TCP_PROTO", "tcp"),
            ("UMBEL_PORT_7401_TCP_PORT", "7401"),
            ("UMBEL_PORT_53_UDP_ADDR", "10.0.0.1"),
        ] {
            assert!(is_of_service(name, value), "{name}");
        }
        for (name, value) in [
            ("UMBEL_PORT", "7401"),
            ("UMBEL_LISTEN", "tcp://10.0.0.1:7401"),
            ("UMBEL_PORT_A_TCP", "tcp://10.0.0.1:7401"),
            ("UMBEL_PORT_7401_HTTP", "tcp://10.0.0.1:7401"),
            ("UMBEL_SERVICE", "a"),
            ("UMBEL_SERVICE_HOST", "db.example.org"),
            ("UMBEL_SERVICE_PORT", "8o80"),
            ("UMBEL_SERVICE_PORT_ADMIN", ""),
        ] {
            assert!(!is_of_service(name, value), "{name}");
        }
    }
}
