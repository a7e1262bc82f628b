//! Images and files in prompts and in the results of tools.

use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// Maximum size of the attachments of one prompt, and of the results of one step.
pub(crate) const ATTACHED_BYTES_MAX: usize = 8 << 20;

/// The length of text that costs as many tokens as a usual image.
const IMAGE_BYTES: usize = 4000;

/// An image or a file for the model. Its clones share their bytes.
///
/// ```
/// use umbel::agents::{Attachment, Prompt};
///
/// # let bytes = vec![0x89, b'P', b'N', b'G'];
/// let photo = Attachment::new("image/png", bytes).named("parcel.png");
/// let prompt = Prompt::new("Is this parcel damaged?").attach(photo);
/// ```
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attachment {
    media_type: String,
    name: String,
    /// Every protocol of a model, and the journal, want this form.
    base64: Arc<str>,
}

impl Attachment {
    /// Creates an attachment with a media type such as `image/png` or `application/pdf`.
    pub fn new(media_type: &str, bytes: impl AsRef<[u8]>) -> Self {
        let media_type = media_type.trim().to_ascii_lowercase();
        Self { media_type, name: String::new(), base64: STANDARD.encode(bytes).into() }
    }

    /// Reads an attachment from its form in Base64. Returns `None` if the text is not Base64.
    pub fn from_base64(media_type: &str, text: &str) -> Option<Self> {
        STANDARD.decode(text).ok().map(|bytes| Self::new(media_type, bytes))
    }

    /// Sets the name of the file, which the model reads.
    #[must_use]
    pub fn named(self, name: &str) -> Self {
        Self { name: name.into(), ..self }
    }

    /// Returns the media type, in lower case.
    pub fn media_type(&self) -> &str {
        &self.media_type
    }

    /// Returns the name of the file, which may be empty.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the content in Base64.
    pub fn base64(&self) -> &str {
        &self.base64
    }

    /// Returns the content.
    pub fn to_bytes(&self) -> Vec<u8> {
        STANDARD.decode(&*self.base64).unwrap_or_default()
    }

    /// Returns the content if it is plain text, which every model can read as a part of its message.
    pub fn text(&self) -> Option<String> {
        self.is_text().then(|| String::from_utf8_lossy(&self.to_bytes()).into_owned())
    }

    /// Returns the length of a text that costs about as many tokens.
    pub(crate) fn weight(&self) -> usize {
        match self.media_type.starts_with("image/") {
            true => IMAGE_BYTES,
            false if self.is_text() => self.size(),
            false => IMAGE_BYTES + self.size() / 32,
        }
    }

    fn size(&self) -> usize {
        self.base64.trim_end_matches('=').len() * 3 / 4
    }

    pub(crate) fn is_text(&self) -> bool {
        let essence = self.media_type.split(';').next().unwrap_or_default();
        essence.starts_with("text/") || essence == "application/json"
    }
}

/// Returns the size of attachments. Each counts at least 4 KiB, which bounds their number.
pub(crate) fn bytes<'a>(attachments: impl IntoIterator<Item = &'a Attachment>) -> usize {
    let size = |it: &Attachment| it.size().max(4096 + it.name.len() + it.media_type.len());
    attachments.into_iter().map(size).sum()
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Attachment({:?}, {:?})", self.media_type, self.name)
    }
}
