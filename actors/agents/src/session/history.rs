//! The beginning of a conversation: what is imported, summarised away, or kept for the transcript.

use super::{Item, Session};
use crate::{Answer, ChatMessage, ToolError};

const ARCHIVE_BYTES_MAX: usize = 8 << 20;

impl Session {
    /// Adds messages from elsewhere. Each call gets a result, so none of them runs.
    pub(super) fn import(&mut self, messages: Vec<ChatMessage>) {
        let mut messages = messages.into_iter().peekable();
        while let Some(message) = messages.next() {
            let ChatMessage::Assistant(Answer { text, calls, .. }) = message else {
                self.items.push(Item::User(message.text().into()));
                continue;
            };
            let mut results = Vec::new();
            while let Some(ChatMessage::Tool { id, text }) =
                messages.next_if(|it| matches!(it, ChatMessage::Tool { .. }))
            {
                results.push((id, text));
            }
            let mut take =
                |id: &str| results.iter().position(|it| it.0 == id).map(|at| results.remove(at).1);
            let taken: Vec<_> = calls.iter().map(|it| take(&it.id)).collect();
            self.answered(Answer { calls, ..Answer::text(text) }.into());
            let missing = || ToolError::Unknown("its result was not imported".into()).to_string();
            for (call, result) in self.calls_mut().iter_mut().zip(taken) {
                call.is_in_doubt = result.is_none();
                call.result = Some(result.unwrap_or_else(missing));
            }
            self.items.extend(results.into_iter().map(|it| Item::User(it.1)));
        }
    }

    /// Replaces the first items by a summary.
    pub(super) fn cut(&mut self, count: usize, summary: String) {
        self.items = self.items.split_off(count.min(self.items.len()));
        self.unanswered.cut(count);
        self.summary = summary;
        self.is_cut |= self.archive.is_empty();
    }

    /// Copies the first items to the archive, and drops its oldest ones above its size.
    pub(super) fn archive(&mut self, count: usize) {
        self.archive.extend(self.items.iter().take(count).cloned());
        self.archive.iter_mut().for_each(Item::forget_reasoning);
        let mut bytes = self.archive.iter().map(Item::stored_bytes).sum::<usize>();
        while bytes > ARCHIVE_BYTES_MAX
            && let Some(oldest) = self.archive.pop_front()
        {
            (bytes, self.is_cut) = (bytes - oldest.stored_bytes(), true);
        }
    }
}
