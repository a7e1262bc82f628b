//! The keys of a kind, and the stored data of one actor.

use umbel_actors::__private::inspect::durable::{DurableView, Inspected};

use super::{KEY_CHANGES, LETTER_TEXT_BYTES_MAX, shown};
use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::schema::{Data, DurableActor, KeyPage, Request};
use crate::observe::text::clean_within;

/// Maximum size of a state that is shown. It leaves room in an answer for 60 messages.
const STATE_BYTES_MAX: usize = 8000;

/// Maximum size of a key, of a message and of an error.
const TEXT_BYTES_MAX: usize = 512;

pub(super) fn is_about_keys(request: &Request) -> bool {
    ["keys", "inspect"].contains(&&*request.get) || KEY_CHANGES.contains(&&*request.change)
}

pub(super) fn shown_key(key: &str) -> String {
    clean_within(key, TEXT_BYTES_MAX)
}

impl Observer {
    /// Answers `keys` or `inspect`. This node decides whether states and messages leave it.
    pub(crate) async fn keys_here(&self, request: &Request) -> Data {
        let allowed = self.options.allowed.clone();
        let found = self.find_view(&request.name);
        let (key, is_list) = (request.key.clone(), request.get == "keys");
        let read = self.on_application(Box::pin(async move {
            let (view, kind) = found.await?;
            let mut data = Data::default();
            if is_list {
                data.keys = Some(page(&*view, &kind, &key).await?);
            } else {
                data.inspected = Some(actor(&view.inspect(&kind, &key).await?, &allowed));
            }
            Ok(data)
        }));
        read.await.unwrap_or_else(|why| Data::refusal(clean_within(&why, LETTER_TEXT_BYTES_MAX)))
    }
}

async fn page(view: &dyn DurableView, kind: &str, after: &str) -> Result<KeyPage, String> {
    let mut keys = view.keys(kind, after).await?;
    let mut next_after = None;
    if let Some(last) = keys.last()
        && !view.keys(kind, last).await?.is_empty()
    {
        // A key that is shown with escapes has another position among the keys.
        let end = keys.iter().rposition(|it| shown_key(it) == **it);
        keys.truncate(end.ok_or("a whole page has control characters; use `Actors::keys`")? + 1);
        next_after = keys.last().map(|it| shown_key(it));
    }
    Ok(KeyPage { keys: keys.iter().map(|it| shown_key(it)).collect(), next_after })
}

fn actor(stored: &Inspected, allowed: &[Permission]) -> DurableActor {
    let has_messages = allowed.contains(&Permission::Messages);
    let state = stored.state.as_deref();
    let mail = stored.mail.iter().map(|it| shown(it, has_messages, TEXT_BYTES_MAX)).collect();
    DurableActor {
        state: state
            .filter(|_| allowed.contains(&Permission::States))
            .map(|it| clean_within(it, STATE_BYTES_MAX)),
        state_bytes: state.map_or(0, str::len) as u64,
        mail,
        has_more: stored.has_more,
        is_paused: stored.is_paused,
        is_kind_paused: stored.is_kind_paused,
    }
}
