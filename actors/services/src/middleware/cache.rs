use std::collections::BTreeSet;
use std::collections::hash_map::DefaultHasher;
use std::fmt;
use std::hash::BuildHasherDefault;
use std::sync::{Arc, Once};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::call::Call;
use crate::chain::{Chain, Guarding, Link};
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

/// Caches the answers of the [methods](Self::methods) that it names, by service, method, headers and
/// request. Uses `moka`, but measures the age of answers by tokio's clock.
///
/// Errors are not cached, nor are answers to requests that JSON [cannot represent](Payload). Add a
/// cache with [`Chain::cache`].
///
/// A cache skips no check of access in a middleware. It runs inside all middleware and layers of the program's own.
/// At a caller, it does nothing for a service whose host [has any of those](crate::ServiceView::is_guarded).
#[derive(Clone)]
pub struct Cache {
    methods: BTreeSet<String>,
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
    /// Creates an empty cache. It keeps no answers until it has [`methods`](Self::methods).
    #[must_use]
    pub fn new(options: CacheOptions) -> Self {
        let answers = moka::sync::Cache::builder()
            .max_capacity(options.entries_max)
            .build_with_hasher(BuildHasherDefault::default());
        Self { methods: BTreeSet::new(), within: options.within, answers }
    }

    /// Adds the names of methods whose answers are kept. They apply to each service that uses this cache.
    ///
    /// Name only methods that read, because a call that the cache answers is not executed. A call must
    /// also be [idempotent](crate::Method::IDEMPOTENT) to be cached.
    #[must_use]
    pub fn methods(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.methods.extend(names.into_iter().map(Into::into));
        self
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

    pub(crate) fn link(&self, next: Arc<dyn Link>, innermost: Arc<dyn Link>) -> Arc<dyn Link> {
        Arc::new(CacheLink { cache: self.clone(), next, innermost, warning: Once::new() })
    }
}

impl Chain {
    /// Adds a cache inside the middleware added before, and inside later ones of the program's own. Logs a warning
    /// if the cache names no [methods](Cache::methods).
    #[must_use]
    pub fn cache(self, cache: Cache) -> Self {
        if cache.methods.is_empty() {
            tracing::warn!(
                "a cache keeps no answers: name the methods that only read, by `Cache::methods`"
            );
        }
        self.cache_unchecked(cache)
    }
}

struct CacheLink {
    cache: Cache,
    next: Arc<dyn Link>,
    innermost: Arc<dyn Link>,
    /// The warning of a named method that is not idempotent.
    warning: Once,
}

impl Link for CacheLink {
    fn call(&self, call: Call) -> BoxFuture<'_, Outcome> {
        let Some(key) = self.key(&call) else { return self.next.call(call) };
        Box::pin(async move {
            let Cache { within, answers, .. } = &self.cache;
            let labels = [("service", call.context.service.to_string())];
            if let Some(cached) = answers.get(&key).filter(|cached| Instant::now() < cached.until) {
                metrics::counter!("umbel_service_cache_hits_total", &labels).increment(1);
                return Ok(cached.answer);
            }
            metrics::counter!("umbel_service_cache_misses_total", &labels).increment(1);
            let answer = self.next.call(call).await?;
            let until = Instant::now() + *within;
            // The instances may have become known only during the call.
            if self.innermost.guarding() == Guarding::Open {
                answers.insert(key, CachedAnswer { answer: answer.clone(), until });
            }
            Ok(answer)
        })
    }
}

impl CacheLink {
    /// Returns the key of a call, or `None` if its answer is not cached.
    fn key(&self, call: &Call) -> Option<Key> {
        let context = &call.context;
        if !self.cache.methods.contains(&*context.method) {
            return None;
        }
        if !context.is_idempotent {
            self.warning.call_once(|| {
                tracing::warn!(
                    service = %context.service, method = %context.method,
                    "the cache skips a call that is not idempotent: mark the method `#[idempotent]` if it only reads"
                );
        });
            return None;
        }
        if self.innermost.guarding() == Guarding::Guarded {
            return None;
        }
        let headers = context.headers.clone().into_iter().collect();
        let request = call.request.cache_key().ok()?;
        Some((context.service.clone(), context.method.to_string(), headers, request))
    }
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache")
            .field("methods", &self.methods)
            .field("within", &self.within)
            .finish_non_exhaustive()
    }
}
