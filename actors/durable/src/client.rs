//! The caller's end of a request, which repeats it as far as that is safe.

mod direct;
mod joining;
mod losses;
mod position;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::stream::BoxStream;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};
use umbel_actors::__private::{FAR_OFF, after};
use umbel_actors::Backoff;
use umbel_actors::live::{Position, Start};

use self::losses::Losses;
use crate::DurableError::{self, Invalid, Unavailable, Unknown};
use crate::data::json;
use crate::data::limits;
use crate::feeds::Untyped;
use crate::node::home::Holder;
use crate::node::shared::Shared;
use crate::requests::inbox::Inbox;
use crate::requests::request::{Caller, Outcome, Request, Scope, margin};
use crate::store::probe::{Safeguard, Step};
use crate::store::shard_of;

const PAUSES: Backoff = Backoff::exponential(Duration::from_millis(5), Duration::from_millis(250));

/// The tries without a holder after which an ask looks for a tell with its id in the store.
const TRIES_BEFORE_JOIN: u32 = 6;

/// The way to the actors of one kind.
#[derive(Clone)]
pub(crate) struct Client {
    pub(crate) shared: Arc<Shared>,
    pub(crate) kind: &'static str,
    inbox: Arc<Inbox>,
}

/// A request before its parts are checked.
pub(crate) struct Draft<'a> {
    pub(crate) key: &'a str,
    pub(crate) id: Option<&'a str>,
    pub(crate) message: Result<Arc<str>, String>,
    pub(crate) is_tell: bool,
    /// True for an ask whose method has no effect, so that it may run again.
    pub(crate) is_pure_read: bool,
    /// The cell for the position of the answer, if the caller wants one. Its holder may report none.
    pub(crate) position: Option<&'a OnceLock<Position>>,
}

/// The failures after which a request is sent again. Any request is repeated after an [`Outcome::Later`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repetition {
    Never,
    /// The request only reads, and is repeated if its answer is lost.
    Read,
    /// The request takes effect once under its id, and is repeated after any failure that may pass.
    UnderId,
}

impl Client {
    pub(crate) fn new(shared: Arc<Shared>, kind: &'static str) -> Self {
        Self { inbox: shared.inbox(kind), shared, kind }
    }

    /// Returns the answer to a request, as JSON.
    pub(crate) async fn call(
        &self,
        draft: Draft<'_>,
        within: Duration,
    ) -> Result<Arc<str>, DurableError> {
        let (repetition, position) = (draft.repetition(), draft.position);
        let mut request = self.request(draft).map_err(Invalid)?;
        request.trace = self.shared.system.traces().and_then(|it| it.current()).map(Arc::new);
        let last_tells = &self.inbox.last_tells;
        let flow = last_tells.flow(&request);
        let (mut within, until) = (within.min(FAR_OFF), after(within));
        if let Some(starts) = self.shared.feeds.starts(self.kind, &request.key, within) {
            starts.await;
            within = until - Instant::now();
        }
        let follows = !request.is_tell && !self.omits(Safeguard::FollowsTells);
        let last = flow
            .filter(|_| follows)
            .map_or([None; 2], |it| it.last.map(|it| Some(it?.position.id)));
        request.after = last[0].or(last[1]);
        if let Some(tell) = request.after.and_then(|_| request.as_tell())
            && flow.is_some_and(|it| it.ends_with(&tell))
        {
            match Box::pin(self.join(&tell, until)).await {
                Some(answer) => return answer,
                None => within = until - Instant::now(),
            }
        }
        self.observe(Step::Called(&request));
        // A request can name only one tell to its holder.
        if let [Some(_), Some(direct)] = last {
            Box::pin(self.follow(&request, direct, until)).await?;
            within = until - Instant::now();
        }
        let result = self.retry(&request, repetition, position, within).await;
        self.observe(Step::Returned(&request, &result));
        if let (Some(flow), Ok(answer)) = (flow, &result) {
            last_tells.answered(flow, &request, answer);
        }
        if result == Err(DurableError::IdReused)
            && let Some(tell) = request.as_tell()
        {
            return Box::pin(self.join(&tell, until)).await.unwrap_or(result);
        }
        result
    }

    pub(crate) fn events(&self, key: &str, from: Start) -> Untyped {
        self.shared.feeds.events(self.kind, &self.inbox, key, from).unwrap_or_else(Untyped::failed)
    }

