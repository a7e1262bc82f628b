//! Configuration of middleware.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::value::{Count, Number, PositiveDuration, Share};
use crate::chain::Chain;
use crate::middleware::{
    BreakerOptions, Bulkhead, Cache, CacheOptions, CircuitBreaker, Fallback, Logging, Metering,
    RateLimit,
};

/// A middleware: a table with a single key, which is its kind.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct MiddlewareConfig(Kind);

#[derive(Clone, Debug, PartialEq)]
enum Kind {
    Logging,
    Metrics,
    RateLimit(RateLimitConfig),
    ConcurrencyLimit(ConcurrencyConfig),
    Bulkhead(BulkheadConfig),
    Cache(CacheConfig),
    Fallback(FallbackConfig),
    CircuitBreaker(BreakerConfig),
}

/// The fields of the table. This is not a serde enum, because in YAML an enum needs tags, and in
/// TOML errors inside it have no line number.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MiddlewareTable {
    logging: Option<EmptyTable>,
    metrics: Option<EmptyTable>,
    rate_limit: Option<RateLimitConfig>,
    concurrency_limit: Option<ConcurrencyConfig>,
    bulkhead: Option<BulkheadConfig>,
    cache: Option<CacheConfig>,
    fallback: Option<FallbackConfig>,
    circuit_breaker: Option<BreakerConfig>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an empty table")]
struct EmptyTable {}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct RateLimitConfig {
    per_second: Count,
    burst: Option<Count>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct ConcurrencyConfig {
    calls: Count,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct BulkheadConfig {
    concurrent: Option<Count>,
    waiting: Option<Number>,
    wait: Option<PositiveDuration>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct CacheConfig {
    #[serde(default)]
    methods: Vec<String>,
    entries: Option<Count>,
    within: Option<PositiveDuration>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct FallbackConfig {
    method: String,
    value: serde_json::Value,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table")]
struct BreakerConfig {
    window: Option<Count>,
    calls_min: Option<Count>,
    failed_share: Option<Share>,
    open_for: Option<PositiveDuration>,
    trials: Option<Count>,
}

impl MiddlewareConfig {
    pub(super) fn is_cache_without_methods(&self) -> bool {
        matches!(&self.0, Kind::Cache(cache) if cache.methods.is_empty())
    }
}

impl<'de> Deserialize<'de> for MiddlewareConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Table;
        impl<'de> Visitor<'de> for Table {
            type Value = MiddlewareConfig;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a table with one kind of middleware, such as `logging`")
            }

            // Report errors here, while the table is being read, so that they get its line number.
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<MiddlewareConfig, A::Error> {
                let kinds = MiddlewareTable::deserialize(MapAccessDeserializer::new(map))?;
                MiddlewareConfig::try_from(kinds).map_err(A::Error::custom)
            }
        }
        deserializer.deserialize_map(Table)
    }
}

impl TryFrom<MiddlewareTable> for MiddlewareConfig {
    type Error = String;

    fn try_from(kinds: MiddlewareTable) -> Result<Self, String> {
        let all = [
            kinds.logging.map(|EmptyTable {}| Kind::Logging),
            kinds.metrics.map(|EmptyTable {}| Kind::Metrics),
            kinds.rate_limit.map(Kind::RateLimit),
            kinds.concurrency_limit.map(Kind::ConcurrencyLimit),
            kinds.bulkhead.map(Kind::Bulkhead),
            kinds.cache.map(Kind::Cache),
            kinds.fallback.map(Kind::Fallback),
            kinds.circuit_breaker.map(Kind::CircuitBreaker),
        ];
        let mut all = all.into_iter().flatten();
        match (all.next(), all.next()) {
            (Some(kind), None) => Ok(Self(kind)),
            (None, _) => {
                Err("a middleware without a kind, expected one such as `logging`".into())
            }
            (Some(_), Some(_)) => {
                Err("two kinds of middleware in one table, expected one table for each, because their order matters".into())
            }
        }
    }
}

/// Creates the configured chain for a service.
pub(super) fn chain(steps: &[MiddlewareConfig], service: &str) -> Chain {
    steps.iter().fold(Chain::new(), |chain, MiddlewareConfig(kind)| match kind {
        Kind::Logging => chain.with(Logging::new()),
        Kind::Metrics => chain.with(Metering::new()),
        Kind::RateLimit(RateLimitConfig { per_second, burst }) => {
            let number = |count: &Count| u32::try_from(count.0).unwrap_or(u32::MAX);
            let limit = RateLimit::per_second(number(per_second));
            chain.with(match burst {
                Some(burst) => limit.burst(number(burst)),
                None => limit,
            })
        }
        Kind::ConcurrencyLimit(ConcurrencyConfig { calls }) => chain.concurrency_limit(calls.0),
        Kind::Bulkhead(BulkheadConfig { concurrent, waiting, wait }) => {
            let default = Bulkhead::default();
            chain.bulkhead(Bulkhead {
                concurrent_max: concurrent.map_or(default.concurrent_max, |count| count.0),
                waiting_max: waiting.map_or(default.waiting_max, |number| number.0 as usize),
                wait: wait.map_or(default.wait, |duration| duration.0),
            })
        }
        Kind::Cache(CacheConfig { methods, entries, within }) => {
            let default = CacheOptions::default();
            let cache = Cache::new(CacheOptions {
                entries_max: entries.map_or(default.entries_max, |count| count.0 as u64),
                within: within.map_or(default.within, |duration| duration.0),
            });
            chain.cache_unchecked(cache.methods(methods))
        }
        Kind::Fallback(FallbackConfig { method, value }) => {
            chain.with(Fallback::value(method, value.clone()))
        }
        Kind::CircuitBreaker(config) => {
            let default = BreakerOptions::default();
            let count = |count: Option<Count>, default| count.map_or(default, |count| count.0);
            chain.circuit_breaker(&CircuitBreaker::new(
                service,
                BreakerOptions {
                    window: count(config.window, default.window),
                    calls_min: count(config.calls_min, default.calls_min),
                    failed_share: config.failed_share.map_or(default.failed_share, |it| it.0),
                    open_for: config.open_for.map_or(default.open_for, |duration| duration.0),
                    trials: count(config.trials, default.trials),
                },
            ))
        }
    })
}
