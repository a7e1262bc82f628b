//! The way in which a frozen node without a leader learns from the shared log that its session has ended.
//!
//! The node then drops its actors, so that their own tasks do not run on beside their successors.

use std::future::pending;

use tokio::time::sleep;

use super::HEARTBEAT;
use super::records::read_table;
use crate::grants::{Grants, SessionId};
use crate::holding::shared::{Shared, State};

/// Returns when the log shows the end of a session. A node that reaches a leader learns that from its next renewal.
pub(crate) async fn expired(shared: &Shared, session: SessionId) {
    let Some(client) = &shared.log else { return pending().await };
    let is_cut_off = |state: &State| {
        state.holdings.as_ref().is_some_and(|it| it.is_frozen)
            && shared.links.leader.borrow().is_none()
    };
    let mut checked = None;
    loop {
        let known = shared.until(|state| is_cut_off(state).then(|| state.table.index())).await;
        let is_news = |index| index > known && Some(index) != checked;
        if let Some(stored) = read_table(shared, client, is_news).await {
            if proves_end(&stored, &shared.state.lock().table, session) {
                return;
            }
            checked = Some(stored.index());
        }
        sleep(HEARTBEAT).await;
    }
}

/// Returns whether a stored table continues this node's copy, and lacks a session. The table of a log that has gone back,
/// or that is another group's, may never have had it.
fn proves_end(stored: &Grants, own: &Grants, session: SessionId) -> bool {
    stored.group() == own.group()
        && stored.index() >= own.index().max(session.0)
        && !stored.sessions().contains_key(&session)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use umbel_cluster::protocol::{Incarnation, NodeId, Profile};

    use super::*;
    use crate::grants::{Command, Enrolment};

    fn after(table: &Grants, command: Command) -> Grants {
        let mut next = table.clone();
        next.apply(table.index() + 1, command).unwrap();
        next
    }

    #[test]
    fn only_a_later_table_of_the_same_group_proves_the_end_of_a_session() {
        let node = NodeId { name: "a".parse().unwrap(), incarnation: Incarnation(1) };
        let enrolment =
            Enrolment { node, profile: Profile::default(), lease: Duration::MAX, inbox: 0 };
        let lead = |table: &Grants, group| after(table, Command::Lead { group });
        let earlier = lead(&Grants::default(), 1);
        let own = after(&earlier, Command::Enrol(enrolment));
        let session = SessionId(own.index());
        let foreign = (0..5).fold(Grants::default(), |table, _| lead(&table, 2));
        assert!(proves_end(&after(&own, Command::Close { session }), &own, session));
        for stored in [lead(&own, 1), earlier, foreign, Grants::default()] {
            assert!(!proves_end(&stored, &own, session), "{stored:?}");
        }
    }
}
