//! A JSON text as a tree that keeps each digit, and the order of the fields.

use std::collections::{BTreeMap, VecDeque};

use crate::hash::{mixed, place};

/// The level below which values are not taken apart. The decoder gives up there, too.
const LEVELS_MAX: usize = 128;

/// A value within a JSON text.
pub struct Node<'a> {
    /// The position in the text, which identifies the node.
    pub at: usize,
    /// The name of its field, with the quotes. It is empty for the root and for the item of a list.
    pub name: &'a str,
    /// The text of the value, with all its parts.
    pub text: &'a str,
    /// The fields of an object, or the items of a list.
    pub parts: Vec<Node<'a>>,
    /// A hash of the value. The order of parts does not count, because a `HashSet` has none.
    pub hash: u64,
}

/// Changes to a tree, by the positions of their nodes.
pub type Edits = BTreeMap<usize, Edit>;

/// A change to one node.
pub enum Edit {
    /// Replaces the text of the node.
    Replace(String),
    /// Removes the node from its object or list.
    Remove,
    /// Adds fields to an object, each as `"name":value`.
    Add(Vec<String>),
}

impl<'a> Node<'a> {
    /// Parses a text that serde_json has written or read, or a transcript of the named form.
    pub fn parse(json: &'a str) -> Self {
        let mut tokens = tokens(json);
        let first = tokens.next().unwrap_or_default();
        Self::read(json, first, &mut tokens, 0)
    }

    fn read(
        json: &'a str,
        (at, first): (usize, &'a str),
        tokens: &mut impl Iterator<Item = (usize, &'a str)>,
        level: usize,
    ) -> Self {
        let mut node =
            Self { at, name: "", text: first, parts: Vec::new(), hash: place(first.as_bytes()) };
        let mut open = usize::from(matches!(first, "{" | "["));
        let mut name = None;
        while open > 0
            && let Some((position, token)) = tokens.next()
        {
            node.text = &json[at..position + token.len()];
            if matches!(token, "}" | "]") {
                open -= 1;
            } else if level == LEVELS_MAX {
                open += usize::from(matches!(token, "{" | "["));
            } else if first == "{" && name.is_none() {
                name = Some(token);
            } else {
                let mut part = Self::read(json, (position, token), tokens, level + 1);
                part.name = name.take().unwrap_or_default();
                node.hash = node.hash.wrapping_add(part.hash_with_name());
                node.parts.push(part);
            }
        }
        node
    }

    /// Returns a hash of the value and of the name of its field.
    pub fn hash_with_name(&self) -> u64 {
        mixed(place(self.name.as_bytes()) ^ mixed(self.hash))
    }

    /// Returns a hash of the names of the fields.
    pub fn shape(&self) -> u64 {
        self.parts.iter().map(|it| mixed(place(it.name.as_bytes()))).fold(0, u64::wrapping_add)
    }

    /// Returns whether the value is an object.
    pub fn is_object(&self) -> bool {
        self.text.starts_with('{')
    }

    /// Returns whether the value is a list.
    pub fn is_list(&self) -> bool {
        self.text.starts_with('[')
    }

    /// Returns whether the value is a string.
    pub fn is_string(&self) -> bool {
        self.text.starts_with('"')
    }

    /// Returns the parts by their names.
    pub fn fields(&self) -> BTreeMap<&'a str, &Self> {
        self.parts.iter().map(|it| (it.name, it)).collect()
    }

    /// Returns the first field if it is a string. serde writes the tag of an enum there.
    pub fn tag(&self) -> Option<&Self> {
        self.parts.first().filter(|it| it.is_string())
    }

    /// Returns the node as `"name":value`.
    pub fn as_field(&self) -> String {
        format!("{}:{}", self.name, self.text)
    }

    /// Returns this node and all below it.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        let mut waiting = vec![self];
        std::iter::from_fn(move || waiting.pop().inspect(|it| waiting.extend(&it.parts)))
    }

    /// Returns the path to a node below this one, such as `lines.0.count`.
    pub fn path_to(&self, target: &Node<'_>) -> String {
        self.path_at(target.at)
    }

    /// Returns the path to the node at a position.
    pub fn path_at(&self, at: usize) -> String {
        let mut steps = Vec::new();
        let mut node = self;
        while let Some(index) = node.parts.iter().rposition(|it| it.at <= at) {
            node = &node.parts[index];
            steps.push(match node.name {
                "" => index.to_string(),
                name => name.trim_matches('"').to_owned(),
            });
        }
        steps.join(".")
    }

    /// Returns the text with some changes.
    pub fn edited(&self, edits: &Edits) -> String {
        if edits.range(self.at..self.at + self.text.len()).next().is_none() {
            return self.text.to_owned();
        }
        let added = match edits.get(&self.at) {
            Some(Edit::Replace(text)) => return text.clone(),
            Some(Edit::Add(fields)) => &fields[..],
            Some(Edit::Remove) | None => &[],
        };
        let kept = self.parts.iter().filter(|it| !matches!(edits.get(&it.at), Some(Edit::Remove)));
        let parts = kept.map(|it| match it.name {
            "" => it.edited(edits),
            name => format!("{name}:{}", it.edited(edits)),
        });
        let parts = parts.chain(added.iter().cloned()).collect::<Vec<_>>().join(",");
        if self.is_object() { format!("{{{parts}}}") } else { format!("[{parts}]") }
    }
}

/// Returns the brackets, names and plain values of a text, with their positions.
pub fn tokens(json: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_gap = |byte: u8| matches!(byte, b',' | b':') || byte.is_ascii_whitespace();
    let bytes = json.as_bytes();
    let mut end = 0;
    std::iter::from_fn(move || {
        while is_gap(*bytes.get(end)?) {
            end += 1;
        }
        let start = end;
        end += 1;
        match bytes[start] {
            b'{' | b'}' | b'[' | b']' => {}
            b'"' => {
                while *bytes.get(end)? != b'"' {
                    end += if bytes[end] == b'\\' { 2 } else { 1 };
                }
                end += 1;
            }
            _ => {
                while bytes.get(end).is_some_and(|it| !is_gap(*it) && !matches!(it, b'}' | b']')) {
                    end += 1;
                }
            }
        }
        Some((start, &json[start..end]))
    })
}

/// Returns whether two texts have the same tokens in any order. It allocates nothing.
pub(super) fn has_same_tokens(one: &str, other: &str) -> bool {
    let sum =
        |json| tokens(json).map(|it| mixed(place(it.1.as_bytes()))).fold(0, u64::wrapping_add);
    one == other || (one.len() == other.len() && sum(one) == sum(other))
}

/// Groups items by a key, and keeps their order within each group.
pub fn grouped<T, K: Ord>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) -> BTreeMap<K, VecDeque<T>> {
    let mut groups = BTreeMap::<K, VecDeque<T>>::new();
    for item in items {
        groups.entry(key(&item)).or_default().push_back(item);
    }
    groups
}
