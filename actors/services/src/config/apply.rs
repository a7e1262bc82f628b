//! Applying a configuration to the options set by a program.

use super::middleware::{MiddlewareConfig, chain};
use super::value::{Count, PositiveDuration};
use super::{HostConfig, ServiceConfig, ServicesConfig};
use crate::chain::Chain;
use crate::host::HostOptions;
use crate::services::ServiceOptions;

impl ServicesConfig {
    /// Returns whether this service has settings of its own.
    pub(crate) fn has(&self, service: &str) -> bool {
        self.services.contains_key(service)
    }

    /// Returns the keys of the middleware lists that have a cache without methods.
    pub(crate) fn caches_without_methods(&self) -> Vec<String> {
        let own = self.services.iter().map(|(name, own)| (format!("services.{name}"), own));
        let mut keys = Vec::new();
        for (section, config) in own.chain([("default".to_owned(), &self.default)]) {
            for (key, list) in
                [("middleware", &config.middleware), ("host.middleware", &config.host.middleware)]
            {
                if list.iter().flatten().any(MiddlewareConfig::is_cache_without_methods) {
                    keys.push(format!("{section}.{key}"));
                }
            }
        }
        keys
    }

    /// Applies the settings for calling a service.
    pub(crate) fn apply(&self, service: &str, options: &mut ServiceOptions) {
        self.default.apply(service, options);
        if let Some(own) = self.services.get(service) {
            own.apply(service, options);
        }
    }

    /// Applies the settings for hosting a service.
    pub(crate) fn apply_to_host(&self, service: &str, outer: &Chain, options: &mut HostOptions) {
        self.default.host.apply(service, outer, options);
        if let Some(own) = self.services.get(service) {
            own.host.apply(service, outer, options);
        }
    }
}

impl ServiceConfig {
    fn apply(&self, service: &str, options: &mut ServiceOptions) {
        set(&mut options.deadline, self.deadline.map(duration));
        set(&mut options.retries, self.retries.map(|number| number.0));
        set(&mut options.retry_after, self.retry_after.map(duration));
        set(&mut options.resolve_within, self.resolve_within.map(duration));
        set(&mut options.policy, self.policy);
        set(&mut options.placement, self.placement);
        set(&mut options.middleware, self.middleware.as_deref().map(|it| chain(it, service)));
        options.attempt_deadline = self.attempt_deadline.map(duration).or(options.attempt_deadline);
        options.hedge_after = self.hedge_after.map(duration).or(options.hedge_after);
    }
}

impl HostConfig {
    fn apply(&self, service: &str, outer: &Chain, options: &mut HostOptions) {
        set(&mut options.workers, self.workers.map(count));
        set(&mut options.queue, self.queue.map(count));
        set(&mut options.queue_bytes, self.queue_bytes.map(count));
        set(&mut options.queue_wait, self.queue_wait.map(duration));
        set(&mut options.deadline, self.deadline.map(duration));
        set(&mut options.remember, self.remember.map(duration));
        set(&mut options.remembered, self.remembered.map(count));
        set(&mut options.max_restarts, self.max_restarts.map(|number| number.0));
        set(&mut options.restart_period, self.restart_period.map(duration));
        set(&mut options.health_interval, self.health_interval.map(duration));
        set(&mut options.health_timeout, self.health_timeout.map(duration));
        let failures = self.health_failures.map(count);
        set(&mut options.health_failures, failures.map(|it| u32::try_from(it).unwrap_or(u32::MAX)));
        set(&mut options.drain, self.drain.map(duration));
        let configured = self.middleware.as_deref().map(|it| chain(it, service));
        set(&mut options.middleware, configured.map(|it| outer.clone().then(&it)));
    }
}

fn set<T>(option: &mut T, configured: Option<T>) {
    if let Some(configured) = configured {
        *option = configured;
    }
}

fn duration(duration: PositiveDuration) -> std::time::Duration {
    duration.0
}

fn count(count: Count) -> usize {
    count.0
}
