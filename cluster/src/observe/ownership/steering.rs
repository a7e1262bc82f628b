//! The changes of the voters and of balancing. The leader allows and makes them.

use futures_util::future::BoxFuture;

use crate::observe::observed::Peering;
use crate::observe::observer::Observer;
use crate::observe::options::Permission;
use crate::observe::schema::Request;
use crate::observe::text::{clean, list};

/// A change of the voters or of balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Steering {
    /// Takes the vote away from a node, and keeps the node out.
    RemoveVoter(String),
    /// Lets a removed node vote again.
    AdmitVoter(String),
    /// Gives the vote of the first node to the second.
    ReplaceVoter(String, String),
    /// Hands the lead to this voter.
    Lead(String),
    /// Begins no more moves for balance.
    PauseBalancing,
    /// Ends that pause.
    ResumeBalancing,
}

impl Steering {
    /// Returns `None` if the request is for another kind of change.
    pub(crate) fn of(request: &Request) -> Option<Self> {
        let name = request.name.clone();
        Some(match request.change.as_str() {
            "remove_voter" => Self::RemoveVoter(name),
            "admit_voter" => Self::AdmitVoter(name),
            "replace_voter" => Self::ReplaceVoter(name, request.successor.clone()),
            "lead" => Self::Lead(name),
            "pause_balancing" => Self::PauseBalancing,
            "resume_balancing" => Self::ResumeBalancing,
            _ => return None,
        })
    }

    pub(crate) fn permission(&self) -> Permission {
        match self {
            Self::PauseBalancing | Self::ResumeBalancing => Permission::Balancing,
            _ => Permission::Voters,
        }
    }

    /// Returns the words that follow "was asked to".
    pub(crate) fn verb(&self) -> String {
        match self {
            Self::RemoveVoter(_) => "give up its vote".to_owned(),
            Self::AdmitVoter(_) => "stand for a vote again".to_owned(),
            Self::ReplaceVoter(_, new) => format!("give its vote to {}", clean(new)),
            Self::Lead(_) => "lead".to_owned(),
            Self::PauseBalancing => "pause".to_owned(),
            Self::ResumeBalancing => "resume".to_owned(),
        }
    }

    /// Describes the state after the change.
    fn result(&self) -> String {
        clean(&match self {
            Self::RemoveVoter(node) => format!("{node} no longer votes."),
            Self::AdmitVoter(node) => format!("{node} can become a voter again."),
            Self::ReplaceVoter(old, new) => format!("{new} votes in place of {old}."),
            Self::Lead(node) => format!("{node} leads the voters."),
            Self::PauseBalancing => {
                "Balancing is paused until `umbel balancing resume`.".to_owned()
            }
            Self::ResumeBalancing => "Balancing is resumed.".to_owned(),
        })
    }
}

impl Observer {
    /// Returns the node that makes a change, which is the leader, or the reason why no change can be made.
    pub(crate) async fn find_leader(&self, peering: &Peering) -> Result<String, String> {
        let (found, missing) = self.gather(&Request::get("voters"), peering).await;
        let leaders: Vec<_> =
            found.voters.iter().filter(|it| it.role == "leader").map(|it| &*it.node).collect();
        // A shared log has a leader and no voters.
        if let Some(leader) = found.leader.as_ref().filter(|_| found.voters.is_empty()) {
            return Ok(leader.clone());
        }
        let why = match leaders[..] {
            [leader] => match missing.iter().find(|it| it.node == leader) {
                None => return Ok(leader.to_owned()),
                Some(absent) => format!("the leader {leader} does not answer ({})", absent.why),
            },
            [] => "no node that answers knows a leader of the voters".to_owned(),
            _ => format!("{} each take themselves for the leader", list(&leaders)),
        };
        Err(format!("nothing was changed: {why}; see `umbel voters`"))
    }

    /// Returns the work of a change on this node, which yields a sentence on the result.
    pub(crate) fn steer(&self, change: Steering) -> BoxFuture<'static, Result<String, String>> {
        let (ownership, me) = (self.ownership(), self.me.clone());
        Box::pin(async move {
            let ownership = ownership.ok_or_else(|| format!("{me} has no ownership"))?;
            let result = change.result();
            ownership.steer(change).await.map(|()| result)
        })
    }
}
