//! Projections: tables of the program that follow the events of a kind.

pub(crate) mod follower;
pub(crate) mod goal;
pub(crate) mod place;
pub(crate) mod skip;
mod target;

use std::time::Duration;

use thiserror::Error;
use tokio::time::{Instant, sleep};
use umbel_actors::Backoff;
use umbel_database::__private::has_ended_early;
use umbel_database::sqlx::{self, AnyConnection, PgConnection, PgPool};
use umbel_database::{AcquireError, OperationError};
use umbel_derive::DebugAsDisplay;

use self::place::EventPlace;
use self::target::{Native, Target};
use crate::actors::events::oldest_events;
use crate::data::limits::reason;
use crate::sql::error;
use crate::sql::statement::{Argument, Sql};
use crate::sql::store::SqlStore;
use crate::{Cursor, Durable, EventsError, Failure, KEY_BYTES_MAX, Page, StoreError};

/// The pause of a projection that has seen all events.
const POLL: Duration = Duration::from_millis(250);

/// The time that the closure should need for a page. On SQLite, all actors wait meanwhile.
const PAGE_TIME: Duration = Duration::from_millis(250);

/// The pauses after failures.
const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(50), Duration::from_secs(4));

/// The number of failures in a row after which [`SqlStore::follow`] returns.
const ATTEMPTS: u32 = 8;

const LOAD: &str =
    "SELECT '[' || followed || ',' || CAST(error IS NOT NULL AS INTEGER) || ']', cursor
    FROM umbel_cursor WHERE kind = $1 AND name = $2";

/// The row exists before the first page, so that operators also see a projection that fails on that page.
const BEGIN: &str =
    "INSERT INTO umbel_cursor (kind, name, cursor, missed, followed) VALUES ($1, $2, $3, 0, $4)
    ON CONFLICT (kind, name) DO UPDATE SET followed = 1 WHERE excluded.followed = 1";

const ADVANCE: &str = "UPDATE umbel_cursor SET cursor = $3, missed = missed + $4, error = NULL
    WHERE kind = $1 AND name = $2 AND cursor = $5";

/// Sets or removes the error, unless another node has moved the cursor.
const MARK: &str =
    "UPDATE umbel_cursor SET error = nullif($4, '') WHERE kind = $1 AND name = $2 AND cursor = $3";

/// The work of a call of [`SqlStore::project`], without that of other nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Projected {
    /// The number of events that were applied.
    pub events: u64,
    /// The number of events that had [expired](crate::Options::keep_events) before they were read.
    pub missed: u64,
}

/// The reason why a projection has stopped. Each page was applied together with its cursor, or not at all.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum ProjectError {
    /// The name is empty, is longer than 256 bytes, or contains NUL.
    #[error("the name of a projection has 1 to {KEY_BYTES_MAX} bytes, and no NUL")]
    Name,
    /// The database has failed. Call again.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The closure has failed, or the database has refused its work. The page was rolled back.
    #[error("a page of events was not applied: {0}")]
    Failed(Failure),
    /// The stored cursor is malformed, or ahead of the events.
    #[error("the stored cursor cannot be used: {0}")]
    Cursor(String),
}

/// The state of one call of a projection.
#[derive(Default)]
struct Progress {
    projected: Projected,
    /// The number of events that fit into [`PAGE_TIME`], or 0 if that is unknown.
    events_max: usize,
    /// True if a page that fails is halved until one event is left, which the error then names.
    narrows: bool,
    /// The number of the oldest events among which a failure is sought, or 0. Each page takes half of them.
    suspects: usize,
    /// True if operators should expect the projection to keep up.
    follows: bool,
    /// The stored cursor, as it was last read.
    cursor: String,
    /// The number of pages in a row that have failed.
    failures: u32,
    /// The number of calls in a row that the database has not served.
    outages: u32,
}

/// A page that waits to be applied.
struct Step {
    page: Page,
    /// The arguments of [`ADVANCE`], which moves the cursor unless another node has done so.
    advance: Vec<Argument>,
}

/// The reason why the transaction of a page has failed.
enum Undone {
    Closure(Failure),
    Database(OperationError),
}

impl From<OperationError> for Undone {
    fn from(why: OperationError) -> Self {
        Self::Database(why)
    }
}

