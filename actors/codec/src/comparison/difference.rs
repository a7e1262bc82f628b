//! The differences between a text and its *copy*: the result of decoding it, and encoding it again.

use std::collections::BTreeMap;

use super::tree::{Node, grouped};

/// A field that the copy lacks, or a value that it has replaced.
#[derive(Clone, Copy)]
pub struct Difference<'a> {
    /// The object that has the field, or the replaced value.
    pub original: &'a Node<'a>,
    /// The counterpart of `original`.
    pub copy: &'a Node<'a>,
    /// The field, or `None` if the value was replaced.
    pub missing: Option<&'a Node<'a>>,
    /// False within a list whose copy has another length. The counterpart is then a guess.
    pub is_sure: bool,
}

impl<'a> Difference<'a> {
    /// Returns the missing field, or the replaced value.
    pub fn subject(&self) -> &'a Node<'a> {
        self.missing.unwrap_or(self.original)
    }

    /// Returns whether this is a missing field that has a value.
    pub fn loses_data(&self) -> bool {
        self.missing.is_some_and(|it| it.text != "null")
    }
}

/// Returns the differences in the order of the original. Fields that only the copy has do not count.
pub(super) fn between<'a>(original: &'a Node<'a>, copy: &'a Node<'a>) -> Vec<Difference<'a>> {
    let mut found = Vec::new();
    compare(Difference { original, copy, missing: None, is_sure: true }, &mut found);
    found.sort_by_key(|it| it.subject().at);
    found
}

fn compare<'a>(pair: Difference<'a>, found: &mut Vec<Difference<'a>>) {
    let Difference { original, copy, .. } = pair;
    if original.hash == copy.hash {
        return;
    }
    if original.is_object() && copy.is_object() {
        let mut copies = copy.fields();
        let mut missing = Vec::new();
        for original in &original.parts {
            match copies.remove(original.name) {
                Some(copy) => compare(Difference { original, copy, ..pair }, found),
                None => missing.push(original),
            }
        }
        found.extend(missing.iter().map(|it| Difference { missing: Some(it), ..pair }));
        // A field that was read by an alias has another name in the copy, and can lack parts too.
        missing.retain(|it| !it.parts.is_empty());
        let added: Vec<_> = copies.into_values().filter(|it| !it.parts.is_empty()).collect();
        let is_sure = pair.is_sure && missing.len() == 1 && added.len() == 1;
        for (original, copy) in missing.into_iter().zip(added) {
            compare(Difference { original, copy, missing: None, is_sure }, found);
        }
    } else if original.is_list() && copy.is_list() {
        let is_sure = pair.is_sure && original.parts.len() == copy.parts.len();
        for (original, copy) in paired(original, copy) {
            compare(Difference { original, copy, missing: None, is_sure }, found);
        }
    } else {
        found.push(pair);
    }
}

/// Finds the copy of each item of a list. A set changes their order, so items are known by those of their
/// plain values that both lists have equally often.
fn paired<'a>(original: &'a Node<'a>, copy: &'a Node<'a>) -> Vec<(&'a Node<'a>, &'a Node<'a>)> {
    let leaves =
        |node: &'a Node<'a>| node.all().filter(|it| it.parts.is_empty()).map(Node::hash_with_name);
    let mut surplus = BTreeMap::<u64, isize>::new();
    for (list, step) in [(original, 1), (copy, -1)] {
        for leaf in leaves(list) {
            *surplus.entry(leaf).or_default() += step;
        }
    }
    let key = |item| leaves(item).filter(|it| surplus[it] == 0).fold(0, u64::wrapping_add);
    let mut copies = grouped(&copy.parts, |it| key(*it));
    let mut pairs = Vec::new();
    let mut unpaired = Vec::new();
    for item in &original.parts {
        match copies.get_mut(&key(item)).and_then(|it| it.pop_front()) {
            Some(copy) => pairs.push((item, copy)),
            None => unpaired.push(item),
        }
    }
    let mut rest: Vec<_> = copies.into_values().flatten().collect();
    rest.sort_by_key(|it| it.at);
    // A set merges the items that differ only in unknown fields.
    pairs.extend(unpaired.into_iter().zip(rest.into_iter().chain(copy.parts.iter().cycle())));
    pairs
}
