//! The changes of dead letters. Any node that has the database and allows them makes them.

use futures_util::future::BoxFuture;

use crate::observer::Observer;
use crate::schema::Request;
use crate::text::{count, quoted};

const RETRY: (&str, &str) = ("retry", "retried");
const DISCARD: (&str, &str) = ("discard", "discarded");

/// The retry or the deletion of dead letters of a kind.
pub(crate) struct Remedy {
    /// The name of the change, and its past participle.
    verb: (&'static str, &'static str),
    /// The id of the only dead letter.
    id: Option<i64>,
}

impl Remedy {
    /// Returns `None` if the request is for another kind of change, or does not say which letters it means.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let verb = [RETRY, DISCARD].into_iter().find(|(verb, _)| *verb == request.change)?;
        let id = match request.letter.as_str() {
            "all" => None,
            id => Some(id.parse().ok()?),
        };
        Some(Self { verb, id })
    }

    /// Returns the words that follow "was asked to".
    pub(crate) fn verb(&self) -> String {
        match self.id {
            Some(id) => format!("{} its dead letter {id}", self.verb.0),
            None => format!("{} all its dead letters", self.verb.0),
        }
    }

    /// Describes the outcome, after the database has changed `changed` dead letters.
    fn result(&self, kind: &str, changed: u64) -> Result<String, String> {
        let done = self.verb.1;
        match (self.id, changed) {
            (Some(id), 0) => Err(format!(
                "nothing was changed: {kind} has no dead letter {id}; see `umbel durable dead {}`",
                quoted(kind)
            )),
            (Some(id), _) => Ok(format!("The dead letter {id} of {kind} was {done}.")),
            (None, 0) => Ok(format!("{kind} has no dead letters.")),
            (None, _) => {
                let was = if changed == 1 { "was" } else { "were" };
                Ok(format!("{} of {kind} {was} {done}.", count(changed, "dead letter")))
            }
        }
    }
}

impl Observer {
    /// Returns the work of a change on this node, which yields a sentence on the result.
    pub(crate) fn remedy(
        &self,
        kind: &str,
        remedy: Remedy,
    ) -> BoxFuture<'static, Result<String, String>> {
        let (found, shown) = (self.durable_view(kind), kind.to_owned());
        Box::pin(async move {
            let (view, kind) = found?;
            let change = match remedy.verb {
                DISCARD => view.discard(&kind, remedy.id),
                _ => view.retry(&kind, remedy.id),
            };
            remedy.result(&shown, change.await?)
        })
    }
}
