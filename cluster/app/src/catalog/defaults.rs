//! The `Default` of a kind, which is the state of each actor that has no row.

use serde_json::Value;
use umbel_actors::supervision::__private::contained;
use umbel_durable::__private::encode_message;
use umbel_durable::Durable;

/// Maximum length of a `Default` in the catalog.
const BYTES_MAX: usize = 16 << 10;

/// Maximum number of characters of a value in a warning.
const SHOWN_MAX: usize = 60;

/// Returns the `Default` of a kind, or `None` if it is too large or cannot be stored.
pub(super) fn of<A: Durable>() -> Option<Value> {
    read(contained::run(|| encode_message(&A::default())).ok()?.ok()?.as_ref())
}

fn read(json: &str) -> Option<Value> {
    let mut value = serde_json::from_str(json).ok().filter(|_| json.len() <= BYTES_MAX)?;
    sort(&mut value);
    Some(value)
}

/// Sorts all lists and fields, because a hash set or a hash map has another order in each call.
fn sort(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.iter_mut().for_each(sort);
            items.sort_by_cached_key(Value::to_string);
        }
        Value::Object(fields) => {
            fields.values_mut().for_each(sort);
            fields.sort_keys();
        }
        _ => {}
    }
}

/// Describes the first value that differs. A field that only one version has is a change of the type instead.
pub(super) fn difference(old: &Value, new: &Value) -> Option<String> {
    difference_at("", old, new)
}

fn difference_at(path: &str, old: &Value, new: &Value) -> Option<String> {
    let shown = |value: &Value| value.to_string().chars().take(SHOWN_MAX).collect::<String>();
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => old
            .iter()
            .find_map(|(name, old)| difference_at(&format!("{path}.{name}"), old, new.get(name)?)),
        // A unit struct has gained fields.
        (Value::Null, Value::Object(_)) if path.is_empty() => None,
        // A number has become a float.
        (Value::Number(old), Value::Number(new)) if old.as_f64() == new.as_f64() => None,
        _ if old == new => None,
        _ => Some(format!("`state{path}` was {}, and is {}", shown(old), shown(new))),
    }
}