impl SqlStore {
    /// Applies all events of `A` that the projection `name` has not seen, and returns when it has caught up.
    ///
    /// `apply` runs the program's SQL for a page of up to 4,096 events, in a
    /// [transaction](umbel_database::Database::transact) that also moves the stored cursor. So each event
    /// takes effect once, even if every node makes this call. A new name begins with the first event.
    /// If `apply` would need more than 250 ms for a page, the pages shrink, down to 64 events.
    ///
    /// ```
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Order;
    /// # #[umbel::actor(durable)]
    /// # impl Order { pub fn pay(&mut self) {} }
    /// use umbel::database::sqlx::{self, AnyConnection};
    /// use umbel::durable::{Failure, Page, SqlStore};
    ///
    /// async fn add_sales(connection: &mut AnyConnection, page: &Page) -> Result<(), Failure> {
    ///     for event in &page.events {
    ///         let add = sqlx::query("UPDATE sales SET cents = cents + $1").bind(event.decode::<i64>()?);
    ///         add.execute(&mut *connection).await?;
    ///     }
    ///     Ok(())
    /// }
    ///
    /// async fn report(store: &SqlStore) -> Result<(), Failure> {
    ///     println!("{} new sales", store.project::<Order>("sales", add_sales).await?.events);
    ///     Ok(())
    /// }
    /// ```
    ///
    /// If events have expired, [`Page::missed`] has their number, and `apply` can refuse the page. Otherwise
    /// the projection goes on, logs a warning, and adds the number to the column `umbel_cursor.missed`.
    ///
    /// # Errors
    /// Returns a [`ProjectError`] at the first failure. Earlier pages stay applied.
    pub async fn project<A: Durable>(
        &self,
        name: &str,
        apply: impl AsyncFnMut(&mut AnyConnection, &Page) -> Result<(), Failure>,
    ) -> Result<Projected, ProjectError> {
        self.project_on(self, (A::KIND, name), apply).await
    }

    /// Runs a projection as [`project`](Self::project) does, and looks for new events four times a second.
    ///
    /// It outlasts any outage of the database. It logs an error and returns only if a page has failed eight
    /// times in a row, which takes about six seconds, if the name or the cursor is unusable, or if the
    /// database was closed or returns a malformed result.
    ///
    /// From this call on, `umbel status` and the metrics report the projection if it stops or falls behind,
    /// also while no process runs it. `umbel durable retire` ends that.
    pub async fn follow<A: Durable>(
        &self,
        name: &str,
        apply: impl AsyncFnMut(&mut AnyConnection, &Page) -> Result<(), Failure>,
    ) -> ProjectError {
        self.follow_on(self, (A::KIND, name), apply).await
    }

    /// Runs a projection as [`project`](Self::project) does, with sqlx's native driver for PostgreSQL.
    ///
    /// `pool` is that of [`Database::postgres`](umbel_database::Database::postgres), or one of your own. Both
    /// forms share their cursors, so a projection can change its driver and keep its name.
    ///
    /// # Errors
    /// Also returns [`ProjectError::Failed`] on SQLite, and if the pool leads to another database or schema than
    /// that of the store.
    pub async fn project_pg<A: Durable>(
        &self,
        pool: &PgPool,
        name: &str,
        apply: impl AsyncFnMut(&mut PgConnection, &Page) -> Result<(), Failure>,
    ) -> Result<Projected, ProjectError> {
        let target = Native::new(self, pool).map_err(ProjectError::Failed)?;
        self.project_on(&target, (A::KIND, name), apply).await
    }

    /// Runs a projection as [`follow`](Self::follow) does, on a pool as for [`project_pg`](Self::project_pg).
    /// It also returns if that pool was closed.
    pub async fn follow_pg<A: Durable>(
        &self,
        pool: &PgPool,
        name: &str,
        apply: impl AsyncFnMut(&mut PgConnection, &Page) -> Result<(), Failure>,
    ) -> ProjectError {
        match Native::new(self, pool) {
            Ok(target) => self.follow_on(&target, (A::KIND, name), apply).await,
            Err(why) => ProjectError::Failed(why),
        }
    }

    async fn project_on<C>(
        &self,
        target: &impl Target<C>,
        (kind, name): (&str, &str),
        mut apply: impl AsyncFnMut(&mut C, &Page) -> Result<(), Failure>,
    ) -> Result<Projected, ProjectError> {
        let mut progress = Progress::default();
        while self.advance(target, (kind, name), &mut apply, &mut progress).await? {}
        Ok(progress.projected)
    }

