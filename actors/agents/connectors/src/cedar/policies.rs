//! Sets of policies.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use cedar_policy::{
    ActionConstraint, Authorizer, Effect, Entities, EntityUid, PolicyId, PolicySet,
    PrincipalConstraint, ResourceConstraint,
};
use umbel_agents::__private::digest;
use umbel_agents::{
    Action, Condition, Decision, Labels, Policy, PolicyError, PolicyRequest, Subject,
};
use umbel_config::read_text;

use crate::cedar::request::Types;
use crate::cedar::{labels, schema};

/// A parsed set of Cedar policies.
///
/// ```
/// use umbel::agents::PolicyError;
/// use umbel::agents::cedar::Cedar;
///
/// fn main() -> Result<(), PolicyError> {
///     // Pass the result to `AgentsBuilder::policy`.
///     let policy = Cedar::from_text(r#"permit (principal, action, resource == Tool::"refund");"#)?;
///
///     // A misspelt action would switch this restriction off, so it is an error.
///     assert!(Cedar::from_text(r#"forbid (principal, action == Action::"cal", resource);"#).is_err());
///     Ok(())
/// }
/// ```
pub struct Cedar {
    /// The policies by their resource, so that a decision reads only a few.
    sets: BTreeMap<Option<EntityUid>, PolicySet>,
    annotations: BTreeMap<PolicyId, (String, Vec<Condition>)>,
    /// The labels of all policies. A `permit` restricts by `unless`, too.
    labels: Labels,
    types: Types,
    version: String,
}

/// Texts by the names of their files.
type Files = BTreeMap<String, String>;

impl Cedar {
    /// Reads all files `*.cedar` of a folder, each of at most 1 MiB.
    ///
    /// Validates `NAME.cedar` against `NAME.cedarschema`, if that exists.
    ///
    /// # Errors
    /// Returns an error that names the file if one cannot be read, fails its validation, or is a schema
    /// without policies. The errors of [`Self::from_text`] apply to each file, but only the folder as a whole
    /// needs a policy.
    pub fn from_dir(folder: impl AsRef<Path>) -> Result<Self, PolicyError> {
        let at =
            |path: &Path, why: std::io::Error| PolicyError(format!("{}: {why}", path.display()));
        let (folder, mut files, mut schemas) = (folder.as_ref(), Files::new(), Files::new());
        for entry in folder.read_dir().map_err(|why| at(folder, why))? {
            let entry = entry.map_err(|why| at(folder, why))?;
            let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
            let texts = match name.to_lowercase().rsplit_once('.') {
                _ if name.starts_with('.') => continue,
                Some((_, "cedar")) => &mut files,
                Some((_, "cedarschema")) => &mut schemas,
                _ => continue,
            };
            texts.insert(name, read_text(&path).map_err(|why| at(&path, why))?);
        }
        Self::from_files(&files, &schemas)
    }

    /// Parses policies.
    ///
    /// # Errors
    /// Returns an error if the text is invalid, has no policy, or has a template. It is also returned for an
    /// annotation that is no condition, for `@at_most` without `@id`, and for an action or a type of entity
    /// that no request has.
    pub fn from_text(text: &str) -> Result<Self, PolicyError> {
        Self::from_files(&[("text".into(), text.into())].into(), &Files::new())
    }

    fn from_files(files: &Files, schemas: &Files) -> Result<Self, PolicyError> {
        let version = digest::plain(Vec::from_iter(files.values().map(String::as_str)).join("\n"))
            [..12]
            .into();
        let mut cedar = Self {
            sets: BTreeMap::new(),
            annotations: BTreeMap::new(),
            labels: Labels::new(),
            types: Types::new(),
            version,
        };
        let (at, mut validators) =
            (|file, why| PolicyError(format!("{file}: {why}")), BTreeMap::new());
        for (file, text) in schemas {
            let policies = &file[..file.len() - "schema".len()];
            if !files.contains_key(policies) {
                return Err(at(file, format!("there is no {policies} to validate")));
            }
            validators.insert(
                policies,
                schema::validator(text, &cedar.types).map_err(|why| at(file, why))?,
            );
        }
        for (file, text) in files {
            let set =
                schema::policies(text, validators.get(&**file)).map_err(|why| at(file, why))?;
            cedar.add(file, &set).map_err(|why| at(file, why.to_string()))?;
        }
        if cedar.sets.is_empty() {
            Err(PolicyError("there is no policy; add a file *.cedar".into()))
        } else {
            Ok(cedar)
        }
    }

    fn add(&mut self, file: &str, set: &PolicySet) -> Result<(), Box<dyn std::error::Error>> {
        if set.templates().next().is_some() {
            return Err("templates are not supported".into());
        }
        for policy in set.policies() {
            let name = format!("{file}#{}", policy.id());
            // The number of a policy changes when another one is inserted above it.
            if policy.annotation("at_most").is_some() && policy.annotation("id").is_none() {
                return Err("@at_most needs an @id, under which its count is stored".into());
            }
            let id = PolicyId::new(&name);
            let conditions = policy.annotations().filter(|it| !["id", "doc"].contains(&it.0));
            let conditions = conditions.map(|(name, value)| {
                condition(name, value).ok_or(format!("@{name}({value:?}) is no condition"))
            });
            let name = policy.annotation("id").map_or(name, Into::into);
            let conditions =
                conditions.map(|it| it.map(|it| it.grouped(&name))).collect::<Result<_, _>>()?;
            self.annotations.insert(id.clone(), (name, conditions));
            self.labels.extend(labels::tested(policy)?);
            let resource = self.scope(policy).map_err(|it| format!("no request has {it}"))?;
            self.sets.entry(resource).or_default().add(policy.new_id(id))?;
        }
        Ok(())
    }

