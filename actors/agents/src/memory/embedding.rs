//! Vectors from an embedder that may refuse single texts.
//!
//! Embedders refuse a whole request for one text that exceeds their window, each with another status and wording.
//! So this code finds out by further requests whether a text or the embedder is at fault.

use crate::{Embedder, ModelError};

use crate::memory::schema::Fallible;
use crate::memory::vectors::quantize;

/// Maximum length of a note, and of any text that an embedder gets.
pub(crate) const TEXT_BYTES_MAX: usize = 64 << 10;

/// Length up to which a text fits any window, so that its refusal has another reason.
const SHORT_BYTES: usize = 256;

const DIMENSIONS_MAX: usize = 16_384;

/// A text that every working embedder accepts.
const PROBE: &str = "note";

/// The quantized vector of a text.
pub(crate) struct Embedding {
    pub(crate) vector: Vec<u8>,
    /// True if the vector stands only for the beginning of the text.
    pub(crate) is_partial: bool,
}

/// Returns the embedding of each text, or `None` for one that is refused at any length.
///
/// Fails if the embedder does not work at all. A refused batch costs up to nine more requests for each text.
pub(crate) async fn embed(
    embedder: &dyn Embedder,
    texts: &[&str],
) -> Fallible<Vec<Option<Embedding>>> {
    let beginnings: Vec<_> = texts.iter().map(|it| beginning(it, TEXT_BYTES_MAX)).collect();
    let embedding =
        |text: &str, (vector, bytes)| Embedding { vector, is_partial: bytes < text.len() };
    if let Ok(vectors) = request(embedder, &beginnings).await? {
        let all = texts.iter().zip(vectors.into_iter().zip(beginnings.iter().map(|it| it.len())));
        return Ok(all.map(|(text, it)| Some(embedding(text, it))).collect());
    }
    let dimensions = request(embedder, &[PROBE]).await??[0].len();
    let mut embeddings = Vec::new();
    for text in texts {
        let found = embed_beginning(embedder, text).await?;
        if found.as_ref().is_some_and(|it| it.0.len() != dimensions) {
            return Err("the embedder has changed its number of dimensions".into());
        }
        embeddings.push(found.map(|it| embedding(text, it)));
    }
    Ok(embeddings)
}

/// Halves a text until the embedder accepts it. Returns the vector, and the length that it stands for.
async fn embed_beginning(
    embedder: &dyn Embedder,
    text: &str,
) -> Fallible<Option<(Vec<u8>, usize)>> {
    let mut text = beginning(text, TEXT_BYTES_MAX);
    loop {
        match request(embedder, &[text]).await? {
            Ok(mut vectors) => return Ok(vectors.pop().map(|it| (it, text.len()))),
            Err(_) if text.len() <= SHORT_BYTES => return Ok(None),
            Err(_) => text = beginning(text, text.len() / 2),
        }
    }
}

/// Sends one request. The inner error is one that a text can have caused, and the outer one is any other.
async fn request(
    embedder: &dyn Embedder,
    texts: &[&str],
) -> Fallible<Result<Vec<Vec<u8>>, ModelError>> {
    let vectors = match embedder.embed(&Vec::from_iter(texts.iter().map(|it| (*it).into()))).await {
        Ok(vectors) => vectors,
        Err(why) if is_outage(&why, texts) => return Err(why.into()),
        Err(why) => return Ok(Err(why)),
    };
    let is_valid =
        |it: &Vec<f32>| it.len() == vectors[0].len() && (1..=DIMENSIONS_MAX).contains(&it.len());
    if vectors.len() != texts.len() || !vectors.iter().all(is_valid) {
        return Err("the embedder has returned the wrong number of vectors or dimensions".into());
    }
    Ok(Ok(vectors.iter().map(|it| quantize(it)).collect()))
}

/// Returns whether an error is surely not about a text, so that no note must be shortened for it.
fn is_outage(why: &ModelError, texts: &[&str]) -> bool {
    match why {
        ModelError::Unavailable { retry_after: Some(_), .. }
        | ModelError::Refused { status: 401 | 402 | 404 | 408 | 429 | 502..=504 | 529, .. } => true,
        // A client reports status 500 in this way, which some servers give to a long text.
        ModelError::Unavailable { .. } => texts.iter().all(|it| it.len() <= SHORT_BYTES),
        _ => false,
    }
}

fn beginning(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