    async fn follow_on<C>(
        &self,
        target: &impl Target<C>,
        (kind, name): (&str, &str),
        mut apply: impl AsyncFnMut(&mut C, &Page) -> Result<(), Failure>,
    ) -> ProjectError {
        let mut progress = Progress { follows: true, ..Progress::default() };
        loop {
            let step = self.follow_once(target, (kind, name), &mut apply, &mut progress, ATTEMPTS);
            match step.await {
                Ok(Duration::ZERO) => {}
                Ok(pause) => sleep(pause).await,
                Err(why) if target.is_closed() => return why,
                Err(why) => {
                    tracing::error!(kind, name, %why, "a projection has stopped");
                    return why;
                }
            }
        }
    }

    /// Tries the next page. Returns the pause before the next try, or the error of a projection that is stalled.
    ///
    /// A page stalls the projection when it has failed `attempts` times in a row. The error is stored with the cursor.
    async fn follow_once<C>(
        &self,
        target: &impl Target<C>,
        (kind, name): (&str, &str),
        apply: &mut impl AsyncFnMut(&mut C, &Page) -> Result<(), Failure>,
        progress: &mut Progress,
        attempts: u32,
    ) -> Result<Duration, ProjectError> {
        let outcome = self.advance(target, (kind, name), apply, progress).await;
        let Progress { failures, outages, cursor, .. } = progress;
        match outcome {
            Ok(has_more) => {
                (*failures, *outages) = (0, 0);
                Ok(if has_more { Duration::ZERO } else { POLL })
            }
            Err(why) if target.is_closed() => Err(why),
            Err(ProjectError::Store(why)) if !matches!(why, StoreError::Malformed(_)) => {
                if *outages == 0 {
                    tracing::warn!(kind, name, %why, "a projection waits for the database");
                }
                // An outage may also have caused the earlier failures.
                (*failures, *outages) = (0, outages.saturating_add(1));
                Ok(PAUSES.ceiling(*outages))
            }
            Err(ProjectError::Failed(why)) if *failures < attempts - 1 => {
                tracing::warn!(kind, name, %why, "a projection has failed, and tries again");
                *failures += 1;
                Ok(PAUSES.ceiling(*failures))
            }
            Err(why) => {
                *failures = failures.saturating_add(1);
                if !matches!(why, ProjectError::Name) {
                    // Without the mark, operators still see that the projection falls behind.
                    let _ = self.mark((kind, name), cursor, &why.to_string()).await;
                }
                Err(why)
            }
        }
    }

    /// Applies the next page. Returns `true` if more events may follow.
    async fn advance<C>(
        &self,
        target: &impl Target<C>,
        (kind, name): (&str, &str),
        apply: &mut impl AsyncFnMut(&mut C, &Page) -> Result<(), Failure>,
        progress: &mut Progress,
    ) -> Result<bool, ProjectError> {
        if target.is_closed() {
            return Err(error::of_operation(AcquireError::Closed.into()).into());
        }
        let Some(Step { page, advance }) = self.next_step((kind, name), progress).await? else {
            return Ok(false);
        };
        let Progress { projected, events_max, narrows, suspects, .. } = progress;
        let mut has_page = false;
        let applied = target.transact(async |connection| {
            // The cursor moves first, so a competing node waits here and never runs its closure.
            let moved = target
                .execute(connection, ADVANCE, advance)
                .await
                .map_err(OperationError::Failed)?;
            has_page = moved == 1;
            if has_page {
                // A page that fails or is too slow is followed by a smaller one.
                *events_max = 0;
                let began = Instant::now();
                apply(connection, &page).await.map_err(Undone::Closure)?;
                let pages = PAGE_TIME.div_duration_f64(began.elapsed());
                *events_max = (pages * page.events.len() as f64) as usize;
            }
            Ok(())
        });
        let failure = match applied.await {
            Ok(()) => None,
            Err(Undone::Closure(why)) => Some(why),
            // A savepoint of the closure has ended the transaction, which is no outage to wait for.
            Err(Undone::Database(OperationError::Unknown(why))) if has_ended_early(&why) => {
                Some(Failure::from(why))
            }
            // The program's pool leads to other tables.
            Err(Undone::Database(OperationError::Failed(why @ sqlx::Error::Configuration(_)))) => {
                return Err(ProjectError::Failed(why.into()));
            }
            // The closure was too slow, or the commit has refused its work.
            Err(Undone::Database(why))
                if has_page && !matches!(why, OperationError::Unknown(_)) =>
            {
                Some(Failure::from(why))
            }
            Err(Undone::Database(why)) => return Err(error::of_operation(why).into()),
        };
        if let Some(why) = failure {
            if !*narrows {
                return Err(ProjectError::Failed(why));
            }
            *suspects = page.events.len().max(1);
            return match EventPlace::of_only_event(&page) {
                Some((place, key)) => {
                    let why = format!("the event {place} of the actor {key:?} has failed: {why}");
                    Err(ProjectError::Failed(Failure::new(why)))
                }
                None if page.events.is_empty() => Err(ProjectError::Failed(why)),
                None => {
                    tracing::debug!(kind, name, %why, "a projection halves a page that has failed");
                    Ok(true)
                }
            };
        }
        *suspects = suspects.saturating_sub(page.events.len());
        if has_page {
            if page.missed > 0 {
                let missed = page.missed;
                tracing::warn!(kind, name, missed, "events expired before a projection read them");
            }
            projected.events += page.events.len() as u64;
            projected.missed += page.missed;
        }
        Ok(page.has_more || !has_page)
    }

