//! The description of a provider's API.

use rig_core::operation::Completion;
use rig_core::wire::{Encoded, Wire, WireFrame};
use serde_json::{Map, Value};
use umbel_agents::models::__private::Conversation;

/// The parts in which the providers' APIs differ, beyond those that rig handles.
pub(crate) trait Api {
    type Wire: Wire<Op = Completion, Payload = Encoded, Frame = WireFrame>;
    /// The entry of `Answer::opaque`, with the version of its format. Its value is rig's `AssistantMessage`.
    const OPAQUE: &str;
    /// The JSON pointer to the limit on the answer's length.
    const LIMIT: &str;
    /// The smallest limit that the server accepts.
    const LIMIT_MIN: u64 = 1;

    /// Returns rig's encoder and decoder. Its key and its URL are never used.
    fn wire(conversation: &Conversation) -> Self::Wire;

    /// Returns the name by which rig knows a model.
    fn bare_name(model: &str) -> &str {
        model
    }

    /// Returns the path below the client's URL.
    fn path(conversation: &Conversation) -> String;

    /// Makes the user's parameters fit this request, whose answer has at most `limit` tokens.
    fn adjust(parameters: &mut Map<String, Value>, conversation: &Conversation, limit: u64);
}
