//! The enforcer: it asks the policy, records the decision, and issues permits.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use umbel_services::RequestId;

use crate::model::description::parse;
use crate::policy::a_day;
use crate::policy::spelling::{self, Spelling};
use crate::session::{Grant, Session};
use crate::store::tally::{Limits, Tally};
use crate::text::clip;
use crate::trail::{Entry, Trail, TrailError};
use crate::{
    Condition, Decision, Labels, PRIVATE, Policy, PolicyRequest, Tool, ToolError, UNTRUSTED,
};

/// The right to make one tool call. Only the enforcer creates permits.
pub struct Permit {
    terms: Terms,
    tool: Arc<Tool>,
    arguments: Value,
    pub(crate) holder: Holder,
}

/// The call for which a permit was issued.
pub(crate) struct Holder {
    pub(crate) id: RequestId,
    pub(crate) agent: Arc<str>,
    pub(crate) agent_id: String,
    pub(crate) labels: Labels,
    pub(crate) place: Option<String>,
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) needs: crate::Resources,
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) sandboxing: Arc<crate::tool::sandboxing::Sandboxing>,
    /// True if the session has a result of this tool.
    #[cfg(all(feature = "sandboxes", target_os = "linux"))]
    pub(crate) has_run: bool,
    /// True if the agent repeats the call with its own back-off.
    pub(crate) is_retry: bool,
    /// True if the turn's prompt is from before a restart, which has forgotten any earlier attempts.
    pub(crate) is_resumed: bool,
}

impl Permit {
    /// Returns the id of the call. It stays the same when the call is repeated after a crash or an outage.
    pub fn id(&self) -> RequestId {
        self.holder.id
    }

    /// Returns the tool.
    pub fn tool(&self) -> &Tool {
        &self.tool
    }

    /// Returns the arguments that the policy has allowed.
    pub fn arguments(&self) -> &Value {
        &self.arguments
    }

    /// Returns the arguments as a type.
    ///
    /// # Errors
    /// Returns [`ToolError::NotExecuted`] if the arguments do not have the type `T`.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, ToolError> {
        parse(&self.arguments).map_err(ToolError::NotExecuted)
    }

    /// Returns the calling agent, as `kind/key`.
    pub fn agent(&self) -> &str {
        &self.holder.agent
    }

    /// Returns the random id that the calling agent has in the trail.
    pub fn agent_id(&self) -> &str {
        &self.holder.agent_id
    }

    /// Returns the place whose resources are reserved for the call, if the tool has [needs](crate::Agent::needs).
    pub fn place(&self) -> Option<&str> {
        self.holder.place.as_deref()
    }

    /// Returns the least sandbox tier that the policy demands, or 0.
    pub fn tier(&self) -> u8 {
        self.terms.tier
    }
}

/// The proof of a recorded consent, with the conditions that remain to be met.
#[derive(Clone)]
pub(crate) struct Terms {
    tier: u8,
    pub(crate) redact: Vec<String>,
}

impl Terms {
    pub(crate) fn permit(self, tool: Arc<Tool>, arguments: Value, holder: Holder) -> Permit {
        Permit { terms: self, tool, arguments, holder }
    }
}

/// The answer of one version of the policy.
#[derive(Clone, PartialEq)]
pub(crate) struct Judgement {
    pub(crate) conditions: Result<Vec<Condition>, String>,
    version: Arc<str>,
}

/// The recorded consent to a call. It covers the repetitions for as long as the policy judges the same.
pub(crate) struct Consent {
    pub(crate) judgement: Judgement,
    pub(crate) terms: Terms,
    /// The tool as it was. A reload can change it.
    pub(crate) tool: Arc<Tool>,
    /// The labels of the session before the call added its own.
    pub(crate) labels: Labels,
}

pub(crate) enum Ruling {
    Allowed(Terms),
    Held(Question),
    Denied(String),
}

impl Ruling {
    /// Returns the reason against an action that cannot wait for a person.
    pub(crate) fn consent(self) -> Result<(), String> {
        match self {
            Self::Allowed(_) => Ok(()),
            Self::Held(Question { reason, .. }) | Self::Denied(reason) => Err(reason),
        }
    }
}

