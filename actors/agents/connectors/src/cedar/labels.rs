//! The labels that a policy tests.

use cedar_policy::{Policy, PolicyToJsonError};
use serde_json::{Value, json};
use umbel_agents::Labels;

/// Returns the literal texts that a policy compares with `context.labels`.
pub(crate) fn tested(policy: &Policy) -> Result<Labels, Box<PolicyToJsonError>> {
    let mut labels = Labels::new();
    // The conversion parses the policy again.
    if policy.to_string().contains("labels") {
        let of_session = json!({ ".": { "left": { "Var": "context" }, "attr": "labels" } });
        let tree = policy.to_json()?;
        let mut open = vec![&tree["conditions"]];
        while let Some(node) = open.pop() {
            for (side, other) in [("left", "right"), ("right", "left")] {
                if node[side] == of_session {
                    labels.extend(literals(&node[other]));
                }
            }
            open.extend(node.as_array().into_iter().flatten());
            open.extend(node.as_object().into_iter().flat_map(|it| it.values()));
        }
    }
    Ok(labels)
}

/// Returns the text of a literal, or those in a set.
fn literals(operand: &Value) -> impl Iterator<Item = String> {
    let members = operand["Set"].as_array().into_iter().flatten();
    members.chain([operand]).filter_map(|it| it["Value"].as_str().map(String::from))
}
