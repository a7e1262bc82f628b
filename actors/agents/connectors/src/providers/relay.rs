//! rig's transport, which sends by Umbel's endpoint. Keys, bounds and the classes of errors are therefore the same
//! for every provider.

use std::sync::Arc;

use futures_util::{Stream, stream};
use rig_core::ProviderError;
use rig_core::driver::{Exchange, Opened, Opening, Transport};
use rig_core::wire::{Body, Encoded, Wire, WireFrame};
use serde_json::{Map, Value};
use umbel_agents::ModelError;
use umbel_agents::models::__private::{Endpoint, Events, Post, Progress};

/// The bound on all events together. rig keeps parts that it does not report, such as signatures.
const STREAM_BYTES_MAX: usize = 64 << 20;

/// The way of one request.
#[derive(Clone)]
pub(crate) struct Relay {
    pub(crate) endpoint: Endpoint,
    pub(crate) path: String,
    /// The fields that the request must not have.
    pub(crate) removed: Vec<String>,
    pub(crate) progress: Progress,
}

impl<W: Wire<Payload = Encoded, Frame = WireFrame>> Transport<W> for Relay {
    fn send(&self, payload: Encoded, _: Exchange) -> Opening<WireFrame> {
        let relay = self.clone();
        Opening::new(async move {
            let events = relay.open(payload).await.map_err(wrapped)?;
            Ok(Opened::new(frames(events)))
        })
    }
}

impl Relay {
    async fn open(self, payload: Encoded) -> Result<Events, ModelError> {
        let (head, body) = payload.request.into_parts();
        let fields = match body {
            Body::Bytes(bytes) => serde_json::from_slice::<Map<String, Value>>(&bytes).ok(),
            Body::Multipart(_) => None,
        };
        let mut fields =
            fields.ok_or_else(|| ModelError::NotSent("it is no JSON object".into()))?;
        fields.retain(|name, value| !value.is_null() && !self.removed.contains(name));
        // rig's other headers have its empty key.
        let own = head.headers.iter().filter(|it| it.0.as_str().starts_with("anthropic-"));
        let headers = own.map(|(name, value)| (name.clone(), value.clone())).collect();
        let post = Post { path: self.path, headers, body: fields.into() };
        self.endpoint.events(post, self.progress).await
    }
}

fn frames(events: Events) -> impl Stream<Item = Result<WireFrame, ProviderError>> {
    stream::try_unfold((events, 0), |(mut events, before)| async move {
        let Some(event) = events.read().await.map_err(wrapped)? else { return Ok(None) };
        let text = event.to_string();
        match before + text.len() {
            bytes @ ..=STREAM_BYTES_MAX => Ok(Some((WireFrame::Text(text), (events, bytes)))),
            _ => Err(wrapped(ModelError::Unreadable("its events have more than 64 MiB".into()))),
        }
    })
}

/// Returns an error that passes through rig unchanged.
fn wrapped(why: ModelError) -> ProviderError {
    ProviderError::Request(Arc::new(why))
}
