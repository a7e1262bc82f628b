//! The time to load 100 policies and to decide by them, for Cedar and for `Rules`.
//!
//! ```sh
//! cargo bench -p umbel-cedar --bench policies
//! ```

use serde_json::json;
use umbel_agents::*;
use umbel_cedar::Cedar;
use umbel_testkit::agents::bench::{Done, measure};

fn main() -> Done {
    let permit = |at| {
        format!(
            "permit (principal, action, resource == Tool::\"t{at}\") when {{ context.arguments.n < 9 }};"
        )
    };
    let rule = |at| format!("[[rule]]\neffect = 'allow'\nresource = 't{at}'\n");
    let (cedar, rules) =
        (String::from_iter((0..100).map(permit)), String::from_iter((0..100).map(rule)));
    measure("100 policies are parsed by Cedar", 21, |_| Cedar::from_text(&cedar));
    measure("100 rules are parsed", 21, |_| Rules::from_toml(&rules));
    let (arguments, labels) = (&json!({ "n": 1 }), &Labels::new());
    let request = PolicyRequest {
        kind: "a",
        key: "k",
        action: Action::Call,
        resource: "t50",
        arguments,
        remaining: Budget::default(),
        labels,
    };
    for (name, policy) in [
        ("Cedar decides", &Cedar::from_text(&cedar)? as &dyn Policy),
        ("Rules decide", &Rules::from_toml(&rules)?),
    ] {
        measure(name, 5000, |_| assert_eq!(policy.decide(&request), Ok(Decision::Allow)));
    }
    Ok(())
}
