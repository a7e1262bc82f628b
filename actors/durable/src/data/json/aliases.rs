//! The repair of a state that has one field under two names.
//!
//! After a rename by serde's `alias`, an old version keeps the new name as an unknown field. It also writes
//! the old name, with its default. The new version's decoder refuses such a state.

use serde_json::value::RawValue;
use umbel_actors::__private::comparison::Node;

use super::Copier;

/// Returns the state with one name for each field. `why` is the decoder's error, and is returned if it has
/// another cause. Fails if two names have different values, of which neither is the default.
pub(super) fn repaired(json: &str, why: String, copier: Copier) -> Result<String, String> {
    if duplicate(&why).is_none() || serde_json::from_str::<&RawValue>(json).is_err() {
        return Err(why);
    }
    let root = Node::parse(json);
    if !root.is_object() {
        return Err(why);
    }
    let mut fields: Vec<_> = root.parts.iter().collect();
    let mut renamed = Vec::new();
    while let Err(why) = copier(&object(&fields, &[])) {
        let Some(name) = duplicate(&why) else { return Err(why) };
        // Without its own name, the field is a duplicate only if an alias occurs twice.
        let (mut names, others): (Vec<&Node<'_>>, Vec<_>) =
            fields.iter().partition(|it| it.name.trim_matches('"') == name);
        let is_duplicate = |first: &[&Node<'_>], rest: &[&Node<'_>]| {
            copier(&object(first, rest)).is_err_and(|why| duplicate(&why) == Some(name))
        };
        // A flattened or tagged type is decoded only beside the other fields.
        let context = if is_duplicate(&[], &others) { &[] } else { &others[..] };
        names.extend(others.iter().filter(|it| {
            let rest: Vec<_> = context.iter().copied().filter(|other| other.at != it.at).collect();
            is_duplicate(&[it, it], &rest) && !is_duplicate(&[it], &rest)
        }));
        if names.len() < 2 {
            return Err(why);
        }
        fields.retain(|it| names[1..].iter().all(|alias| alias.at != it.at));
        renamed.push((name.to_owned(), names));
    }
    for (name, names) in renamed {
        fields.retain(|it| it.at != names[0].at);
        fields.push(chosen(&name, &names, &fields, copier)?);
    }
    Ok(object(&fields, &[]))
}

/// Returns the occurrence of the field `name` that a version has set.
fn chosen<'a>(
    name: &str,
    names: &[&'a Node<'a>],
    others: &[&Node<'_>],
    copier: Copier,
) -> Result<&'a Node<'a>, String> {
    let meaning = |field: &[&Node<'_>]| {
        let copy = copier(&object(others, field)).ok()?;
        let copy = Node::parse(&copy);
        Some(copy.parts.iter().find(|it| it.name.trim_matches('"') == name).unwrap_or(&copy).hash)
    };
    let default = meaning(&[]);
    let mut set = names.iter().filter(|it| meaning(&[it]) != default);
    let first = set.next().unwrap_or(&names[0]);
    match set.find(|it| it.text != first.text) {
        None => Ok(first),
        Some(second) => Err(format!(
            "two versions have set one field, as {} and as {}; raise `FORMAT`, and merge them in `upgrade`",
            first.name, second.name
        )),
    }
}

/// Returns the name in serde's error for a field that occurs twice.
fn duplicate(why: &str) -> Option<&str> {
    Some(why.strip_prefix("duplicate field `")?.rsplit_once('`')?.0)
}

fn object(first: &[&Node<'_>], rest: &[&Node<'_>]) -> String {
    let fields: Vec<_> = first.iter().chain(rest).map(|it| it.as_field()).collect();
    format!("{{{}}}", fields.join(","))
}
