//! The results of tool calls.

use std::any::Any;
use std::collections::BTreeSet;
use std::io;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::text::clip;
use crate::{Attachment, Labels};

/// Maximum length of a stored result.
pub(crate) const RESULT_BYTES_MAX: usize = 1 << 20;

/// The result of a tool call.
pub type ToolResult = Result<ToolOutput, ToolError>;

/// The answer of a tool. It is made from a text, and keeps both ends of one above 1 MiB.
///
/// A method or a function that is a tool returns this type to show images and files to the model.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ToolOutput {
    pub(crate) text: String,
    #[serde(skip)]
    pub(crate) labels: Labels,
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
    /// The tools that a delegate has given up.
    #[serde(skip)]
    pub(crate) unavailable: BTreeSet<String>,
    pub(crate) attachments: Vec<Attachment>,
}

impl ToolOutput {
    /// Adds an image or a file. Those of one step may have 8 MiB together, and further ones are left out with a remark.
    #[must_use]
    pub fn attach(mut self, attachment: Attachment) -> Self {
        self.attachments.push(attachment);
        self
    }

    /// Returns the text.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the images and files.
    pub fn attachments(&self) -> &[Attachment] {
        &self.attachments
    }
}

impl<T: AsRef<str>> From<T> for ToolOutput {
    fn from(text: T) -> Self {
        Self { text: clip(text.as_ref(), RESULT_BYTES_MAX), ..Self::default() }
    }
}

/// The reason why a tool gave no answer. The model reads it, and the turn continues.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ToolError {
    /// The tool did not run.
    #[error("not executed: {0}")]
    NotExecuted(String),
    /// The tool ran, and reported a failure.
    #[error("failed: {0}")]
    Failed(String),
    /// The tool may have run.
    #[error("outcome unknown, the call may have taken effect: {0}")]
    Unknown(String),
    /// The tool did not run, because it is away. See [`ToolError::unavailable`].
    #[error("{}", self.clone().settled())]
    Unavailable(String),
    /// The tool went away, and may have run. The agent waits for it if it is idempotent.
    #[error("{}", self.clone().settled())]
    Lost(String),
}

impl ToolError {
    /// Returns the word for the trail and for spans.
    pub(crate) fn decision(&self) -> &'static str {
        match self {
            Self::NotExecuted(_) | Self::Unavailable(_) => "not-executed",
            Self::Failed(_) => "failed",
            Self::Unknown(_) | Self::Lost(_) => "unknown",
        }
    }
}

/// Returns the answer of a method or a function as the model reads it.
pub(crate) fn shown(answer: &(impl Serialize + 'static)) -> ToolResult {
    let any = answer as &dyn Any;
    if let Some(output) = any.downcast_ref::<ToolOutput>() {
        return Ok(ToolOutput { text: clip(&output.text, RESULT_BYTES_MAX), ..output.clone() });
    }
    let text = any.downcast_ref::<String>().map(String::as_str).or(any.downcast_ref().copied());
    text.map_or_else(|| as_json(answer), |text| Ok(text.into()))
}

/// Encodes an answer, and stops at the maximum length.
pub(crate) fn as_json(answer: &impl Serialize) -> ToolResult {
    let mut buffer = Bounded(Vec::new());
    match serde_json::to_writer(&mut buffer, answer) {
        Ok(()) => {}
        Err(why) if why.is_io() => buffer.0.extend(b" [the rest is left out]"),
        Err(why) => {
            return Err(ToolError::Failed(format!(
                "the tool ran, but its answer is not JSON: {why}"
            )));
        }
    }
    Ok(ToolOutput::from(String::from_utf8_lossy(&buffer.0)))
}

struct Bounded(Vec<u8>);

impl io::Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = (RESULT_BYTES_MAX - 32).saturating_sub(self.0.len());
        self.0.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
