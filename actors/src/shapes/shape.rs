//! The structure in which a type is encoded. The catalog stores these types as JSON, so their encoding is fixed.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// The word for a part that cannot be seen.
pub const OPAQUE: &str = "?";

/// The word for a unit in JSON, which differs from a struct without fields.
pub const NULL: &str = "null";

/// The words of [`Shape::Builtin`] in Umbel's encoding of messages.
pub(crate) const BUILTINS: &[&str] = &[
    "bool", "i8", "i16", "i32", "i64", "i128", "u8", "u16", "u32", "u64", "u128", "f32", "f64",
    "char", "string", "bytes", "option", "list", "map", "address", "handle", OPAQUE,
];

/// One of `BUILTINS`, or [`NULL`]. Without this name, serde would borrow the text from its input.
pub type Word = &'static str;

/// A shape, and the definitions of the names in it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Type {
    /// The shape of the whole type.
    pub shape: Shape,
    /// The shape of each [name](Shape::Named).
    pub definitions: BTreeMap<String, Shape>,
}

/// The encoding of a value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Shape {
    /// A word and its parameters, such as `map<string, u8>`.
    Builtin(#[serde(deserialize_with = "read_word")] Word, Vec<Shape>),
    /// A `Reply<T>` with the spelling of `T`. No code that reads a reply knows more of `T`.
    Reply(String),
    /// A struct, a tuple or a unit.
    Fields(Vec<Member>),
    /// An enum.
    Variants(Vec<Member>),
    /// A reference to a definition. The name itself is never compared.
    Named(String),
}

/// A field or a variant.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Member {
    /// The name and its aliases, in any order. A field of a tuple has none.
    pub names: Vec<String>,
    /// The shape of its content.
    pub shape: Shape,
    /// Whether the struct refuses JSON that lacks this field, if that is known.
    pub is_required: Option<bool>,
}

impl Type {
    /// Follows names to their definitions. Returns a name only if that leads in a circle.
    pub fn resolve<'a>(&'a self, shape: &'a Shape) -> &'a Shape {
        (0..self.definitions.len()).fold(shape, |shape, _| match shape {
            Shape::Named(name) => self.definitions.get(name).unwrap_or(shape),
            _ => shape,
        })
    }

    /// Returns whether a change of some part would not be noticed.
    pub fn has_hidden_parts(&self) -> bool {
        self.definitions.values().chain([&self.shape]).any(Shape::has_hidden_parts)
    }
}

impl Shape {
    /// Creates a shape without parts.
    pub const fn plain(word: Word) -> Self {
        Self::Builtin(word, Vec::new())
    }

    fn has_hidden_parts(&self) -> bool {
        match self {
            Self::Builtin(word, parts) => {
                *word == OPAQUE || parts.iter().any(Self::has_hidden_parts)
            }
            Self::Reply(_) => true,
            Self::Fields(all) | Self::Variants(all) => {
                all.iter().any(|it| it.shape.has_hidden_parts())
            }
            Self::Named(_) => false,
        }
    }
}

impl Member {
    /// Creates a member without knowledge of its default.
    pub const fn new(names: Vec<String>, shape: Shape) -> Self {
        Self { names, shape, is_required: None }
    }

    /// Returns whether both have a name or an alias in common.
    pub fn shares_a_name(&self, other: &Self) -> bool {
        self.names.iter().any(|name| other.names.contains(name))
    }
}

fn read_word<'de, D: Deserializer<'de>>(from: D) -> Result<Word, D::Error> {
    let text = String::deserialize(from)?;
    let known = BUILTINS.iter().chain([&NULL]).find(|word| **word == text);
    known.copied().ok_or_else(|| D::Error::unknown_variant(&text, BUILTINS))
}

/// Returns whether a name can have this character in the file.
pub(crate) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || "_-.%".contains(character)
}

/// Converts a name to one word of the file. serde allows any text as a name.
pub fn word(name: &str) -> String {
    let escape = |it: char| match is_in_word(it) && it != '%' {
        true => it.to_string(),
        false => format!("%{:x}%", u32::from(it)),
    };
    if name.is_empty() { "%".to_owned() } else { name.chars().map(escape).collect() }
}

/// The alternate form has a line for each field or variant, indented as a definition in the file.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (keyword, members) = match self {
            Self::Builtin(word, parts) if parts.is_empty() => return f.write_str(word),
            Self::Builtin(word, parts) => return write!(f, "{word}<{}>", join(parts)),
            Self::Reply(spelling) => return write!(f, "reply<\"{spelling}\">"),
            Self::Named(name) => return f.write_str(name),
            Self::Fields(all) if all.iter().all(|it| it.names.is_empty()) => {
                return write!(f, "({})", join(all));
            }
            Self::Fields(all) => ("struct", all),
            Self::Variants(all) => ("enum", all),
        };
        if !f.alternate() {
            return write!(f, "{keyword} {{ {} }}", join(members));
        }
        writeln!(f, "{keyword} {{")?;
        members.iter().try_for_each(|member| writeln!(f, "      {member},"))?;
        f.write_str("    }")
    }
}

impl fmt::Display for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&*self.names.join("|"), &self.shape) {
            ("", shape) => write!(f, "{shape}"),
            (names, Shape::Fields(none)) if none.is_empty() => f.write_str(names),
            (names, shape) => write!(f, "{names}: {shape}"),
        }
    }
}

/// Returns the parts, separated by commas.
pub(crate) fn join(parts: impl IntoIterator<Item: ToString>) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}
