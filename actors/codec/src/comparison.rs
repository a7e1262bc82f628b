//! The comparison of a value with the copy that its own type reads. Both are JSON, or [transcripts](transcript).
//!
//! Under `tag`, `untagged` and `flatten`, serde drops unknown fields where no decoder can observe it. They
//! are missing in the copy of the text, but so are aliases and skipped defaults. A *trial* separates the two:
//! it puts a wrong value in the field, and decodes the text again. If that has no effect, the field is unread.

mod difference;
pub(crate) mod transcript;
mod tree;

use std::collections::{BTreeSet, VecDeque};

use umbel_supervision::__private::contained;

pub use self::difference::Difference;
use self::tree::has_same_tokens;
pub use self::tree::{Edit, Edits, Node, grouped, tokens};

/// A function that decodes a text as some type, and encodes the value again.
type Copier<'a> = &'a dyn Fn(&str) -> Result<String, String>;

const WRONG_STRING: &str = r#""?7304-1958?""#;
const WRONG_TYPE: &str = r#"[["?7304-1958?"]]"#;

const EMPTY: [&str; 9] = ["null", "false", "0", "+0", "0.0", "0.0f", r#""""#, "[]", "{}"];

/// Maximum number of groups of differences that are tried, and of the parts of one group. It bounds the
/// work for a map whose decoder drops thousands of entries.
const GROUPS_MAX: usize = 64;

/// A text and its copy, which differ.
pub struct Comparison<'a> {
    /// The text that was decoded.
    pub original: Node<'a>,
    /// The text of the decoded value.
    pub copy: Node<'a>,
    copier: Copier<'a>,
}

impl<'a> Comparison<'a> {
    /// Returns `None` if the copy is complete, which is the usual case.
    pub fn new(original: &'a str, copy: &'a str, copier: Copier<'a>) -> Option<Self> {
        (!has_same_tokens(original.trim_end(), copy.trim_end())).then(|| Self {
            original: Node::parse(original),
            copy: Node::parse(copy),
            copier,
        })
    }