pub(crate) struct Question {
    pub(crate) reason: String,
    pub(crate) roles: BTreeSet<String>,
    pub(crate) within: Duration,
    pub(crate) policy: String,
}

/// An action before the enforcer.
pub(crate) struct Case<'a> {
    pub(crate) request: PolicyRequest<'a>,
    pub(crate) session: &'a Session,
    pub(crate) tool: Option<&'a Tool>,
    pub(crate) grant: Option<&'a Grant>,
    /// The id by which rate limits count the action once. `None` if they have counted it.
    pub(crate) id: Option<String>,
}

pub(crate) struct Enforcer {
    policy: Mutex<(Arc<dyn Policy>, Arc<str>)>,
    pub(crate) spelling: Mutex<Spelling>,
    /// A removed kind keeps its tally, because its agents finish their turns.
    pub(crate) tallies: Mutex<BTreeMap<String, Arc<Tally>>>,
    pub(crate) trail: Trail,
}

impl Enforcer {
    pub(crate) fn new(
        policy: Arc<dyn Policy>,
        spelling: Spelling,
        trail: Trail,
    ) -> Result<Self, TrailError> {
        let enforcer = Self {
            policy: Mutex::new((policy.clone(), Arc::default())),
            spelling: Mutex::default(),
            tallies: Mutex::default(),
            trail,
        };
        enforcer.replace(policy, spelling).map(|()| enforcer)
    }

    pub(crate) fn replace(
        &self,
        policy: Arc<dyn Policy>,
        spelling: Spelling,
    ) -> Result<(), TrailError> {
        let (version, mut current) = (policy.version(), self.policy.lock());
        self.trail.append(Entry::new("policy", &version, "loaded"))?;
        spelling::warn(spelling.doubts().into_values());
        *self.spelling.lock() = spelling;
        *current = (policy, version.into());
        Ok(())
    }

    pub(crate) fn policy(&self) -> Arc<dyn Policy> {
        self.policy.lock().0.clone()
    }

    pub(crate) fn version(&self) -> String {
        self.policy.lock().1.to_string()
    }

    pub(crate) async fn rule(&self, case: &Case<'_>) -> Ruling {
        self.enforce(case, self.judge(&case.request)).await
    }

    /// Asks the policy, and writes nothing to the trail.
    pub(crate) fn judge(&self, request: &PolicyRequest<'_>) -> Judgement {
        if !request.labels.is_empty() {
            let doubts = self.spelling.lock().see(request.labels);
            spelling::warn(doubts);
        }
        let (policy, version) = self.policy.lock().clone();
        let conditions = match catch_unwind(AssertUnwindSafe(|| policy.decide(request))) {
            Ok(Ok(Decision::Allow)) => Ok(Vec::new()),
            Ok(Ok(Decision::AllowWith(conditions))) => Ok(conditions),
            Ok(Ok(Decision::Deny { reason })) => Err(reason),
            Ok(Err(why)) => Err(format!("the policy cannot decide: {why}")),
            Err(_) => Err("the policy has panicked".into()),
        };
        Judgement { conditions, version }
    }

    /// Applies a judgement, and records the result.
    pub(crate) async fn enforce(&self, case: &Case<'_>, judgement: Judgement) -> Ruling {
        let (Case { request, session, tool, .. }, Judgement { conditions, version }) =
            (case, judgement);
        let is_in_full = conditions.as_ref().is_ok_and(|it| it.contains(&Condition::RecordInFull));
        let ruling = async { self.meet(case, conditions?, &version).await }
            .await
            .unwrap_or_else(Ruling::Denied);
        let (decision, reason) = match &ruling {
            Ruling::Allowed(_) if case.grant.is_some() => ("approved", ""),
            Ruling::Allowed(_) => ("allowed", ""),
            Ruling::Held(question) => ("held", &*question.reason),
            Ruling::Denied(reason) => ("denied", &**reason),
        };
        let (action, arguments) = (request.action.name(), canonical(request.arguments));
        metrics::counter!("umbel_agent_decisions_total", "kind" => request.kind.to_owned(), "action" => action, "decision" => decision).increment(1);
        let mut labels = request.labels.clone();
        if let Some(tool) = tool {
            labels.extend(tool.labels.iter().cloned().chain(tool.sends.then(|| "sends".into())));
        }
        let entry = Entry {
            reason: clip(reason, 1024),
            policy: version.to_string(),
            labels: labels.into_iter().collect(),
            digest: session.digest(&arguments),
            content: if is_in_full { arguments } else { String::new() },
            ..session.entry(action, request.resource, decision)
        };
        self.trail.append(entry).map_or_else(|why| Ruling::Denied(why.to_string()), |_| ruling)
    }

