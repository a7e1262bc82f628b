//! The frames that this node publishes to topics.

use std::sync::Arc;

use umbel_actors::wire::RouteError;

use super::{DataLane, Target};
use crate::lane::bulk::{Bulk, LargeMessage};
use crate::lane::frame::{self, Header, LENGTH_BYTES, Place};

impl DataLane {
    /// Appends a publication of this node, if the receiver's credit allows.
    pub(crate) fn try_publish(
        &self,
        topic: &str,
        schema: u32,
        place: Place,
        payload: &Arc<Vec<u8>>,
    ) -> Result<(), RouteError> {
        self.look_for_room(self.outbox.has_room(), || Target::Topic(topic.into()))?;
        let mut fields = place.field();
        let whole =
            |fields: &[u8]| Header { asks: &[], fields }.bytes_max() + topic.len() + payload.len();
        self.put_trace(&mut fields, self.current_trace().as_ref(), whole);
        let whole = whole(&fields);
        if self.bulk.is_for(payload.len(), whole) {
            let Some(lane) = self.me.upgrade() else { return Err(self.unreachable()) };
            let mut head = Vec::new();
            frame::publication(&mut head, topic, schema, &fields, &[]);
            head.drain(..LENGTH_BYTES);
            let (payload, target) = (payload.clone(), Target::Topic(topic.into()));
            return Bulk::send(lane, LargeMessage { head, payload, asks: Vec::new(), target });
        }
        self.outbox
            .send(|buffer| {
                frame::publication(buffer, topic, schema, &fields, payload);
            })
            .map_err(|_| self.unreachable())?;
        self.outbox.keep_reserve(self.frame_bytes_max);
        Ok(())
    }
}
