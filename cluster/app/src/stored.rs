//! Events between modules that are stored with their publisher's commit.
//!
//! A publisher sends mail to the kind `topic/TOPIC`, which records it as an event. For each subscribing module, a
//! projection copies those events as mail to the kind `events/MODULE/TOPIC`, whose turns run the handler.
//!
//! An actor that publishes also stores a receipt with the id of that mail. After a purge, the sweeper finds the copies by it.

mod delivery;
mod entry;
mod event;
mod inbox;
mod publish;
mod relay;
pub(crate) mod sweeper;
mod topic;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use umbel_durable::__private::Subscription;
use umbel_durable::Options;
use umbel_services::Failure;

pub use self::delivery::Delivery;
pub use self::event::StoredEvent;
use self::inbox::{Handler, Inbox};
pub use self::publish::Publish;
use self::relay::Relay;
use self::topic::Topic;
pub(crate) use self::topic::topic_kind;
use crate::app::App;
use crate::catalog::Entry;
use crate::modules::Registration;
use crate::{durable, projections};

/// The default number of events that a handler has at the same time on each node.
const CONCURRENCY: usize = 32;

/// The kinds of an application's subscriptions. A kind needs a static name, so each is leaked once.
#[derive(Default)]
struct Names(Mutex<BTreeSet<&'static str>>);

/// Subscribes a module to the events of type `E`.
pub(crate) fn register<E: StoredEvent, F: Future<Output = Result<(), Failure>> + Send + 'static>(
    module: &mut Registration,
    options: Options,
    handle: impl Fn(E, Delivery) -> F + Send + Sync + 'static,
) -> Result<(), Failure> {
    let entry = Entry::subscription::<E>(module.name());
    subscribe(module, Topic::of::<E>(), entry, options, inbox::decoding(handle))
}

fn subscribe(
    module: &mut Registration,
    topic: Topic,
    entry: Entry,
    options: Options,
    handle: inbox::Function,
) -> Result<(), Failure> {
    let app = App::of(module)?;
    app.require_database()?;
    let kind = app.state::<Names>().get(inbox_kind(module.name(), topic.name));
    let subscription = Subscription { store: app.store().clone(), source: topic.kind, kind };
    let handler = Handler::new(subscription.clone(), handle);
    durable::register_as::<Inbox>(
        module,
        kind,
        entry,
        options.or_concurrency(CONCURRENCY).resource(handler),
    )?;
    projections::add(module, topic.kind, kind, Arc::new(Relay::new(app, topic, subscription)))
}

/// Returns the kind that has the mail of a subscription. It is also the name of its cursor.
pub(crate) fn inbox_kind(module: &str, topic: &str) -> String {
    format!("events/{module}/{topic}")
}

impl Names {
    fn get(&self, name: String) -> &'static str {
        let mut names = self.0.lock();
        let name = names.get(name.as_str()).copied().unwrap_or_else(|| name.leak());
        names.insert(name);
        name
    }
}
