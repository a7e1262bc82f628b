//! The line or the variable from which a value comes.

use std::fmt;
use std::sync::Arc;

/// The place of a value. The values of one file share the file's name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    /// A line of a file, starting from 1.
    Line(Arc<str>, usize),
    /// An environment variable, which may not be set.
    Variable(Arc<str>),
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Line(file, line) => write!(f, "{file}, line {line}"),
            Self::Variable(name) => write!(f, "variable {name}"),
        }
    }
}
