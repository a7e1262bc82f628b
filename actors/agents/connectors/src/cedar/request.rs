//! Requests in Cedar's terms.

use cedar_policy::{
    Context, EntityId, EntityTypeName, EntityUid, Request, RestrictedExpression as Expression,
};
use serde_json::{Value, json};
use umbel_agents::{Action, PolicyRequest};

/// The types of entities, parsed once.
pub(crate) struct Types {
    pub(crate) agent: EntityTypeName,
    pub(crate) tool: EntityTypeName,
    pub(crate) space: EntityTypeName,
    pub(crate) topic: EntityTypeName,
    action: EntityTypeName,
}

impl Types {
    pub(crate) fn new() -> Self {
        let [agent, tool, space, topic, action] = ["Agent", "Tool", "Space", "Topic", "Action"]
            .map(|it| it.parse().expect("the name is valid"));
        Self { agent, tool, space, topic, action }
    }

    pub(crate) fn action(&self, action: Action) -> EntityUid {
        entity(&self.action, action.name())
    }

    pub(crate) fn resource(&self, action: Action) -> &EntityTypeName {
        match action {
            Action::Delegate | Action::Send | Action::Receive => &self.agent,
            Action::Publish | Action::Subscribe => &self.topic,
            Action::Remember | Action::Recall => &self.space,
            _ => &self.tool,
        }
    }

    pub(crate) fn request(&self, asked: &PolicyRequest<'_>) -> Result<Request, String> {
        let [tokens, calls] =
            [asked.remaining.tokens, asked.remaining.calls].map(|it| it.min(i64::MAX as u64));
        let context = [
            ("arguments", convert("arguments", asked.arguments)?),
            ("key", Expression::new_string(asked.key.into())),
            ("resource", Expression::new_string(asked.resource.into())),
            (
                "labels",
                Expression::new_set(asked.labels.iter().cloned().map(Expression::new_string)),
            ),
            ("remaining", convert("remaining", &json!({ "tokens": tokens, "calls": calls }))?),
        ];
        let context = Context::from_pairs(context.map(|(name, it)| (name.into(), it)))
            .map_err(|_| "Cedar cannot represent the arguments")?;
        Request::new(
            entity(&self.agent, asked.kind),
            self.action(asked.action),
            entity(self.resource(asked.action), asked.resource),
            context,
            None,
        )
        .map_err(|why| why.to_string())
    }
}

fn entity(kind: &EntityTypeName, id: &str) -> EntityUid {
    EntityUid::from_type_name_and_id(kind.clone(), EntityId::new(id))
}

/// Converts JSON as plain data. Cedar's own reader would let a model write entities by `__entity`.
fn convert(field: &str, value: &Value) -> Result<Expression, String> {
    Ok(match value {
        Value::Bool(it) => Expression::new_bool(*it),
        Value::String(it) => Expression::new_string(it.clone()),
        Value::Number(it) if let Some(whole) = it.as_i64() => Expression::new_long(whole),
        Value::Number(it) => {
            let exact =
                it.as_f64().filter(|it| it.abs() < 9e14 && format!("{it:.4}").parse() == Ok(*it));
            let exact = exact.ok_or(format!(
                "the field `{field:.64}` does not fit a decimal with four places"
            ))?;
            Expression::new_decimal(format!("{exact:.4}"))
        }
        Value::Array(all) => Expression::new_set(
            all.iter()
                .filter(|it| !it.is_null())
                .map(|it| convert(field, it))
                .collect::<Result<Vec<_>, _>>()?,
        ),
        Value::Null | Value::Object(_) => {
            let fields = value.as_object().into_iter().flatten().filter(|it| !it.1.is_null());
            let fields: Result<Vec<_>, String> =
                fields.map(|(name, it)| Ok((name.clone(), convert(name, it)?))).collect();
            Expression::new_record(fields?).map_err(|why| why.to_string())?
        }
    })
}
