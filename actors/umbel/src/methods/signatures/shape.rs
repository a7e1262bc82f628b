//! The structure in which a type is encoded.

use std::collections::BTreeMap;
use std::fmt;

/// The word for a part that cannot be seen.
pub(super) const OPAQUE: &str = "?";

/// The words of [`Shape::Builtin`].
pub(super) const BUILTINS: &[&str] = &[
    "bool", "i8", "i16", "i32", "i64", "i128", "u8", "u16", "u32", "u64", "u128", "f32", "f64",
    "char", "string", "bytes", "option", "list", "map", "address", "handle", OPAQUE,
];

/// A shape, and the definitions of the names in it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Type {
    pub(super) shape: Shape,
    pub(super) definitions: BTreeMap<String, Shape>,
}

/// The encoding of a value.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Shape {
    /// One of [`BUILTINS`] and its parameters, such as `map<string, u8>`.
    Builtin(&'static str, Vec<Shape>),
    /// A `Reply<T>` with the spelling of `T`. No code that reads a reply knows more of `T`.
    Reply(String),
    /// A struct, a tuple or a unit.
    Fields(Vec<Member>),
    Variants(Vec<Member>),
    /// A reference to a definition. The name itself is never compared.
    Named(String),
}

/// A field or a variant.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Member {
    /// The name and its aliases, in any order. A field of a tuple has none.
    pub(super) names: Vec<String>,
    pub(super) shape: Shape,
}

impl Type {
    /// Returns whether a change of some part would not be noticed.
    pub(super) fn has_hidden_parts(&self) -> bool {
        self.definitions.values().chain([&self.shape]).any(Shape::has_hidden_parts)
    }
}

impl Shape {
    pub(super) const fn plain(word: &'static str) -> Self {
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

/// Returns whether a name can have this character in the file.
pub(super) fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || "_-.%".contains(character)
}

/// Converts a name to one word of the file. serde allows any text as a name.
pub(super) fn word(name: &str) -> String {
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

pub(super) fn join(parts: impl IntoIterator<Item: ToString>) -> String {
    parts.into_iter().map(|part| part.to_string()).collect::<Vec<_>>().join(", ")
}
