//! The transfer of the unread parts of a stored state to the state after a turn.
//!
//! An unknown field follows its object while the turn leaves that as it is, moves it, or removes it. A changed
//! object may be the same card or another one. Its field can neither stay nor go, so the turn fails.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use umbel_actors::__private::comparison::{Comparison, Difference, Edit, Edits, Node, grouped};

/// Returns `after` with the unread parts of the stored state, or the path of one that has no certain place.
/// Without `is_strict`, it drops such a part.
pub(super) fn merged(
    stored: &Comparison<'_>,
    after: &str,
    is_strict: bool,
) -> Result<String, String> {
    let unread = stored.unread();
    if unread.is_empty() {
        return Ok(after.to_owned());
    }
    let after = Node::parse(after);
    let places = Places::new(&stored.copy, &after);
    let (mut edits, mut lost) = (Edits::new(), None);
    for parts in grouped(unread, |it| it.original.at).into_values() {
        let Difference { original, copy, missing, is_sure } = parts[0];
        let is_root = copy.at == stored.copy.at;
        // The state itself keeps its fields through any change, unless it becomes another variant.
        let place = match is_root && resembles(copy, &after) {
            true => Some(&after),
            false => places.unchanged.get(&copy.at).copied().filter(|_| is_sure),
        };
        let Some(place) = place else {
            if let Some(part) = parts.iter().find(|it| it.subject().text != "null")
                && (!is_sure || places.may_remain(copy))
            {
                lost = lost.or_else(|| Some(stored.original.path_to(part.subject())));
            }
            continue;
        };
        if missing.is_none() {
            edits.insert(place.at, Edit::Replace(original.text.into()));
            continue;
        }
        let mut added: Vec<_> = parts.iter().map(Difference::subject).collect();
        let written = place.fields();
        if !is_root {
            // The object keeps its stored names. A default that this program adds may have the former name of
            // an unknown field, and a version with an alias cannot read both.
            let names = original.fields();
            let defaults = place.parts.iter().filter(|it| !names.contains_key(it.name));
            edits.extend(defaults.map(|it| (it.at, Edit::Remove)));
            added = original.parts.iter().collect();
        }
        added.retain(|it| !written.contains_key(it.name));
        edits.insert(place.at, Edit::Add(added.into_iter().map(Node::as_field).collect()));
    }
    match lost {
        Some(path) if is_strict => return Err(path),
        Some(path) => {
            tracing::warn!(target: "umbel", path, "a durable actor drops a part of its state that its type does not have");
        }
        None => {}
    }
    Ok(after.edited(&edits))
}

/// The places of the values of a state after a turn.
#[derive(Default)]
struct Places<'a> {
    /// The values that are as before, by their earlier positions.
    unchanged: BTreeMap<usize, &'a Node<'a>>,
    /// The later positions of those values.
    taken: BTreeSet<usize>,
    /// The earlier position of each changed value that has kept its path, by its later one.
    changed: BTreeMap<usize, usize>,
    /// The hashes of all changed and new values.
    new_hashes: BTreeSet<u64>,
    /// The changed and the new objects.
    new_objects: Vec<&'a Node<'a>>,
}

impl<'a> Places<'a> {
    fn new(before: &'a Node<'a>, after: &'a Node<'a>) -> Self {
        let mut places = Self::default();
        places.pair(before, after);
        // A value has moved if it has left one place, and has appeared in one other.
        let left = grouped(before.all().filter(|it| !places.has_place(it)), |it| it.hash);
        let new = grouped(after.all().filter(|it| !places.taken.contains(&it.at)), |it| it.hash);
        let only = |group: &VecDeque<&'a Node<'a>>| (group.len() == 1).then(|| group[0]);
        for node in before.all() {
            if !places.has_place(node)
                && left.get(&node.hash).and_then(only).is_some()
                && let Some(place) = new.get(&node.hash).and_then(only)
            {
                places.pair(node, place);
            }
        }
        for node in after.all().filter(|it| !places.taken.contains(&it.at)) {
            places.new_hashes.insert(node.hash);
            places.new_objects.extend(node.is_object().then_some(node));
        }
        places
    }

    fn has_place(&self, before: &Node<'_>) -> bool {
        self.unchanged.contains_key(&before.at)
    }

    fn pair(&mut self, before: &'a Node<'a>, after: &'a Node<'a>) {
        if before.hash == after.hash {
            self.unchanged.insert(before.at, after);
            self.taken.insert(after.at);
        } else {
            self.changed.insert(after.at, before.at);
        }
        let key = |it: &&'a Node<'a>| (it.name, it.name.is_empty().then_some(it.hash));
        let mut later = grouped(&after.parts, key);
        for (key, earlier) in grouped(&before.parts, key) {
            // If the number of equal items has changed, nothing shows which of them have stayed.
            let Some(later) = later.remove(&key).filter(|it| it.len() == earlier.len()) else {
                continue;
            };
            for (before, after) in earlier.into_iter().zip(later) {
                self.pair(before, after);
            }
        }
    }

    /// Returns whether a value without a certain place may still be in the state.
    fn may_remain(&self, before: &Node<'_>) -> bool {
        let names = before.fields();
        self.has_place(before)
            || self.new_hashes.contains(&before.hash)
            || self.new_objects.iter().any(|after| {
                let is_related = match self.changed.get(&after.at) {
                    Some(earlier) => *earlier == before.at || before.shape() == after.shape(),
                    None => {
                        names.is_empty() || after.parts.iter().any(|it| names.contains_key(it.name))
                    }
                };
                is_related && resembles(before, after)
            })
    }
}

/// Returns whether an object may be a changed form of another. Variants that share only their tag are not.
fn resembles(before: &Node<'_>, after: &Node<'_>) -> bool {
    if !before.is_object() || !after.is_object() {
        return false;
    }
    let (Some(one), Some(other)) = (before.tag(), after.tag()) else { return true };
    let names = before.fields();
    one.name != other.name
        || one.text == other.text
        || before.shape() == after.shape()
        || after.parts[1..].iter().any(|it| names.contains_key(it.name))
}
