//! The search for mail by its id.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Listing, Place, Store, StoreError, Waiting};

/// The rows in the first page of a shard, which mostly has no such mail, and in the longest page.
const PAGE_MIN: usize = 4;
const PAGE_MAX: usize = 1024;

/// The argument of [`Store::waiting`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Lookup {
    /// The kind.
    pub kind: &'static str,
    /// The shards of the mail.
    pub shards: BTreeSet<u8>,
    /// The keys of the mail. If there are none, it can have any key.
    pub keys: BTreeSet<Arc<str>>,
    /// The ids of the mail.
    pub ids: BTreeSet<i64>,
}

impl Lookup {
    /// Finds the mail in the listings that every store has.
    pub(super) async fn by_pages(
        &self,
        store: &(impl Store + ?Sized),
    ) -> Result<Vec<i64>, StoreError> {
        let mut found = Vec::new();
        for &shard in &self.shards {
            let is_plain = |place: Place| place.shard == shard && place.due == 0;
            let after = Some(Place { shard, due: 0, n: i64::MIN });
            let mut listing =
                Listing { kind: self.kind.into(), only_dead: false, after, limit: PAGE_MIN };
            while listing.after.is_some_and(is_plain) && found.len() < self.ids.len() {
                let page = store.mail(&listing).await?;
                let plain = page.iter().take_while(|it| is_plain(it.place()));
                found.extend(plain.map(|it| it.mail.id).filter(|id| self.ids.contains(id)));
                listing.after = page.last().map(Waiting::place);
                listing.limit = (listing.limit * 4).min(PAGE_MAX);
            }
        }
        Ok(found)
    }
}
