//! Reasoning between `<think>` and `</think>` at the start of a text. Servers without a parser for it send that.

const OPEN: &str = "<think>";
const CLOSE: &str = "</think>";

/// The separation of a streamed text from the reasoning before it.
#[derive(Default)]
pub(super) struct Tags {
    /// The start of the content, while it may be reasoning.
    held: String,
    reasoning: String,
    stage: Stage,
}

#[derive(Default, PartialEq)]
enum Stage {
    #[default]
    Start,
    Reasoning,
    /// The white space after the reasoning.
    Gap,
    Text,
}

impl Tags {
    /// Takes the next piece of the content, and returns the text that is certain now.
    pub(super) fn push(&mut self, piece: &str) -> String {
        let searched = self.held.floor_char_boundary(self.held.len().saturating_sub(CLOSE.len()));
        self.held.push_str(piece);
        if self.stage == Stage::Start {
            self.stage = match self.held.trim_start() {
                start if start.starts_with(OPEN) => Stage::Reasoning,
                start if OPEN.starts_with(start) && self.held.len() < 64 => Stage::Start,
                _ => Stage::Text,
            };
        }
        if self.stage == Stage::Reasoning
            && let Some(at) = self.held[searched..].find(CLOSE)
        {
            self.reasoning = self.held[..searched + at].trim()[OPEN.len()..].trim().into();
            self.held.drain(..searched + at + CLOSE.len());
            self.stage = Stage::Gap;
        }
        if self.stage == Stage::Gap {
            self.held = self.held.trim_start().into();
            self.stage = if self.held.is_empty() { Stage::Gap } else { Stage::Text };
        }
        if self.stage == Stage::Text { std::mem::take(&mut self.held) } else { String::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        self.held.len() + self.reasoning.len()
    }

    /// Returns the reasoning, and the rest of the text. An open tag is text, unless the answer was cut short.
    pub(super) fn finish(self, is_whole: bool) -> (String, String) {
        match self.held.trim_start().strip_prefix(OPEN) {
            Some(reasoning) if !is_whole => (reasoning.trim().into(), String::new()),
            _ => (self.reasoning, self.held),
        }
    }
}
