//! The connection to a collection, and its creation.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use qdrant_client::QdrantError;
use qdrant_client::qdrant::{
    CreateCollectionBuilder, CreateFieldIndexCollectionBuilder, Distance, FieldType,
    VectorParamsBuilder,
};
use thiserror::Error;
use tonic::Code;
use umbel_agents::{BoxFuture, StoreError};
use umbel_config::secret::Secret;
use umbel_derive::DebugAsDisplay;
use url::Url;

/// The fields of a point's payload. Their `1` is the version of their meaning.
pub(crate) mod field {
    pub(crate) const PARTITION: &str = "partition_1";
    pub(crate) const TAGS: &str = "tags_1";
    pub(crate) const AUTHOR: &str = "author_1";
    pub(crate) const TIME_MS: &str = "time_ms_1";
    /// The point's own number, if all earlier notes of its partition were written before it.
    pub(crate) const COMPLETE: &str = "complete_1";
}

const WITHIN: Duration = Duration::from_secs(10);

const INDEXES: [(&str, FieldType); 5] = [
    (field::PARTITION, FieldType::Keyword),
    (field::TAGS, FieldType::Keyword),
    (field::AUTHOR, FieldType::Keyword),
    (field::TIME_MS, FieldType::Integer),
    (field::COMPLETE, FieldType::Integer),
];

/// A collection in Qdrant, as the index of a memory. See the [crate](crate::qdrant) for an example.
///
/// The collection is created at its first use. It holds vectors of one length, for the notes of one database.
#[derive(Clone)]
#[must_use]
pub struct Qdrant {
    pub(crate) client: qdrant_client::Qdrant,
    pub(crate) collection: String,
    within: Duration,
    /// True if the collection and the indexes of its payload are known to exist.
    is_prepared: Arc<AtomicBool>,
}

/// The reason why the settings of a [`Qdrant`] are invalid.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[error("cannot use Qdrant: {0}")]
pub struct SetupError(&'static str);

impl Qdrant {
    /// Describes a collection at the URL of a server's gRPC port, which is usually 6334. Does not connect yet.
    ///
    /// # Errors
    /// Returns an error unless the URL has `http` or `https`, a host, and nothing else but a port. The name of the
    /// collection must have 1 to 255 ASCII letters, digits, `-` or `_`.
    pub fn at(url: &str, collection: &str) -> Result<Self, SetupError> {
        let invalid = SetupError("the URL must have http or https, a host, and at most a port");
        let url = Url::parse(url).map_err(|_| invalid.clone())?;
        let origin = url.origin().ascii_serialization();
        if !["http", "https"].contains(&url.scheme()) || url.as_str() != format!("{origin}/") {
            return Err(invalid);
        }
        let is_plain = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
        if !(1..=255).contains(&collection.len()) || !collection.chars().all(is_plain) {
            return Err(SetupError("the collection needs 1 to 255 letters, digits, `-` or `_`"));
        }
        // The check of the version would block this thread, and print to standard output.
        let config = qdrant_client::Qdrant::from_url(&origin).skip_compatibility_check();
        let client = config.timeout(WITHIN / 2).build().map_err(|_| invalid)?;
        Ok(Self {
            client,
            collection: collection.into(),
            within: WITHIN,
            is_prepared: Arc::default(),
        })
    }

    /// Sets the API key. With `http`, it is sent without encryption.
    ///
    /// # Errors
    /// Returns an error if the key has other than visible ASCII characters, apart from white space around it.
    pub fn key(mut self, key: impl Into<Secret>) -> Result<Self, SetupError> {
        let key = key.into();
        // The client would repeat such a key in its errors.
        if !key.expose().trim().chars().all(|it| it.is_ascii_graphic()) {
            return Err(SetupError("the key must have only visible ASCII characters"));
        }
        self.client.config.set_api_key(key.expose().trim());
        Ok(self)
    }

    /// Sets the deadline of each operation. Default: 10 s.
    ///
    /// A request without an answer is repeated after half of that time, on a new connection.
    pub fn within(self, within: Duration) -> Self {
        let config = self.client.config.clone().timeout(within / 2);
        Self { client: config.build().expect("the URL was accepted before"), within, ..self }
    }

    /// Runs an operation that needs the collection, and creates that first if necessary.
    pub(crate) fn prepared<'a, T: Send, F>(
        &'a self,
        dimensions: usize,
        work: impl Fn() -> F + Send + Sync + 'a,
    ) -> BoxFuture<'a, Result<T, StoreError>>
    where
        F: Future<Output = Result<T, QdrantError>> + Send,
    {
        self.in_time(async move {
            if self.is_prepared.load(Ordering::Relaxed) {
                match work().await {
                    Err(why) if is_not_found(&why) => {}
                    done => return done,
                }
            }
            self.is_prepared.store(false, Ordering::Relaxed);
            self.prepare(dimensions).await?;
            self.is_prepared.store(true, Ordering::Relaxed);
            work().await
        })
    }

    /// Runs an operation that has nothing to do without the collection.
    pub(crate) fn if_present<'a, T: Default>(
        &'a self,
        work: impl Future<Output = Result<T, QdrantError>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, StoreError>> {
        self.in_time(async {
            match work.await {
                Err(why) if is_not_found(&why) => Ok(T::default()),
                done => done,
            }
        })
    }

    async fn prepare(&self, dimensions: usize) -> Result<(), QdrantError> {
        let Self { client, collection, .. } = self;
        if !client.collection_exists(collection).await? {
            let vectors = VectorParamsBuilder::new(dimensions as u64, Distance::Cosine);
            let create = CreateCollectionBuilder::new(collection).vectors_config(vectors);
            // Another node may have been faster.
            if let Err(why) = client.create_collection(create).await
                && !client.collection_exists(collection).await?
            {
                return Err(why);
            }
        }
        // The node that has created the collection may have crashed before this.
        for (field, kind) in INDEXES {
            let index = CreateFieldIndexCollectionBuilder::new(collection, field, kind);
            client.create_field_index(index.wait(true)).await?;
        }
        Ok(())
    }

    fn in_time<'a, T>(
        &self,
        work: impl Future<Output = Result<T, QdrantError>> + Send + 'a,
    ) -> BoxFuture<'a, Result<T, StoreError>> {
        let within = self.within;
        Box::pin(async move {
            let why = match tokio::time::timeout(within, work).await {
                Ok(Ok(value)) => return Ok(value),
                Ok(Err(
                    QdrantError::ResponseError { status }
                    | QdrantError::ResourceExhaustedError { status, .. },
                )) => {
                    format!("Qdrant has failed with {:?}: {:.500}", status.code(), status.message())
                }
                Ok(Err(why)) => format!("Qdrant has failed: {why}"),
                Err(_) => format!("Qdrant did not respond within {within:?}"),
            };
            Err(StoreError::Failed(why))
        })
    }
}

impl fmt::Debug for Qdrant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Qdrant").field(&self.client.config.uri).field(&self.collection).finish()
    }
}

fn is_not_found(why: &QdrantError) -> bool {
    matches!(why, QdrantError::ResponseError { status } if status.code() == Code::NotFound)
}
