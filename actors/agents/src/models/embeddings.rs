//! The requests to `/embeddings`. No agent stands behind them, so the client repeats them itself.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use crate::models::OpenAi;
use crate::models::endpoint::{Post, RETRY, WAIT_MAX};
use crate::models::events::{Patience, Progress};
use crate::models::refusal::excerpt;
use crate::{BoxFuture, Embedder, ModelError};

const RETRIES_MAX: u32 = 3;
/// The limit for one request, unless the client has a `start_max`.
const TIME_MAX: Duration = Duration::from_secs(120);
const BYTES_MAX: usize = 64 << 20;

#[derive(Deserialize)]
struct Embeddings {
    data: Vec<Embedding>,
}

#[derive(Deserialize)]
struct Embedding {
    index: Option<usize>,
    embedding: Vec<f32>,
}

impl Embedder for OpenAi {
    fn name(&self) -> &str {
        &self.about.name
    }

    fn embed<'a>(
        &'a self,
        texts: &'a [String],
    ) -> BoxFuture<'a, Result<Vec<Vec<f32>>, ModelError>> {
        Box::pin(async move {
            let body = json!({ "model": self.about.name, "input": texts });
            let (post, mut retries) = (Post::new("embeddings", body), 0);
            loop {
                let vectors = self.vectors(&post).await;
                retries += 1;
                let wait = match &vectors {
                    Err(ModelError::Unavailable { retry_after: Some(wait), .. }) => *wait,
                    Err(ModelError::Unavailable { .. } | ModelError::Cut { .. }) => {
                        RETRY.ceiling(retries)
                    }
                    _ => return vectors,
                };
                if retries > RETRIES_MAX || wait > WAIT_MAX {
                    return vectors;
                }
                sleep(wait).await;
            }
        })
    }
}

impl OpenAi {
    async fn vectors(&self, post: &Post) -> Result<Vec<Vec<f32>>, ModelError> {
        let limit = Some(self.endpoint.start_max).filter(|it| *it < Duration::MAX);
        let patience = Patience::new(
            limit.unwrap_or(TIME_MAX),
            self.endpoint.silence_max,
            Progress::default(),
        );
        let mut body = self.endpoint.post(post, patience).await?;
        let Embeddings { mut data } = serde_json::from_slice(&body.up_to(BYTES_MAX).await?)
            .map_err(|why| ModelError::Unreadable(excerpt(&body.secrets.hide(&why.to_string()))))?;
        data.sort_by_key(|it| it.index);
        Ok(data.into_iter().map(|it| it.embedding).collect())
    }
}
