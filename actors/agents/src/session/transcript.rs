//! The record of a conversation, for people.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::session::Session;
use crate::{Attachment, ChatMessage};

/// The messages that a session has, with whole results, and without instructions and notes.
///
/// [`Prompt::after`](crate::Prompt::after) imports the messages into another session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Transcript {
    /// The messages, the oldest first.
    pub messages: Vec<ChatMessage>,
    /// The images and files, by the index of their message.
    pub attachments: BTreeMap<usize, Vec<Attachment>>,
    /// False if earlier messages were summarised or removed: see
    /// [`Agent::keeps_transcript`](crate::Agent::keeps_transcript).
    pub is_whole: bool,
    /// The text that the model reads in place of the older messages. Empty before the first summary.
    pub summary: String,
}

impl Transcript {
    pub(crate) fn of(session: &Session) -> Self {
        let items = session.archive.iter().chain(&session.items);
        let (messages, attachments) = split(items.flat_map(|it| it.messages(|_, all| all.into())));
        let is_cut = session.is_cut || (session.archive.is_empty() && !session.summary.is_empty());
        Self { messages, attachments, is_whole: !is_cut, summary: session.summary.clone() }
    }
}

/// Separates messages from their attachments.
pub(crate) fn split(
    all: impl IntoIterator<Item = (ChatMessage, Vec<Attachment>)>,
) -> (Vec<ChatMessage>, BTreeMap<usize, Vec<Attachment>>) {
    let (messages, attachments): (Vec<_>, Vec<_>) = all.into_iter().unzip();
    (messages, attachments.into_iter().enumerate().filter(|it| !it.1.is_empty()).collect())
}