    pub(crate) fn changes(&self, key: &str) -> BoxStream<'static, ()> {
        self.shared.feeds.changes(self.kind, &self.inbox, key)
    }

    /// Has the holder delete rows of an actor, and returns the number of the messages among them.
    pub(crate) async fn erase(
        &self,
        key: &str,
        scope: Scope,
        within: Duration,
    ) -> Result<u64, DurableError> {
        let message = Ok(Arc::default());
        let draft =
            Draft { key, id: None, message, is_tell: false, is_pure_read: false, position: None };
        let request = Request { erases: Some(scope), ..self.request(draft).map_err(Invalid)? };
        let count = self.retry(&request, Repetition::Never, None, within.min(FAR_OFF)).await?;
        count.parse().map_err(|_| Unknown(format!("{count} is no number")))
    }

    fn request(&self, draft: Draft<'_>) -> Result<Request, String> {
        let Draft { key, id, message, is_tell, position, .. } = draft;
        let (key, message) = (limits::name("key", key)?, message?);
        let id = id.map(limits::id).transpose()?;
        let once = id.map(|id| (id, (json::digest(&message) ^ u64::from(is_tell)).cast_signed()));
        let token = self.shared.random();
        Ok(Request {
            key,
            message,
            is_tell,
            once,
            token,
            after: None,
            trace: None,
            erases: None,
            wants_position: position.is_some(),
        })
    }

    async fn retry(
        &self,
        request: &Request,
        repetition: Repetition,
        position: Option<&OnceLock<Position>>,
        within: Duration,
    ) -> Result<Arc<str>, DurableError> {
        let (began, mut is_in_doubt, mut tries) = (Instant::now(), false, 0);
        let mut left = within;
        let mut losses = Losses::default();
        loop {
            let mut outcome = match self.send(request.clone(), repetition, left).await {
                Ok(outcome) => outcome,
                Err(holder) => losses.add(self, request, holder),
            };
            if matches!(outcome, Outcome::Later(_)) && began.elapsed() + 2 * margin(within) < within
            {
                let left = within.saturating_sub(began.elapsed());
                if request.is_tell {
                    outcome = Box::pin(self.insert(request, left)).await.unwrap_or(outcome);
                } else if tries == TRIES_BEFORE_JOIN
                    && Box::pin(self.was_told(request, margin(within))).await
                {
                    return Err(DurableError::IdReused);
                }
            }
            if tries >= TRIES_BEFORE_JOIN
                && !is_in_doubt
                && !request.is_tell
                && matches!(outcome, Outcome::Later(_) | Outcome::Full(_))
                && self.shared.cluster.is_none()
                && self.inbox.is_unloaded()
            {
                return Err(Unavailable(format!("the module of `{}` is not loaded", self.kind)));
            }
            let (why, repeats) = match outcome {
                Outcome::Answered(answer) => return Ok(answer),
                Outcome::Positioned(answer, reported) => {
                    if let Some(position) = position {
                        position.get_or_init(|| reported);
                    }
                    return Ok(answer);
                }
                Outcome::Later(why) | Outcome::Full(why) => (Unavailable(why), true),
                Outcome::Inconclusive(why) => (Unknown(why), false),
                Outcome::Failed(why) => {
                    let repeats = repetition.follows(&why);
                    (why, repeats)
                }
            };
            is_in_doubt |= repetition != Repetition::Read && !why.was_not_handled();
            tries += 1;
            let pause = PAUSES.ceiling(tries);
            let has_time = began.elapsed() + pause + 2 * margin(within) < within;
            if !repeats || !has_time || self.shared.system.is_stopping() {
                return Err(if is_in_doubt && !self.omits(Safeguard::DoubtStays) {
                    doubted(why)
                } else {
                    why
                });
            }
            sleep(pause).await;
            left = within.saturating_sub(began.elapsed());
        }
    }

    /// Makes one try. The error names a holder that was lost with a request that may be repeated.
    async fn send(
        &self,
        request: Request,
        repetition: Repetition,
        within: Duration,
    ) -> Result<Outcome, Holder> {
        if let Some(cluster) = &self.shared.cluster
            && !self.inbox.holds(shard_of(&request.key))
        {
            return match repetition {
                Repetition::Never => Ok(cluster.send(self.kind, request, within).await),
                _ => cluster.send_repeatable(self.kind, request, within).await,
            };
        }
        let (caller, outcome) = oneshot::channel();
        self.inbox.submit(request, within, Caller::Local(caller));
        let why = match timeout(within, outcome).await {
            Ok(Ok(outcome)) => return Ok(outcome),
            Ok(Err(_)) => "the worker of the actor has stopped",
            Err(_) => "the turn or its commit has not ended before the deadline",
        };
        Ok(Outcome::Failed(Unknown(why.into())))
    }

    fn observe(&self, step: Step<'_>) {
        if let Some(probe) = &self.shared.probe {
            probe.observe(self.kind, step);
        }
    }

    fn omits(&self, safeguard: Safeguard) -> bool {
        cfg!(feature = "mutants")
            && self.shared.probe.as_ref().is_some_and(|probe| probe.omits(safeguard))
    }
}

impl Draft<'_> {
    fn repetition(&self) -> Repetition {
        match self.id {
            Some(_) => Repetition::UnderId,
            None if self.is_pure_read => Repetition::Read,
            None => Repetition::Never,
        }
    }
}

impl Repetition {
    fn follows(self, failure: &DurableError) -> bool {
        matches!(
            (self, failure),
            (Self::UnderId, Unavailable(_) | Unknown(_)) | (Self::Read, Unknown(_))
        )
    }
}

/// Returns the error of a request of which an earlier try may still take effect.
fn doubted(why: DurableError) -> DurableError {
    match why {
        // No request with this id and this message can take effect.
        DurableError::IdReused => why,
        Unknown(why) | Unavailable(why) => Unknown(why),
        why => Unknown(format!("an earlier try has no answer, and then {why}")),
    }
}
