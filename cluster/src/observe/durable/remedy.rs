//! The changes of dead letters and of single actors. Any node that has the database and allows them makes them.

use futures_util::future::BoxFuture;
use umbel_actors::__private::inspect::durable::Control;

use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::schema::Request;
use crate::observe::text::{clean, count, quoted};

const RETRY: (&str, &str) = ("retry", "retried");
const DISCARD: (&str, &str) = ("discard", "discarded");

/// The changes that take the key of an actor.
pub(crate) const KEY_CHANGES: [&str; 4] = ["pause_mail", "resume_mail", "cancel_mail", "purge"];

/// A change in the database of a kind.
pub(crate) enum Remedy {
    Letters(Letters),
    /// The key is empty for the pause of the whole kind.
    Actor(String, Control),
}

/// The retry or the deletion of dead letters of a kind.
pub(crate) struct Letters {
    /// The name of the change, and its past participle.
    verb: (&'static str, &'static str),
    /// The id of the only dead letter.
    id: Option<i64>,
}

impl Remedy {
    /// Returns the permission that the change of this name needs.
    pub(crate) fn permission(change: &str) -> Permission {
        if KEY_CHANGES.contains(&change) { Permission::Durable } else { Permission::DeadLetters }
    }

    /// Returns `None` if the request is for another kind of change, or does not say which rows it means.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let control = match (&*request.change, request.key.is_empty(), &*request.letter) {
            ("pause_mail", false, "") | ("pause_mail", true, "all") => Control::Pause,
            ("resume_mail", false, "") | ("resume_mail", true, "all") => Control::Resume,
            ("cancel_mail", false, "all") => Control::Cancel(None),
            ("cancel_mail", false, id) => Control::Cancel(Some(id.parse().ok()?)),
            ("purge", false, "") => Control::Purge,
            (_, false, _) => return None,
            _ => return Letters::of(request).map(Self::Letters),
        };
        Some(Self::Actor(request.key.clone(), control))
    }

    /// Returns the words that follow "was asked to".
    pub(crate) fn verb(&self) -> String {
        match self {
            Self::Letters(letters) => letters.verb(),
            Self::Actor(key, Control::Pause) => format!("pause {}", actors(key)),
            Self::Actor(key, Control::Resume) => format!("resume {}", actors(key)),
            Self::Actor(key, Control::Cancel(_)) => format!("cancel mail to {}", actors(key)),
            Self::Actor(key, Control::Purge) => format!("purge {}", actors(key)),
        }
    }
}

impl Letters {
    fn of(request: &Request) -> Option<Self> {
        let verb = [RETRY, DISCARD].into_iter().find(|(verb, _)| *verb == request.change)?;
        let id = match request.letter.as_str() {
            "all" => None,
            id => Some(id.parse().ok()?),
        };
        Some(Self { verb, id })
    }

    fn verb(&self) -> String {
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
        let (found, shown) = (self.find_view(kind), kind.to_owned());
        Box::pin(async move {
            let (view, kind) = found.await?;
            let remedy = match remedy {
                Remedy::Letters(letters) => letters,
                Remedy::Actor(key, control) => {
                    let target = format!("{} of {shown}", actors(&key));
                    return result(&target, control, view.control(kind, key, control).await?);
                }
            };
            let change = match remedy.verb {
                DISCARD => view.discard(&kind, remedy.id),
                _ => view.retry(&kind, remedy.id),
            };
            remedy.result(&shown, change.await?)
        })
    }
}

fn actors(key: &str) -> String {
    if key.is_empty() { "all actors".to_owned() } else { format!("the actor {}", clean(key)) }
}

/// Describes the outcome of a change that has deleted this number of messages and states.
fn result(target: &str, control: Control, deleted: u64) -> Result<String, String> {
    Ok(match control {
        Control::Pause => format!("Paused the mail to {target}."),
        Control::Resume => format!("Ended the pause of {target}. Other pauses stay."),
        Control::Cancel(Some(id)) if deleted == 0 => {
            return Err(format!("{target} has no message {id}"));
        }
        Control::Cancel(_) => format!("Cancelled {} to {target}.", count(deleted, "message")),
        Control::Purge if deleted == 0 => {
            format!("Purged {target}, which had no state and no mail. Check that the key is right.")
        }
        Control::Purge => format!("Purged {target}."),
    })
}
