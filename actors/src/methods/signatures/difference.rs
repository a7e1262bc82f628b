//! The comparison of two versions of a type.

use std::collections::BTreeSet;
use std::ptr;

use super::shape::{Member, Shape, Type};

/// A place at which two versions of a type differ.
pub(super) struct Difference<'a> {
    pub(super) change: Change,
    /// The fields and variants that lead to the place, such as `.items.price`.
    pub(super) path: String,
    pub(super) old: &'a Shape,
    pub(super) new: &'a Shape,
}

/// The kind of a difference.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Change {
    /// A field or a variant has kept a name, and has gained or lost another.
    Aliased,
    /// An enum has more variants at its end.
    Appended,
    /// A field or a variant has another name: it was renamed, replaced or moved.
    Renamed,
    /// The encodings differ.
    Encoding,
}

/// Returns the differences. Definitions can be recursive, so each pair of shapes is compared once.
pub(super) fn between<'a>(before: &'a Type, now: &'a Type) -> Vec<Difference<'a>> {
    let (mut differences, mut seen) = (Vec::new(), BTreeSet::new());
    let mut pairs = vec![(String::new(), &before.shape, &now.shape)];
    while let Some((path, old, new)) = pairs.pop() {
        let (old, new) = (before.resolve(old), now.resolve(new));
        if !seen.insert((ptr::from_ref(old), ptr::from_ref(new))) {
            continue;
        }
        let mut note =
            |change| differences.push(Difference { change, path: path.clone(), old, new });
        let (a, b) = match (old, new) {
            (Shape::Builtin(was, a), Shape::Builtin(is, b)) if was == is && a.len() == b.len() => {
                pairs.extend(a.iter().zip(b).rev().map(|(a, b)| (path.clone(), a, b)));
                continue;
            }
            (Shape::Reply(a), Shape::Reply(b)) if a == b => continue,
            // Both only contain themselves, so they have no values.
            (Shape::Named(_), Shape::Named(_)) => continue,
            (Shape::Fields(a), Shape::Fields(b)) if a.len() == b.len() => (a, b),
            (Shape::Variants(a), Shape::Variants(b)) if a.len() <= b.len() => (a, b),
            _ => {
                note(Change::Encoding);
                continue;
            }
        };
        if !a.iter().zip(b).all(|(a, b)| keeps_a_name(a, b)) {
            note(if a.len() == b.len() { Change::Renamed } else { Change::Encoding });
            continue;
        }
        if a.len() < b.len() {
            note(Change::Appended);
        } else if a.iter().zip(b).any(|(a, b)| a.names != b.names) {
            note(Change::Aliased);
        }
        for (index, (a, b)) in a.iter().zip(b).enumerate().rev() {
            let name = a.names.first().cloned().unwrap_or_else(|| index.to_string());
            pairs.push((format!("{path}.{name}"), &a.shape, &b.shape));
        }
    }
    differences
}

fn keeps_a_name(old: &Member, new: &Member) -> bool {
    old.names.is_empty() || old.shares_a_name(new)
}
