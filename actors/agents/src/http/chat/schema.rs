//! The check of a value against the keywords of a JSON schema that describe its structure. Other keywords are ignored.

use serde_json::{Map, Value};

/// The limits of a check. References can form a cycle, and alternatives can multiply.
const STEPS_MAX: usize = 1_000_000;
const DEPTH_MAX: usize = 128;

/// Returns the first difference between a value and a schema, as a text for the model.
pub(super) fn check(value: &Value, schema: &Value) -> Result<(), String> {
    match (Check { root: schema, steps: 0 }).value(value, schema, 0) {
        Ok(()) => Ok(()),
        Err(Unfit::At(path, fault)) if path.is_empty() => Err(format!("the answer {fault}")),
        Err(Unfit::At(path, fault)) => Err(format!("{path} {fault}")),
        Err(Unfit::TooComplex) => Err("the answer or its schema is too complex to check".into()),
    }
}

struct Check<'a> {
    root: &'a Value,
    steps: usize,
}

enum Unfit {
    /// The path of a part, and its fault.
    At(String, String),
    TooComplex,
}

impl Unfit {
    fn here(fault: impl Into<String>) -> Self {
        Self::At(String::new(), fault.into())
    }

    fn below(self, name: &str) -> Self {
        match self {
            Self::At(path, fault) => Self::At(format!("/{name}{path}"), fault),
            Self::TooComplex => Self::TooComplex,
        }
    }
}

impl Check<'_> {
    fn value(&mut self, value: &Value, schema: &Value, depth: usize) -> Result<(), Unfit> {
        let (kinds, listed) = (&schema["type"], list(&schema["enum"]));
        self.steps += 1 + list(kinds).len() + listed.len() + list(&schema["required"]).len();
        if self.steps > STEPS_MAX || depth > DEPTH_MAX {
            return Err(Unfit::TooComplex);
        } else if *schema == false {
            return Err(Unfit::here("is not allowed"));
        } else if value.is_null() && schema["nullable"] == true {
            return Ok(());
        } else if !has_type(value, kinds) {
            return Err(Unfit::here(format!("must have the type {kinds}")));
        }
        let is_listed = listed.is_empty() || listed.iter().any(|it| is_equal(it, value));
        if !is_listed || schema.get("const").is_some_and(|it| !is_equal(it, value)) {
            return Err(Unfit::here("must be one of the values that the schema lists"));
        }
        let target =
            schema["$ref"].as_str().and_then(|it| self.root.pointer(it.strip_prefix('#')?));
        for part in target.into_iter().chain(list(&schema["allOf"])) {
            self.value(value, part, depth + 1)?;
        }
        self.any(value, list(&schema["anyOf"]), depth + 1)?;
        self.any(value, list(&schema["oneOf"]), depth + 1)?;
        match value {
            Value::Object(fields) => self.fields(fields, schema, depth + 1),
            Value::Array(items) => self.items(items, schema, depth + 1),
            _ => Ok(()),
        }
    }

    fn any(&mut self, value: &Value, alternatives: &[Value], depth: usize) -> Result<(), Unfit> {
        for schema in alternatives {
            match self.value(value, schema, depth) {
                Err(Unfit::At(..)) => {}
                result => return result,
            }
        }
        match alternatives {
            [] => Ok(()),
            _ => Err(Unfit::here("fits none of the alternatives in the schema")),
        }
    }

    fn fields(
        &mut self,
        fields: &Map<String, Value>,
        schema: &Value,
        depth: usize,
    ) -> Result<(), Unfit> {
        let mut required = list(&schema["required"]).iter().filter_map(Value::as_str);
        if let Some(name) = required.find(|it| !fields.contains_key(*it)) {
            return Err(Unfit::here(format!("lacks the field {name:?}")));
        }
        // Patterns are not checked, so any field may match one.
        let others = match schema.get("patternProperties") {
            Some(_) => &Value::Null,
            None => &schema["additionalProperties"],
        };
        for (name, field) in fields {
            let schema = schema["properties"].get(name).unwrap_or(others);
            self.part(field, schema, depth).map_err(|it| it.below(name))?;
        }
        Ok(())
    }

    fn items(&mut self, items: &[Value], schema: &Value, depth: usize) -> Result<(), Unfit> {
        for (index, item) in items.iter().enumerate() {
            let schema = schema["prefixItems"].get(index).unwrap_or(&schema["items"]);
            self.part(item, schema, depth).map_err(|it| it.below(&index.to_string()))?;
        }
        Ok(())
    }

    /// Checks a field or an item, if it has a schema.
    fn part(&mut self, value: &Value, schema: &Value, depth: usize) -> Result<(), Unfit> {
        self.steps += 1;
        if schema.is_null() { Ok(()) } else { self.value(value, schema, depth) }
    }
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

fn has_type(value: &Value, kind: &Value) -> bool {
    match kind.as_str() {
        Some("object") => value.is_object(),
        Some("array") => value.is_array(),
        Some("string") => value.is_string(),
        Some("number") => value.is_number(),
        Some("integer") => value.as_f64().is_some_and(|it| it.fract() == 0.0),
        Some("boolean") => value.is_boolean(),
        Some("null") => value.is_null(),
        _ => kind.as_array().is_none_or(|kinds| kinds.iter().any(|it| has_type(value, it))),
    }
}

/// Compares two values. In a schema, 1 equals 1.0.
fn is_equal(one: &Value, other: &Value) -> bool {
    one == other || ((one.is_f64() || other.is_f64()) && one.as_f64() == other.as_f64())
}
