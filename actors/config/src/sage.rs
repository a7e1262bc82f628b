//! Translation of the blocks `service:` and `service_call:` of SAGE's runtime service to Umbel's
//! keys.

use crate::tree::{Tree, Value};

/// The counterpart of a key of SAGE.
enum Counterpart {
    /// The same value at this path in a service's configuration.
    Same(&'static [&'static str]),
    /// The same time at this path. SAGE gives it in seconds.
    Seconds(&'static [&'static str]),
    /// The maximum number of concurrent calls, which is a middleware here.
    Bulkhead,
    /// No counterpart, for this reason.
    Without(&'static str),
}

use Counterpart::{Bulkhead, Same, Seconds, Without};

/// SAGE's keys, in the order of its documentation.
const KEYS: &[(&[&str], Counterpart)] = &[
    (&["service", "local", "max_workers"], Same(&["host", "workers"])),
    (&["service", "local", "queue_timeout"], Seconds(&["host", "queue_wait"])),
    (&["service", "local", "request_queue_size"], Same(&["host", "queue"])),
    (
        &["service", "ray", "resources"],
        Without("a service gets no share of a machine; `host.workers` bounds its work"),
    ),
    (
        &["service", "ray", "lifetime"],
        Without("a service runs as long as the system that it was started on"),
    ),
    (&["service", "ray", "max_restarts"], Same(&["host", "max_restarts"])),
    (&["service_call", "default_timeout"], Seconds(&["deadline"])),
    (&["service_call", "max_retries"], Same(&["retries"])),
    (&["service_call", "retry_interval"], Seconds(&["retry_after"])),
    (&["service_call", "async_pool_size"], Bulkhead),
];

/// Moves the values of SAGE's blocks `service` and `service_call` to the corresponding keys of
/// Umbel. These are below `default`, the path to the settings of all services. Values that are
/// already there are kept.
///
/// Returns a warning with the reason for each value that is ignored.
pub fn translate_sage(tree: &mut Tree, default: &[&str]) -> Vec<String> {
    let mut ignored = Vec::new();
    for (from, counterpart) in KEYS {
        let Some((key, mut value)) = tree.take(from) else { continue };
        let written = from.join(".");
        value.written = Some(written.as_str().into());
        let (path, value) = match counterpart {
            Same(path) => (*path, value),
            Seconds(path) => (*path, Tree { value: seconds(value.value), ..value }),
            Bulkhead => (&["middleware"][..], bulkhead(value)),
            Without(reason) => {
                ignored.push(format!("{}: `{written}` is ignored: {reason}", key.place));
                continue;
            }
        };
        let to = [default, path].concat();
        if tree.at(&to).is_some() {
            let to = to.join(".");
            ignored.push(format!("{}: `{written}` is ignored: `{to}` is set, too", key.place));
        } else {
            tree.put(&to, &key.place, value);
        }
    }
    for block in ["service", "service_call"] {
        if tree.get(block).is_none_or(|block| !block.is_table()) {
            continue;
        }
        for (path, place) in tree.take(&[block]).map(|(_, rest)| rest.leaves()).unwrap_or_default()
        {
            ignored
                .push(format!("{place}: `{block}.{path}` is ignored: Umbel has no such setting"));
        }
    }
    ignored
}

/// Adds the unit to a number of seconds.
fn seconds(value: Value) -> Value {
    match value {
        Value::Integer(number) => Value::Plain(format!("{number}s")),
        Value::Float(number) => Value::Plain(format!("{number}s")),
        Value::Plain(word) if word.parse::<f64>().is_ok() => Value::Plain(format!("{word}s")),
        other => other,
    }
}

/// Creates a list with one middleware that limits the number of concurrent calls.
fn bulkhead(concurrent: Tree) -> Tree {
    let place = concurrent.place.clone();
    let table = |key: &str, value| {
        let entry = Tree::entry(key.to_owned(), place.clone(), value);
        Tree::new(place.clone(), Value::Table([entry].into()))
    };
    let middleware = table("bulkhead", table("concurrent", concurrent));
    Tree::new(place.clone(), Value::List(vec![middleware]))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::translate_sage;

    #[test]
    fn a_key_without_a_counterpart_is_ignored_with_the_reason() {
        let text = "
default: { retries: 1 }
service:
  ray: { lifetime: detached }
  local: { max_workers: 2, colour: red }
service_call: { max_retries: 3 }
";
        let mut tree = crate::yaml::parse(&Arc::from("a.yaml"), text).unwrap();
        assert_eq!(
            translate_sage(&mut tree, &["default"]),
            [
                "a.yaml, line 4: `service.ray.lifetime` is ignored: a service runs as long as the system \
                 that it was started on",
                "a.yaml, line 6: `service_call.max_retries` is ignored: `default.retries` is set, too",
                "a.yaml, line 5: `service.local.colour` is ignored: Umbel has no such setting",
            ]
        );
        assert_eq!(tree.keys().collect::<Vec<_>>(), ["default"]);
        let default: serde_json::Value = tree.read().unwrap();
        let wanted = serde_json::json!({ "default": { "host": { "workers": 2 }, "retries": 1 } });
        assert_eq!(default, wanted);
    }
}
