//! The descriptions of tools, and the types of their arguments.

use std::time::Duration;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::{Action, Labels};

/// The description of a tool.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Tool {
    /// The name that the model calls.
    pub name: String,
    /// The explanation for the model.
    pub description: String,
    /// The JSON schema of the arguments.
    pub schema: Value,
    /// True if a call may be repeated with the same id.
    pub is_idempotent: bool,
    /// True if the tool can carry data to outsiders.
    pub sends: bool,
    /// The labels of its results.
    pub labels: Labels,
    /// Maximum time for a call. Default: 60 s.
    pub deadline: Duration,
    /// The action for the policy. Default: [`Action::Call`].
    pub action: Action,
    /// The resource for the policy. Default: the name.
    pub resource: String,
    /// The strongest sandbox tier in which the tool can run. Default: 0, for none.
    pub tier_max: u8,
    schema_bytes: usize,
}

impl Tool {
    /// Describes a tool that is not idempotent.
    pub fn new(name: &str, description: &str, schema: Value) -> Self {
        Self {
            name: name.into(),
            description: description.into(),
            schema_bytes: schema.to_string().len(),
            schema,
            is_idempotent: false,
            sends: false,
            labels: Labels::new(),
            deadline: Duration::from_secs(60),
            action: Action::Call,
            resource: name.into(),
            tier_max: 0,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.name.len() + self.description.len() + self.schema_bytes
    }
}

/// Returns a type's schema without references, which many servers do not resolve.
pub(crate) fn schema_of<T: JsonSchema>() -> Value {
    let settings =
        SchemaSettings::default().with(|it| (it.inline_subschemas, it.meta_schema) = (true, None));
    settings.into_generator().into_root_schema_for::<T>().to_value()
}

/// Describes a tool by the type of its arguments, and by that type's doc comment.
pub fn describe<T: JsonSchema>(name: &str) -> Tool {
    let mut schema = schema_of::<T>();
    let description =
        schema.as_object_mut().and_then(|it| it.remove("description")).unwrap_or_default();
    if schema["type"] == "null" {
        schema = json!({ "type": "object", "properties": {} });
    }
    Tool::new(name, description.as_str().unwrap_or_default(), schema)
}

/// Reads arguments. A unit struct also accepts `{}`, because models always send an object.
pub fn parse<T: DeserializeOwned>(arguments: &Value) -> Result<T, String> {
    serde_path_to_error::deserialize(arguments).or_else(|why| {
        T::deserialize(&Value::Null).ok().filter(|_| *arguments == json!({})).ok_or(why.to_string())
    })
}
