use std::collections::hash_map::DefaultHasher;
use std::fmt;
use std::hash::BuildHasherDefault;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::call::Call;
use crate::chain::{Chain, Link};
use crate::payload::Payload;
use crate::service::Outcome;

/// Options of a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheOptions {
    /// Maximum number of answers; rarely used ones are removed first. Default: 10,000.
    pub entries_max: u64,
    /// Time for which an answer is kept. Default: 60 s.
    pub within: Duration,
}

impl Default for CacheOptions {
    fn default() -> Self {
        Self { entries_max: 10_000, within: Duration::from_secs(60) }
    }
}

/// Caches the answers of idempotent methods, by service, method, headers and request. Uses `moka`,
/// but measures the age of answers by tokio's clock.
///
/// Errors are not cached, nor are answers to requests that JSON [cannot represent](Payload). Add a
/// cache with [`Chain::cache`].
#[derive(Clone)]
pub struct Cache {
    within: Duration,
    answers: moka::sync::Cache<Key, CachedAnswer, BuildHasherDefault<DefaultHasher>>,
}

type Key = (Arc<str>, String, Vec<(String, String)>, Vec<u8>);

#[derive(Clone)]
struct CachedAnswer {
    answer: Payload,
    until: Instant,
}

impl Cache {
    /// Creates an empty cache.
    #[must_use]
    pub fn new(options: CacheOptions) -> Self {
        let answers = moka::sync::Cache::builder()
            .max_capacity(options.entries_max)
            .build_with_hasher(BuildHasherDefault::default());
        Self { within: options.within, answers }
    }

    /// Removes all answers.
    pub fn clear(&self) {
        self.answers.invalidate_all();
    }

    /// Returns the number of answers, including expired ones.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.answers.run_pending_tasks();
        self.answers.entry_count()
    }

    /// Returns whether the cache is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl Chain {
    /// Adds a cache inside the middleware added before.
    #[must_use]
    pub fn cache(self, cache: Cache) -> Self {
        self.link(move |next| Arc::new(CacheLink { cache: cache.clone(), next }))
    }
}

struct CacheLink {
    cache: Cache,
    next: Arc<dyn Link>,
}

impl Link for CacheLink {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        let Some(key) = key(&call) else { return self.next.call(call) };
        Box::pin(async move {
            let Cache { within, answers } = &self.cache;
            let labels = [("service", call.context.service.to_string())];
            if let Some(cached) = answers.get(&key).filter(|cached| Instant::now() < cached.until) {
                metrics::counter!("umbel_service_cache_hits_total", &labels).increment(1);
                return Ok(cached.answer);
            }
            metrics::counter!("umbel_service_cache_misses_total", &labels).increment(1);
            let answer = self.next.call(call).await?;
            let until = Instant::now() + *within;
            answers.insert(key, CachedAnswer { answer: answer.clone(), until });
            Ok(answer)
        })
    }
}

/// Returns the key of a call. `None` if its method is not idempotent, or if its request cannot be
/// encoded.
fn key(call: &Call) -> Option<Key> {
    let context = &call.context;
    if !context.is_idempotent {
        return None;
    }
    let headers = context.headers.clone().into_iter().collect();
    let request = call.request.cache_key().ok()?;
    Some((context.service.clone(), context.method.to_string(), headers, request))
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("within", &self.within).finish_non_exhaustive()
    }
}
