//! The default policy.

use std::path::Path;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use umbel_services::Method;

use super::{Action, Condition, Decision, Policy, PolicyError, PolicyRequest, Subject};
use crate::text::matches;

type Test = Arc<dyn Fn(&Value) -> Option<bool> + Send + Sync>;

/// A [`Policy`] made of rules, whose order does not matter.
///
/// An action needs a rule that allows it, and none that denies it. The conditions of all matching rules
/// apply. In names, `*` stands for any text.
///
/// ```
/// use umbel::agents::{Action, Rules};
/// use umbel::services::Method;
///
/// /// Pays money back to the customer.
/// #[derive(Clone, serde::Serialize, serde::Deserialize)]
/// struct Refund {
///     cents: u64,
/// }
///
/// impl Method for Refund {
///     const NAME: &'static str = "refund";
///     type Answer = String;
/// }
///
/// let rules = Rules::new()
///     .allow::<Refund>()
///     .require_approval_if(|refund: &Refund| refund.cents > 2_500)
///     .deny_if(|refund: &Refund| refund.cents > 100_000)
///     .for_agent("clerk") // the following rules apply only to this kind
///     .allow_named(Action::Call, "files.read_*");
/// ```
#[derive(Clone, Default)]
#[must_use]
pub struct Rules {
    rules: Vec<Rule>,
    scope: Option<String>,
    revision: String,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct Rule {
    effect: Effect,
    agent: Option<String>,
    #[serde(default)]
    action: Action,
    resource: String,
    label: Option<String>,
    #[serde(default)]
    conditions: Vec<Condition>,
    #[serde(skip)]
    test: Option<Test>,
}

#[derive(Clone, Copy, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Effect {
    Allow,
    Require,
    Deny,
}

impl Rules {
    /// Creates a policy that denies everything.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads tables `[[rule]]`, as the manual describes them.
    ///
    /// # Errors
    /// Returns an error if the text is invalid, has an unknown key, or has no rule. A rule with the effect
    /// `require` must have conditions.
    pub fn from_toml(text: &str) -> Result<Self, PolicyError> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct File {
            #[serde(default)]
            rule: Vec<Rule>,
        }
        let File { rule: rules } =
            toml::from_str(text).map_err(|why| PolicyError(why.to_string()))?;
        if rules.is_empty() {
            return Err(PolicyError("the policy is empty; add a table [[rule]]".into()));
        }
        match rules.iter().position(|it| it.effect == Effect::Require && it.conditions.is_empty()) {
            Some(at) => {
                Err(PolicyError(format!("rule {} requires nothing; add `conditions`", at + 1)))
            }
            None => Ok(Self { rules, ..Self::default() }),
        }
    }

    /// Reads a file of at most 1 MiB, as [`Rules::from_toml`] does.
    ///
    /// # Errors
    /// Returns an error that names the file if it cannot be read or is too long, or if [`Self::from_toml`]
    /// refuses it.
    pub fn from_file(file: impl AsRef<Path>) -> Result<Self, PolicyError> {
        let placed = |why: String| PolicyError(format!("{}: {why}", file.as_ref().display()));
        let text = umbel_config::read_text(file.as_ref()).map_err(|why| placed(why.to_string()))?;
        Self::from_toml(&text).map_err(|why| placed(why.0))
    }

    /// Restricts the following rules to the matching agent kinds.
    pub fn for_agent(self, kind: &str) -> Self {
        Self { scope: Some(kind.into()), ..self }
    }

    /// Sets a text that goes into the version. Change it with a closure, whose code no digest covers.
    pub fn revision(self, revision: &str) -> Self {
        Self { revision: revision.into(), ..self }
    }

    /// Allows calls of a method.
    pub fn allow<M: Method>(self) -> Self {
        self.allow_named(Action::Call, M::NAME)
    }

    /// Allows an action on the matching resources.
    pub fn allow_named(self, action: Action, resource: &str) -> Self {
        self.add(Rule::new(Effect::Allow, action, resource))
    }

    /// Denies an action on the matching resources.
    pub fn deny_named(self, action: Action, resource: &str) -> Self {
        self.add(Rule::new(Effect::Deny, action, resource))
    }

    /// Denies the calls of a method for which `test` holds.
    pub fn deny_if<M: Method>(self, test: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        self.add(Rule::typed(Effect::Deny, test))
    }

    /// Adds a condition to an action. Another rule must allow the action.
    pub fn require(self, action: Action, resource: &str, condition: Condition) -> Self {
        self.add(Rule {
            conditions: vec![condition],
            ..Rule::new(Effect::Require, action, resource)
        })
    }

    /// Adds a condition to the calls for which `test` holds.
    ///
    /// The count of a [`Condition::AtMost`] is stored under the method, the limit, and its position among equal
    /// limits. Name it by [`Condition::grouped`] to keep the count when one of these changes.
    pub fn require_if<M: Method>(
        self,
        mut condition: Condition,
        test: impl Fn(&M) -> bool + Send + Sync + 'static,
    ) -> Self {
        if let Condition::AtMost { calls, .. } = condition {
            let named = |at| condition.grouped(&format!("{} by test {at} of {calls}", M::NAME));
            let is_free =
                |it: &Condition| self.rules.iter().all(|rule| !rule.conditions.contains(it));
            condition = (1..).map(named).find(is_free).expect("there are fewer rules than numbers");
        }
        self.add(Rule { conditions: vec![condition], ..Rule::typed(Effect::Require, test) })
    }

    /// Requires an approval within a day for the calls for which `test` holds.
    pub fn require_approval_if<M: Method>(
        self,
        test: impl Fn(&M) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.require_if(Condition::approval(None), test)
    }

    fn add(mut self, rule: Rule) -> Self {
        self.rules.push(Rule { agent: self.scope.clone(), ..rule });
        self
    }
}

