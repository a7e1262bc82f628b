//! The parsing of policies, and their validation against a schema.

use cedar_policy::{PolicySet, Schema, SchemaFragment, ValidationMode, Validator};
use miette::Diagnostic;
use umbel_agents::Action;

use crate::cedar::request::Types;

/// Maximum depth of an expression. Cedar recurses, and a debug build must fit a stack of 2 MiB.
const DEPTH_MAX: usize = 32;

/// Maximum number of records and sets in a schema, for whose depth Cedar has no limit.
const TYPES_MAX: usize = 32;

const REQUEST: &str = "entity Agent, Tool, Space, Topic;
    type Context = {
        arguments: Arguments, key: String, resource: String, labels: Set<String>,
        remaining: { tokens: Long, calls: Long }
    };";

/// Completes a schema that declares the type `Arguments`.
pub(crate) fn validator(text: &str, types: &Types) -> Result<Validator, String> {
    if text.matches(['{', '<']).count() > TYPES_MAX {
        return Err(format!("it has more than {TYPES_MAX} records and sets; divide the policies"));
    }
    let actions = Action::ALL.iter().map(|it| {
        let (name, resource) = (it.name(), types.resource(*it));
        format!("action {name} appliesTo {{ principal: Agent, resource: {resource}, context: Context }};")
    });
    let parse = |text: &str| text.parse::<SchemaFragment>().map_err(|why| located(text, &why));
    let fragments = [parse(text)?, parse(&(String::from_iter(actions) + REQUEST))?];
    Schema::from_schema_fragments(fragments).map(Validator::new).map_err(|why| {
        format!("{why}; declare `type Arguments = {{ … }};`, and no entities or actions")
    })
}

/// Parses and validates policies. Warnings count as errors, because they include a `forbid` that never applies.
pub(crate) fn policies(text: &str, validator: Option<&Validator>) -> Result<PolicySet, String> {
    let set =
        PolicySet::from_str_with_depth_limit(text, DEPTH_MAX).map_err(|why| located(text, &why))?;
    let Some(validator) = validator else { return Ok(set) };
    let found = validator.validate(&set, ValidationMode::Strict);
    let error = found.validation_errors().next().map(|why| located(text, why));
    let warning = found.validation_warnings().next().map(|why| located(text, why));
    error.or(warning).map_or(Ok(set), Err)
}

fn located(text: &str, why: &dyn Diagnostic) -> String {
    let before = why.labels().and_then(|mut it| text.get(..it.next()?.offset()));
    let line = before.map(|it| format!("line {}: ", it.split('\n').count()));
    let help = why.help().map(|it| format!("; {it}"));
    format!("{}{why}{}", line.unwrap_or_default(), help.unwrap_or_default())
}
