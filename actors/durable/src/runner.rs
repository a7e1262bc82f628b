//! One turn, from the stored state and message to the effects. This is all that depends on the actor's type.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;

use crate::DurableError::{self, Failed, Undecodable, Unreadable};
use crate::durable::Durable;
use crate::engine::{Change, Ending, Start};
use crate::json::{self, Unknown};
use crate::limits::reason;
use crate::store::State;
use crate::turn::{Setting, Turn};

/// A function that runs a turn.
pub(crate) type Runner = fn(Arc<Setting>, Start) -> BoxFuture<'static, Ending>;

/// Runs a turn of `A` within its deadline, and catches a panic.
pub(crate) fn run<A: Durable>(setting: Arc<Setting>, start: Start) -> BoxFuture<'static, Ending> {
    Box::pin(async move {
        let within = setting.options.turn_within;
        // A handler that misses its deadline is dropped in this block, which may panic, too.
        let turn = async { timeout(within, attempt::<A>(setting, start)).await };
        Ending::Failed(match AssertUnwindSafe(turn).catch_unwind().await {
            Ok(Ok(Ok(ending))) => return ending,
            Ok(Ok(Err(why))) => why,
            Err(panic) => {
                let text = panic.downcast_ref::<String>().map(String::as_str);
                let text = text.or(panic.downcast_ref().copied()).unwrap_or("without a text");
                failed(&format!("the handler has panicked: {text}"))
            }
            Ok(Err(_)) => failed(&format!("the handler has not finished within {within:?}")),
        })
    })
}

async fn attempt<A: Durable>(setting: Arc<Setting>, start: Start) -> Result<Ending, DurableError> {
    let message = json::decode_message(&start.message).map_err(|why| Undecodable(reason(&why)))?;
    let before = start.state.clone();
    let (mut actor, unknown) = match &before {
        Some(state) => json::decode_state::<A>(state).map_err(|why| Unreadable(reason(&why)))?,
        None => Default::default(),
    };
    let (only_reads, mut turn) = (A::only_reads(&message), Turn::new(setting, start));
    let answer = actor.handle(message, &mut turn).await.map_err(|why| failed(&why.to_string()))?;
    let answer = json::encode("answer", &answer).map_err(|why| failed(&why))?;
    if let Some(why) = turn.refusal {
        return Ok(Ending::Refused { answer, why: reason(&why) });
    }
    if let Some(why) = turn.mistake {
        return Err(failed(&why));
    }
    let change = match (turn.is_deleted, only_reads) {
        (true, _) => Change::Deleted,
        (false, true) => Change::None,
        (false, false) => change(&actor, &unknown, before).map_err(|why| failed(&why))?,
    };
    Ok(Ending::Done { answer, change, effects: turn.effects })
}

/// Returns the change from `before` to `actor`. A new state must decode, or its row would be unreadable.
fn change<A: Durable>(
    actor: &A,
    unknown: &Unknown,
    before: Option<State>,
) -> Result<Change, String> {
    let state = json::encode_state(actor, unknown)?;
    let before = before.or_else(|| json::encode_state(&A::default(), unknown).ok());
    if before.as_ref() == Some(&state) {
        return Ok(Change::None);
    }
    json::decode_state::<A>(&state)
        .map_err(|why| format!("the new state would be unreadable: {why}"))?;
    Ok(Change::Set(state))
}

fn failed(why: &str) -> DurableError {
    Failed(reason(why))
}