    async fn next_step(
        &self,
        (kind, name): (&str, &str),
        progress: &mut Progress,
    ) -> Result<Option<Step>, ProjectError> {
        check_name(name)?;
        let has_error = self.load((kind, name), progress).await?;
        let stored = progress.cursor.as_str();
        let cursor = decode(stored)?;
        let page = match progress.suspects {
            0 => cursor.read_up_to(progress.events_max, self, kind).await,
            suspects => oldest_events(&cursor, suspects.div_ceil(2), self, kind).await,
        };
        let page = page.map_err(unread)?;
        if page.next == cursor {
            // An operator has moved the cursor past the cause.
            if has_error {
                self.mark((kind, name), stored, "").await?;
            }
            return Ok(None);
        }
        let arguments =
            vec![kind.into(), name.into(), encode(&page.next), page.missed.into(), stored.into()];
        Ok(Some(Step { page, advance: arguments }))
    }

    /// Reads the cursor into `progress`, and first writes its row if necessary. Returns `true` if the row
    /// has an error.
    async fn load(
        &self,
        (kind, name): (&str, &str),
        progress: &mut Progress,
    ) -> Result<bool, StoreError> {
        loop {
            let rows = self.call(Sql::Query(LOAD, LOAD), vec![kind.into(), name.into()]).await?;
            if let Some(row) = rows.first() {
                let (followed, errors): (i64, u8) = row.head()?;
                if followed != 0 || !progress.follows {
                    // After a skip or the work of another node, the failures were those of another page.
                    if progress.narrows && row.value() != progress.cursor {
                        progress.failures = 0;
                    }
                    row.value().clone_into(&mut progress.cursor);
                    return Ok(errors > 0);
                }
            }
            let (start, followed) = (encode(&Cursor::default()), i64::from(progress.follows));
            let arguments = vec![kind.into(), name.into(), start, followed.into()];
            self.call(Sql::Change(BEGIN, BEGIN), arguments).await?;
        }
    }

    /// Stores the reason why the projection has stopped at a cursor. An empty one removes it.
    async fn mark(
        &self,
        (kind, name): (&str, &str),
        cursor: &str,
        why: &str,
    ) -> Result<(), StoreError> {
        let arguments = vec![kind.into(), name.into(), cursor.into(), Argument::Text(reason(why))];
        self.call(Sql::Change(MARK, MARK), arguments).await.map(drop)
    }
}

fn check_name(name: &str) -> Result<(), ProjectError> {
    let is_valid = (1..=KEY_BYTES_MAX).contains(&name.len()) && !name.contains('\0');
    if is_valid { Ok(()) } else { Err(ProjectError::Name) }
}

fn unread(why: EventsError) -> ProjectError {
    match why {
        EventsError::Store(why) => ProjectError::Store(why),
        why => ProjectError::Cursor(why.to_string()),
    }
}

fn decode(cursor: &str) -> Result<Cursor, ProjectError> {
    serde_json::from_str(cursor).map_err(|why| ProjectError::Cursor(why.to_string()))
}

fn encode(cursor: &Cursor) -> Argument {
    Argument::Text(serde_json::to_string(cursor).expect("a cursor consists of numbers"))
}
