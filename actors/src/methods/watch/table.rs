//! The watches of one system. Readers of an equal call share one.

use std::any::TypeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::driver;
use super::latest::Latest;
use super::permits::Permits;
use super::source::{Host, Source};
use crate::live::error::{FeedError, stopped};
use crate::runtime::task;
use crate::system::System;

/// The running watches of one system.
#[derive(Default)]
pub(crate) struct Table(Mutex<BTreeMap<Host, BTreeMap<TypeId, Method>>>);

/// The watches of one method of one actor. Arguments have no order and no hash.
struct Method {
    entries: Vec<Entry>,
    permits: Arc<Permits>,
}

struct Entry {
    source: Arc<dyn Source>,
    watch: Weak<SharedWatch>,
}

/// A watch, as its readers hold it. Dropping it ends its task.
pub(super) struct SharedWatch {
    pub(super) latest: Arc<Latest>,
    _in_use: oneshot::Sender<()>,
}

/// The state of a watch's task. Dropping it removes the entry and ends the readers, also after a panic.
struct Running {
    system: System,
    host: Host,
    permits: Arc<Permits>,
    source: Arc<dyn Source>,
    latest: Arc<Latest>,
    error: Option<FeedError>,
}

/// Returns the watch of a call, and starts it if there is none.
pub(super) fn join(source: Arc<dyn Source>) -> Result<Arc<SharedWatch>, FeedError> {
    let (system, host) = source.locate()?;
    let runtime = Handle::try_current().map_err(|why| FeedError::Failed(why.to_string()))?;
    let mut table = system.watches().0.lock();
    let methods = table.entry(host.clone()).or_default();
    let sibling = methods.values().next().map(|it| it.permits.clone());
    let Method { entries, permits } = methods.entry(source.method()).or_insert_with(|| Method {
        entries: Vec::new(),
        permits: Arc::new(Permits::new(sibling.as_deref())),
    });
    let mut equal = entries.iter().filter(|it| source.is_same_call(&*it.source));
    if let Some(watch) = equal.find_map(|it| it.watch.upgrade()) {
        return Ok(watch);
    }
    let (in_use, unused) = oneshot::channel();
    let latest = Arc::new(Latest::default());
    let watch = Arc::new(SharedWatch { latest: latest.clone(), _in_use: in_use });
    entries.push(Entry { source: source.clone(), watch: Arc::downgrade(&watch) });
    let permits = permits.clone();
    drop(table);
    let running = Running { system, host, permits, source, latest, error: None };
    task::spawn_on(&runtime, Box::pin(running.run(unused)));
    Ok(watch)
}

impl Running {
    async fn run(mut self, unused: oneshot::Receiver<()>) {
        let Self { system, host, permits, source, latest, error } = &mut self;
        *error = tokio::select! {
            biased;
            _ = unused => None,
            () = system.stopped() => Some(stopped()),
            ended = driver::run(system, host, &**source, latest, permits) => ended.err(),
        };
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut table = self.system.watches().0.lock();
        if let Some(methods) = table.get_mut(&self.host)
            && let Some(Method { entries, .. }) = methods.get_mut(&self.source.method())
        {
            entries.retain(|it| !Arc::ptr_eq(&it.source, &self.source));
            if entries.is_empty() {
                methods.remove(&self.source.method());
            }
            if methods.is_empty() {
                table.remove(&self.host);
            }
        }
        drop(table);
        let lost =
            || FeedError::Interrupted("the watch has panicked, or its runtime has ended".into());
        self.latest.end(self.error.take().unwrap_or_else(lost));
    }
}