impl Rule {
    fn new(effect: Effect, action: Action, resource: &str) -> Self {
        Self {
            effect,
            agent: None,
            action,
            resource: resource.into(),
            label: None,
            conditions: Vec::new(),
            test: None,
        }
    }

    fn typed<M: Method>(effect: Effect, test: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        let test: Test = Arc::new(move |arguments| Some(test(&M::deserialize(arguments).ok()?)));
        Self { test: Some(test), ..Self::new(effect, Action::Call, M::NAME) }
    }

    /// Gives a rate limit the name under which its count is stored. The name must outlast edits of other rules.
    fn named(&self, condition: &Condition) -> Condition {
        match &self.label {
            Some(label) => condition.grouped(&format!("{} with the label {label}", self.resource)),
            None => condition.grouped(&self.resource),
        }
    }

    fn is_for(&self, kind: &str) -> bool {
        self.agent.as_ref().is_none_or(|it| matches(it, kind))
    }

    /// Returns `None` if the arguments do not have the rule's type.
    fn applies(&self, request: &PolicyRequest<'_>) -> Option<bool> {
        Some(
            self.action == request.action
                && matches(&self.resource, request.resource)
                && self.is_for(request.kind)
                && self.label.as_ref().is_none_or(|it| request.labels.contains(it))
                && self.test.as_ref().map_or(Some(true), |test| test(request.arguments))?,
        )
    }
}

impl Policy for Rules {
    fn decide(&self, request: &PolicyRequest<'_>) -> Result<Decision, PolicyError> {
        let (mut is_allowed, mut conditions) = (false, Vec::new());
        for (number, rule) in (1..).zip(&self.rules) {
            let unfit =
                || PolicyError(format!("the arguments do not have the type of rule {number}"));
            if rule.applies(request).ok_or_else(unfit)? {
                if rule.effect == Effect::Deny {
                    return Ok(Decision::Deny { reason: format!("rule {number} denies it") });
                }
                is_allowed |= rule.effect == Effect::Allow;
                conditions.extend(rule.conditions.iter().map(|it| rule.named(it)));
            }
        }
        let PolicyRequest { kind, action, resource, .. } = request;
        Ok(match is_allowed {
            true if conditions.is_empty() => Decision::Allow,
            true => Decision::AllowWith(conditions),
            false if self.rules.iter().any(|it| it.is_for(kind)) => Decision::Deny {
                reason: format!("no rule allows `{}` on `{resource}`", action.name()),
            },
            false => Decision::Deny {
                reason: format!("the policy has no rule for the agent kind `{kind}`"),
            },
        })
    }

    fn restricted(&self) -> Vec<Subject> {
        let mut subjects = Vec::new();
        for rule in &self.rules {
            if rule.effect == Effect::Allow && rule.conditions.is_empty() {
                continue;
            }
            let Rule { agent, action, resource, label, test, .. } = rule.clone();
            subjects.extend(label.map(Subject::Label));
            subjects.extend(agent.filter(|it| !it.contains('*')).map(Subject::Kind));
            // The compiler has checked the method of a closure.
            if test.is_none() && !resource.contains('*') {
                subjects.push(Subject::Resource(vec![action], resource));
            }
        }
        subjects
    }

    fn version(&self) -> String {
        let rules = self.rules.iter().map(|it| {
            (
                it.effect,
                &it.agent,
                it.action,
                &it.resource,
                &it.label,
                &it.conditions,
                it.test.is_some(),
            )
        });
        crate::trail::digest::plain(format!("{}{:?}", self.revision, Vec::from_iter(rules)))[..12]
            .into()
    }
}
