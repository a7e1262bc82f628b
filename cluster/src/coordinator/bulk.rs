//! The bulk lane of a link. The node that dialled the link opens it on first use.

use std::sync::Arc;
use std::time::Duration;

use crate::protocol::{Endpoint, Held, Lane, LinkId, NodeId, PeersInput};

use super::lane_connection::Side;
use super::{Coordinate, Turn};
use crate::context::NodeContext;
use crate::greeting::{self, Admitted};
use crate::lane::Bulk;
use crate::transport::Transport;

/// Time between two attempts to dial a bulk lane.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Maximum time for the peer to send its message size limit. The thread that sends it may be idle
/// for seconds.
const LIMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Everything needed to dial the bulk lane of a link.
pub(super) struct BulkDial {
    pub(super) link: LinkId,
    pub(super) peer: NodeId,
    pub(super) endpoint: Endpoint,
    pub(super) context: Arc<NodeContext>,
    pub(super) transport: Arc<dyn Transport>,
}

impl BulkDial {
    /// Dials until the lane is open. Large messages wait meanwhile, and the link stays up.
    pub(super) async fn run(self) -> Coordinate {
        let Self { link, peer, endpoint, context, transport } = self;
        loop {
            let opening = async {
                let held = Held::default();
                let dial = greeting::dial_lane(
                    &*transport,
                    &context,
                    Lane::Bulk,
                    link,
                    &endpoint,
                    &peer,
                    &held,
                );
                let mut admitted = dial.await.map_err(|why| why.to_string())?;
                // The peer already drives the lane: giving up now would close the whole link.
                let limit =
                    tokio::time::timeout(LIMIT_TIMEOUT, Bulk::read_limit(&mut admitted.stream));
                let limit = limit.await.map_err(|_| {
                    "the peer did not send its message size limit in time".to_owned()
                })?;
                Ok((admitted, limit.map_err(|why| why.to_string())?))
            };
            let opened: Result<_, String> = opening.await;
            let why = match opened {
                Ok((admitted, limit)) => return Coordinate::BulkDialled(link, admitted, limit),
                Err(why) => why,
            };
            context.refusals.note("bulk-lane", &format!("{endpoint}: {why}"));
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

impl Turn<'_> {
    /// Handles an opened bulk lane. `limit` is the peer's maximum message size, or `None` if the
    /// peer dialled.
    pub(super) fn bulk_opened(&mut self, id: LinkId, admitted: Admitted, limit: Option<u64>) {
        if let Some(why) = self.trust_error(&admitted) {
            return self.step(PeersInput::LinkDown { link: id, why });
        }
        let side = if limit.is_some() { Side::Dialler } else { Side::Acceptor };
        let (stream, connection) = self.connection(admitted, side);
        if let Some(link) = self.links.up.get_mut(&id) {
            link.open_bulk(stream, limit, &self.own);
            link.connections.insert(Lane::Bulk, connection);
        }
        self.schedule_check();
    }
}
