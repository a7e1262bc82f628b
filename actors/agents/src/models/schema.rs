//! JSON schemas in the form that strict servers accept.

use serde_json::{Map, Value, json};

/// The keywords whose value has schemas by name.
const NAMED: [&str; 5] =
    ["properties", "patternProperties", "dependentSchemas", "$defs", "definitions"];

/// The keywords whose value is a schema, or a list of schemas.
const NESTED: [&str; 11] = [
    "items",
    "prefixItems",
    "anyOf",
    "oneOf",
    "allOf",
    "not",
    "if",
    "then",
    "else",
    "contains",
    "propertyNames",
];

/// The definition that replaces the root as the target of references.
const ROOT: &str = "_Root";

/// Returns the schema of an object with the same meaning, but without the forms that some server refuses.
pub(crate) fn portable(schema: &Value) -> Value {
    let mut is_recursive = false;
    let mut root = rewritten(schema, &mut is_recursive);
    if root.get("type").is_none() && root.get("$ref").is_none() {
        root["type"] = "object".into();
    }
    let is_open = ["properties", "anyOf", "oneOf", "allOf"].iter().all(|it| root.get(it).is_none());
    if root["type"] == "object" && is_open {
        root["properties"] = json!({});
    }
    if is_recursive {
        let mut copy = root.as_object().cloned().unwrap_or_default();
        copy.retain(|name, _| !["$defs", "definitions"].contains(&name.as_str()));
        let mut definitions = root["$defs"].as_object().cloned().unwrap_or_default();
        definitions.insert(ROOT.into(), copy.into());
        root["$defs"] = definitions.into();
    }
    root
}

/// Returns an object for any schema. Values such as `default` are data, and stay as they are.
fn rewritten(schema: &Value, is_recursive: &mut bool) -> Value {
    let Value::Object(keywords) = schema else {
        return if *schema == false { json!({ "not": {} }) } else { json!({}) };
    };
    let mut kept = Map::new();
    for (name, value) in keywords {
        let value = match (name.as_str(), value) {
            ("$schema" | "title" | "format", _) => continue,
            ("description", _) if value == "" => continue,
            ("$ref", _) if value == "#" => {
                *is_recursive = true;
                format!("#/$defs/{ROOT}").into()
            }
            (name, Value::Object(all)) if NAMED.contains(&name) => {
                all.iter().map(|(name, it)| (name, rewritten(it, is_recursive))).collect()
            }
            (name, Value::Array(all)) if NESTED.contains(&name) => {
                all.iter().map(|it| rewritten(it, is_recursive)).collect()
            }
            ("additionalProperties", Value::Object(_)) => rewritten(value, is_recursive),
            (name, _) if NESTED.contains(&name) => rewritten(value, is_recursive),
            _ => value.clone(),
        };
        kept.insert(name.clone(), value);
    }
    if has_type(schema, "array") && !kept.contains_key("prefixItems") {
        kept.entry("items").or_insert(json!({}));
    }
    // The format of a number only names its width.
    let is_number = has_type(schema, "integer") || has_type(schema, "number");
    if let Some(format) = schema["format"].as_str().filter(|_| !is_number) {
        let before = schema["description"].as_str().unwrap_or_default();
        kept.insert("description".into(), format!("{before} Format: {format}.").trim().into());
    }
    kept.into()
}

fn has_type(schema: &Value, name: &str) -> bool {
    let types = &schema["type"];
    types == name || types.as_array().is_some_and(|all| all.iter().any(|it| it == name))
}