    /// Returns the policy's only resource. An error is a mistyped entity, with which a `forbid` would never apply.
    fn scope(&self, policy: &cedar_policy::Policy) -> Result<Option<EntityUid>, String> {
        if let Some(wrong) = actions(policy)
            .iter()
            .find(|it| Action::ALL.iter().all(|known| self.types.action(*known) != **it))
        {
            return Err(wrong.to_string());
        }
        let Types { agent, tool, space, topic, .. } = &self.types;
        match (policy.principal_constraint(), policy.resource_constraint()) {
            (PrincipalConstraint::Eq(it), _) if it.type_name() != agent => Err(it.to_string()),
            (_, ResourceConstraint::Eq(it))
                if ![agent, tool, space, topic].contains(&it.type_name()) =>
            {
                Err(it.to_string())
            }
            (_, ResourceConstraint::Eq(it)) => Ok(Some(it)),
            _ => Ok(None),
        }
    }
}

/// Returns the actions that a policy names. It names none if it applies to all.
fn actions(policy: &cedar_policy::Policy) -> Vec<EntityUid> {
    match policy.action_constraint() {
        ActionConstraint::Any => Vec::new(),
        ActionConstraint::Eq(one) => vec![one],
        ActionConstraint::In(all) => all,
    }
}

fn condition(name: &str, value: &str) -> Option<Condition> {
    Some(match name {
        "approval" => Condition::approval(Some(value).filter(|it| !it.is_empty())),
        "sandboxed" => Condition::Sandboxed(value.parse().ok()?),
        "redact" => Condition::Redact(value.split(',').map(|it| it.trim().into()).collect()),
        "record_in_full" => Condition::RecordInFull,
        "at_most" => {
            let (calls, seconds) = value.strip_suffix('s')?.split_once('/')?;
            Condition::AtMost {
                calls: calls.parse().ok()?,
                per: Duration::from_secs(seconds.parse().ok()?),
            }
        }
        _ => return None,
    })
}

impl Policy for Cedar {
    fn decide(&self, asked: &PolicyRequest<'_>) -> Result<Decision, PolicyError> {
        let (request, mut conditions) =
            (self.types.request(asked).map_err(PolicyError)?, None::<Vec<_>>);
        for set in [None, request.resource().cloned()].iter().filter_map(|it| self.sets.get(it)) {
            let response = Authorizer::new().is_authorized(&request, set, &Entities::empty());
            if let Some(cedar_policy::AuthorizationError::PolicyEvaluationError(why)) =
                response.diagnostics().errors().next()
            {
                // Cedar's own text can contain values, which the trail must not have.
                let (name, _) = &self.annotations[why.policy_id()];
                return Err(PolicyError(format!(
                    "{name} cannot be evaluated; check its attributes and their types"
                )));
            }
            let mut reasons: Vec<_> = response.diagnostics().reason().collect();
            reasons.sort();
            for (name, more) in reasons.into_iter().map(|it| &self.annotations[it]) {
                if response.decision() == cedar_policy::Decision::Deny {
                    return Ok(Decision::Deny { reason: format!("{name} forbids it") });
                }
                conditions.get_or_insert_default().extend_from_slice(more);
            }
        }
        Ok(match conditions {
            None => Decision::Deny {
                reason: format!(
                    "no policy permits `{}` on `{}`",
                    asked.action.name(),
                    asked.resource
                ),
            },
            Some(conditions) if conditions.is_empty() => Decision::Allow,
            Some(conditions) => Decision::AllowWith(conditions),
        })
    }

    fn restricted(&self) -> Vec<Subject> {
        let mut subjects = Vec::from_iter(self.labels.iter().cloned().map(Subject::Label));
        for policy in self.sets.values().flat_map(PolicySet::policies) {
            if policy.effect() == Effect::Permit && self.annotations[policy.id()].1.is_empty() {
                continue;
            }
            // Entities have no parents here, so `in` means the same as `==`.
            if let PrincipalConstraint::Eq(it) | PrincipalConstraint::In(it) =
                policy.principal_constraint()
            {
                subjects.push(Subject::Kind(it.id().unescaped().into()));
            }
            if let ResourceConstraint::Eq(it) | ResourceConstraint::In(it) =
                policy.resource_constraint()
            {
                let named = actions(policy);
                let fits = |action: &Action| {
                    self.types.resource(*action) == it.type_name()
                        && (named.is_empty() || named.contains(&self.types.action(*action)))
                };
                let actions = Action::ALL.iter().copied().filter(fits).collect();
                subjects.push(Subject::Resource(actions, it.id().unescaped().into()));
            }
        }
        subjects
    }

    fn version(&self) -> String {
        self.version.clone()
    }
}
