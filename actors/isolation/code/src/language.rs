//! Languages and their names.

use std::fmt;
use std::str::FromStr;

use crate::RunError;

/// A language that has its own backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Language {
    /// JavaScript and TypeScript: `js`, `javascript`, `ts`, `typescript`.
    JavaScript,
    /// Python 3: `py`, `python`.
    Python,
}

impl Language {
    pub(crate) const ALL: [Self; 2] = [Self::JavaScript, Self::Python];

    /// Returns `javascript` or `python`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::JavaScript => "javascript",
            Self::Python => "python",
        }
    }
}

impl FromStr for Language {
    type Err = RunError;

    fn from_str(name: &str) -> Result<Self, RunError> {
        match name.trim().to_ascii_lowercase().as_str() {
            "js" | "javascript" | "ts" | "typescript" => Ok(Self::JavaScript),
            "py" | "python" => Ok(Self::Python),
            _ => Err(RunError::UnknownLanguage(name.chars().take(40).collect())),
        }
    }
}

impl fmt::Display for Language {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