    /// Applies the conditions. An error is the reason why one cannot be met.
    async fn meet(
        &self,
        case: &Case<'_>,
        conditions: Vec<Condition>,
        version: &str,
    ) -> Result<Ruling, String> {
        let mut terms = Terms { tier: 0, redact: Vec::new() };
        let (mut roles, mut waits, mut rates) = (BTreeSet::new(), Vec::new(), Limits::new());
        let mut limit = |group: &str, calls: u16, per| {
            let counter = (format!("{} {group}", case.request.action.name()), per);
            rates.entry(counter).and_modify(|it| *it = calls.min(*it)).or_insert(calls);
        };
        for condition in conditions {
            match condition {
                Condition::Approval { role, within } => {
                    roles.extend(role);
                    waits.push(within);
                }
                Condition::Sandboxed(tier) => terms.tier = terms.tier.max(tier),
                Condition::AtMost { calls, per } => limit(case.request.resource, calls, per),
                Condition::AtMostTogether { group, calls, per } => limit(&group, calls, per),
                Condition::Redact(fields) => terms.redact.extend(fields),
                Condition::RecordInFull => {}
            }
        }
        if terms.tier > case.tool.map_or(0, |it| it.tier_max) {
            return Err(format!(
                "the policy demands a sandbox of tier {}, which the tool does not have",
                terms.tier
            ));
        }
        if case.tool.is_none() && !(waits.is_empty() && terms.redact.is_empty()) {
            return Err("approvals and redactions apply only to tools".into());
        }
        let may_leak = case.tool.is_some_and(|it| it.sends)
            && [PRIVATE, UNTRUSTED].iter().all(|it| case.request.labels.contains(*it));
        let is_granted =
            case.grant.is_some_and(|it| it.policy == version && roles.is_subset(&it.roles));
        if let Some(within) = waits.into_iter().min().or(may_leak.then(a_day))
            && !is_granted
        {
            let reason = match may_leak {
                true => {
                    "the tool sends data out, and the agent has read private and untrusted data"
                }
                false => "the policy requires an approval",
            };
            return Ok(Ruling::Held(Question {
                reason: reason.into(),
                roles,
                within,
                policy: version.into(),
            }));
        }
        if let Some(id) = case.id.as_ref().filter(|_| !rates.is_empty()) {
            let tally = self.tallies.lock()[case.request.kind].clone();
            tally.count(id, &rates).await?;
        }
        Ok(Ruling::Allowed(terms))
    }
}

/// Returns JSON with sorted keys, whichever features serde_json has.
pub(crate) fn canonical(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    value.to_string()
}

/// Removes fields from a result.
pub(crate) fn redact(text: String, fields: &[String]) -> String {
    fn remove(value: &mut Value, fields: &[String]) {
        match value {
            Value::Object(map) => {
                map.retain(|name, _| !fields.contains(name));
                map.values_mut().for_each(|it| remove(it, fields));
            }
            Value::Array(all) => all.iter_mut().for_each(|it| remove(it, fields)),
            _ => {}
        }
    }
    if fields.is_empty() {
        return text;
    }
    let Ok(mut value) = serde_json::from_str(&text) else {
        return "[withheld: the policy removes fields, and this text is not JSON]".into();
    };
    remove(&mut value, fields);
    canonical(&value)
}
