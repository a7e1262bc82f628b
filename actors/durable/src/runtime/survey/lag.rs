//! The distance between the projections in a store and their events.

use umbel_actors::__private::inspect::durable::Lag;

use crate::actors::events::{Cursor, EventsError};
use crate::data::limits::reason;
use crate::store::{Followed, Store, StoreError};

/// Maximum number of projections in a survey. Each costs a call of the store.
const PROJECTIONS_MAX: usize = 100;

/// Returns each followed projection with its kind. The store decides, so a follower that has died counts too.
pub(super) async fn measure(store: &dyn Store, now: i64) -> Result<Vec<(String, Lag)>, StoreError> {
    let mut lags = Vec::new();
    for Followed { kind, name, cursor, error } in store.followed(PROJECTIONS_MAX).await? {
        let mut lag = Lag { name, error, ..Lag::default() };
        match serde_json::from_str(&cursor) {
            Ok(Cursor(seen)) => {
                let rows = store.events(&kind, &seen, 1).await?;
                let oldest = rows.events.iter().map(|it| it.at).fold(now, i64::min);
                lag.late_ms = now.abs_diff(oldest);
                for (seen, head) in seen.iter().zip(rows.heads) {
                    match head.checked_sub(*seen) {
                        Some(events) => lag.behind = lag.behind.saturating_add(events),
                        None => lag.error = Some(EventsError::Ahead.to_string()),
                    }
                }
            }
            Err(why) => lag.error = Some(reason(&format!("the cursor is malformed: {why}"))),
        }
        lags.push((kind, lag));
    }
    Ok(lags)
}
