//! The part that a member and a watcher have in common.

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use serde::de::DeserializeOwned;
use tokio::task::coop;

use super::change::{Change, MemberId};
use super::hub::Hub;
use super::room::{Decoded, List, Read};
use super::table::User;
use super::value::{self, Value};
use crate::codec::DecodeError;
use crate::live::error::FeedError;
use crate::live::progress::Progress;

/// A user of a room with its place in the room's log. Dropping it removes the user.
pub(super) struct Reader {
    hub: Arc<Hub>,
    user: Result<User, FeedError>,
    /// The version of the room after the last item.
    cursor: Option<u64>,
}

impl Reader {
    pub(super) fn watch(hub: &Arc<Hub>, room: &Arc<str>) -> Self {
        Self { hub: hub.clone(), user: hub.update(|table| table.enter(room, None)), cursor: None }
    }

    pub(super) fn join(hub: &Arc<Hub>, room: &Arc<str>, value: Result<Value, FeedError>) -> Self {
        let user = value.and_then(|value| hub.update(|table| table.enter(room, Some(value))));
        if let Err(why) = &user
            && hub.count_error("refused")
        {
            let room: String = room.chars().take(64).collect();
            tracing::warn!(target: "umbel", ?room, %why, "a member could not join a room");
        }
        Self { hub: hub.clone(), user, cursor: None }
    }

    pub(super) fn id(&self) -> MemberId {
        self.user.as_ref().map_or(MemberId { origin: 0, number: 0 }, |user| user.id)
    }

    pub(super) fn check(&self) -> Result<User, FeedError> {
        let user = self.user.clone()?;
        self.hub.update(|table| table.check_running()).map(|()| user)
    }

    pub(super) fn set(&self, value: Value) -> Result<(), FeedError> {
        let user = self.check()?;
        self.hub.update(|table| table.set(user, Some(value)));
        self.hub.due.notify_one();
        Ok(())
    }

    pub(super) fn poll_members(&self, cx: &mut Context<'_>) -> Poll<Result<List, FeedError>> {
        let user = self.user.clone()?;
        let budget = ready!(coop::poll_proceed(cx));
        let list = ready!(self.hub.update(|table| table.poll_list(user, cx.waker())));
        budget.made_progress();
        Poll::Ready(list)
    }

    pub(super) fn poll_change<V: DeserializeOwned + Send + Sync + 'static>(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Change<V>, FeedError>> {
        let read = ready!(self.poll_read(cx, |list| list.is::<BTreeMap<MemberId, V>>()))?;
        Progress::report_state();
        Poll::Ready(Ok(match read {
            Read::Change(id, value) => match value.and_then(|it| self.decode(&it)) {
                Some(value) => Change::Joined { id, value },
                None => Change::Left { id },
            },
            Read::Decoded(list) => {
                Change::Members(list.downcast().expect("the room has checked the type"))
            }
            Read::List(list) => {
                let list = Arc::new(self.decode_all::<V>(list));
                self.share(list.clone());
                Change::Members(list)
            }
        }))
    }

    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        fits: fn(&Decoded) -> bool,
    ) -> Poll<Result<Read, FeedError>> {
        let user = self.user.clone()?;
        let budget = ready!(coop::poll_proceed(cx));
        let cursor = &mut self.cursor;
        let read = ready!(
            self.hub.update(|table| table.poll(user, cx.waker(), |room| room.read(cursor, fits)))
        );
        budget.made_progress();
        Poll::Ready(read)
    }

    fn share(&self, list: Decoded) {
        self.hub.update(|table| {
            if let Ok(user) = self.user
                && let Some(room) = table.room(user)
            {
                room.share(self.cursor, &list);
            }
        });
    }

    pub(super) fn decode_all<V: DeserializeOwned>(&self, list: List) -> BTreeMap<MemberId, V> {
        list.into_iter().filter_map(|(id, value)| Some((id, self.decode(&value)?))).collect()
    }

    fn decode<V: DeserializeOwned>(&self, value: &[u8]) -> Option<V> {
        value::decode(value).inspect_err(|why| self.warn_of_value(type_name::<V>(), why)).ok()
    }

    fn warn_of_value(&self, expected: &str, why: &DecodeError) {
        if self.hub.count_error("undecodable") {
            tracing::warn!(target: "umbel", expected, %why, "a reader leaves out a member of a room, because it cannot decode its value");
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        if let Ok(user) = self.user {
            self.hub.update(|table| table.leave(user, self.cursor));
        }
    }
}