    /// Returns the unknown fields, and the strings that the type reads as a fallback such as serde's `other`.
    pub fn unread(&self) -> Vec<Difference<'_>> {
        self.unread_among(|it| it.missing.is_some() || it.original.is_string())
    }

    /// Returns the path of an unknown field that has a value.
    pub fn unknown_field(&self) -> Option<String> {
        let unread = self.unread_among(|it| it.loses_data());
        unread.first().map(|it| self.original.path_to(it.subject()))
    }

    /// Describes the damage to a value that this program has just encoded. Other differences are the
    /// intention of the type, which may sort, round or prune.
    pub fn damage(&self) -> Option<String> {
        self.first_damage().map(|damage| {
            format!(
                "would be read as another value: {damage}; give an `untagged` enum a tag, and let \
                 `skip_serializing_if` skip only the default of a field that is read"
            )
        })
    }

    fn first_damage(&self) -> Option<String> {
        let path = |it: &Difference<'_>| self.original.path_to(it.subject());
        if let Some(lost) = self.unread_among(may_be_lost).first() {
            return Some(format!("it would lose its field `{}`", path(lost)));
        }
        let differences = difference::between(&self.original, &self.copy);
        if let Some(rounded) = differences.iter().find(|it| is_rounded(it)) {
            return Some(format!("its integer `{}` would be rounded to a float", path(rounded)));
        }
        self.gained_field().map(|path| format!("it would gain the field `{path}`"))
    }

    /// Returns the path of a field of a struct that only the copy has.
    fn gained_field(&self) -> Option<String> {
        let mut gained = difference::between(&self.copy, &self.original);
        gained.retain(|it| {
            it.is_sure && it.missing.is_some() && it.original.parts.len() > it.copy.parts.len()
        });
        // An empty field adds no data. For example, serde reads a flattened `None` as a `Some` of such fields.
        gained.retain(|it| !EMPTY.contains(&it.subject().text));
        if gained.is_empty() {
            return None;
        }
        // Items of a set that differ only in their addresses can be paired wrongly. No name is then more frequent.
        let before = grouped(self.original.all(), |it| it.name);
        let after = grouped(self.copy.all(), |it| it.name);
        gained.retain(|it| {
            let name = it.subject().name;
            after.get(name).map(VecDeque::len) > before.get(name).map(VecDeque::len)
        });
        // A struct refuses a second occurrence of a field that it reads. A map does not.
        let field = gained.iter().take(GROUPS_MAX).find(|it| {
            let twice = Edits::from([(it.original.at, Edit::Add(vec![it.subject().as_field()]))]);
            self.copy_of(&self.copy.edited(&twice)).is_none_or(|copy| {
                let copy = Node::parse(&copy);
                difference::between(&self.copy, &copy).iter().any(|it| it.missing.is_some())
            })
        })?;
        Some(self.copy.path_to(field.subject()))
    }

    fn unread_among(&self, counts: fn(&Difference<'_>) -> bool) -> Vec<Difference<'_>> {
        let all = difference::between(&self.original, &self.copy);
        // One trial covers a field in all items of a list. Structs come before large maps.
        let groups = grouped(all.iter().copied().filter(counts), |it| match it.missing {
            Some(field) => (false, it.original.parts.len(), field.name),
            None => (true, 0, it.copy.text),
        });
        let mut unread = Vec::new();
        for group in groups.into_values().take(GROUPS_MAX) {
            let mut parts_left = GROUPS_MAX;
            self.search(group, 0, &mut parts_left, &all, &mut unread);
        }
        unread
    }

    /// Adds the unread ones of a group. One type may read a name that another does not know, so a group is
    /// divided by the place, the shape and the tag of its objects.
    fn search<'b>(
        &self,
        group: VecDeque<Difference<'b>>,
        first_division: usize,
        parts_left: &mut usize,
        all: &[Difference<'_>],
        unread: &mut Vec<Difference<'b>>,
    ) {
        if !self.has_effect(&group.iter().map(wrong_value).collect(), all) {
            // If the surrounding value has no effect either, the type skips all of it on purpose.
            let whole = group.iter().map(|it| (it.original.at, Edit::Replace(WRONG_TYPE.into())));
            if self.has_effect(&whole.collect(), all) {
                unread.extend(group);
            }
            return;
        }
        for division in first_division..3 {
            let parts = grouped(group.iter().copied(), |it| match division {
                0 => (it.copy.name, 0),
                1 => ("", it.copy.shape()),
                _ => ("", it.copy.tag().map_or(0, |it| it.hash)),
            });
            if (2..=*parts_left).contains(&parts.len()) {
                *parts_left -= parts.len();
                for part in parts.into_values() {
                    self.search(part, division + 1, parts_left, all, unread);
                }
                return;
            }
        }
    }

    /// Runs a trial. It compares differences, not copies, because a default may be random.
    fn has_effect(&self, edits: &Edits, all: &[Difference<'_>]) -> bool {
        let Some(copy) = self.copy_of(&self.original.edited(edits)) else { return true };
        let summary =
            |it: &Difference<'_>| (it.subject().at, it.missing.is_none().then_some(it.copy.hash));
        if copy.matches(WRONG_STRING).count() > self.copy.text.matches(WRONG_STRING).count() {
            return true;
        }
        let copy = Node::parse(&copy);
        difference::between(&self.original, &copy).iter().map(summary).ne(all.iter().map(summary))
    }

    fn copy_of(&self, json: &str) -> Option<String> {
        contained::run(|| (self.copier)(json)).ok()?.ok()
    }
}

/// Returns whether the copy `one` has kept a part of the original that the copy `other` has changed.
///
/// A part that both have changed, such as an age, shows the intention of the type, and no fault of an encoding.
pub(crate) fn keeps_more(original: &str, one: &str, other: &str) -> bool {
    if one == other {
        return false;
    }
    let original = Node::parse(original);
    let changed = |copy: &str| -> BTreeSet<usize> {
        difference::between(&original, &Node::parse(copy))
            .iter()
            .map(|it| it.subject().at)
            .collect()
    };
    !changed(other).is_subset(&changed(one))
}

/// Returns the number of the original's fields that a copy lacks.
pub(crate) fn missing_fields(original: &str, copy: &str) -> usize {
    difference::between(&Node::parse(original), &Node::parse(copy))
        .into_iter()
        .filter(may_be_lost)
        .count()
}

/// Returns whether the copy lacks a field, and has no [entry](crate::output::Style::shows_skipped) that stands for it.
fn may_be_lost(difference: &Difference<'_>) -> bool {
    difference.missing.is_some() && difference.copy.parts.first().is_none_or(|it| it.name != "null")
}

/// Returns the edit for a trial. A field occurs a second time, which a struct refuses even if the field's own
/// decoder accepts any value.
fn wrong_value(difference: &Difference<'_>) -> (usize, Edit) {
    let edit = match difference.missing {
        Some(field) => Edit::Add(vec![format!("{}:{WRONG_TYPE}", field.name)]),
        None => Edit::Replace(WRONG_STRING.into()),
    };
    (difference.original.at, edit)
}

/// Returns whether an integer has become the nearest float, and that is another number.
fn is_rounded(Difference { original, copy, .. }: &Difference<'_>) -> bool {
    let is_float = |text: &str| text.contains(['.', 'e']);
    let Ok(number) = original.text.parse::<f64>() else { return false };
    let (float, nearest) = match copy.text.strip_suffix(transcript::F32) {
        Some(float) => (float, f64::from(number as f32)),
        None => (copy.text, number),
    };
    !is_float(original.text)
        && is_float(float)
        && float.parse() == Ok(nearest)
        && format!("{nearest:.0}") != original.text.trim_start_matches('+')
}
