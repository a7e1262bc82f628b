use umbel_derive::DebugAsDisplay;

/// The reason why a value was not encoded. Nothing was appended.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The encoded value exceeds the maximum length.
    #[error("the message was not encoded: it takes more than {bytes_max} bytes")]
    TooLarge {
        /// The maximum length in bytes.
        bytes_max: usize,
    },

    /// The value is nested more deeply than a receiver accepts.
    #[error("the message was not encoded: it is nested more than {depth_max} levels deep")]
    TooDeep {
        /// The limit, [`Limits::depth_max`](super::Limits::depth_max).
        depth_max: usize,
    },

    /// The value has more elements without bytes than a receiver accepts.
    #[error("the message was not encoded: over {empty_elements_max} of its elements take no bytes")]
    TooManyEmpty {
        /// The limit, [`Limits::empty_elements_max`](super::Limits::empty_elements_max).
        empty_elements_max: usize,
    },

    /// The type uses a serde feature that this format does not support, or its own `Serialize`
    /// implementation failed.
    #[error("the message was not encoded: {0}")]
    Unencodable(String),
}

/// The reason why bytes were not decoded. There is no value.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The input ends before the value is complete, or a length in it exceeds the rest of the
    /// input.
    #[error("the message was rejected: it ends before its value does")]
    Truncated,

    /// There are bytes after the value.
    #[error("the message was rejected: {bytes} bytes follow its value")]
    TrailingBytes {
        /// The number of bytes.
        bytes: usize,
    },

    /// The value is nested more deeply than the limits allow.
    #[error("the message was rejected: it is nested more than {depth_max} levels deep")]
    TooDeep {
        /// The limit, [`Limits::depth_max`](super::Limits::depth_max).
        depth_max: usize,
    },

    /// The value has more elements without bytes than the limits allow.
    #[error("the message was rejected: over {empty_elements_max} of its elements take no bytes")]
    TooManyEmpty {
        /// The limit, [`Limits::empty_elements_max`](super::Limits::empty_elements_max).
        empty_elements_max: usize,
    },

    /// The input is not a value of the type: for example an unknown variant, text that is not
    /// UTF-8, or a value that its `Deserialize` implementation rejects. The text has at most 256
    /// bytes.
    #[error("the message was rejected: {0}")]
    Malformed(String),

    /// The type cannot be decoded from this format. It needs information that the format does not
    /// contain, as with serde's `untagged`, `tag` and `flatten`.
    #[error(
        "the message was rejected: its type {0}, which this format does not support: remove serde's \
         `untagged`, `tag` or `flatten` from it"
    )]
    Undecodable(&'static str),
}
