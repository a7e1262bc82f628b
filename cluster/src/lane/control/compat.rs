//! The control messages that only nodes of 0.1.1 read.

use umbel_protocol::{Control, InterestMessage, NodeId};

use super::window::Class;
use super::{ControlSender, SCHEMAS, WAITING, put_tagged};

impl ControlSender {
    /// Queues the three empty maps of topics with which a link begins. Without the map *waiting*, a
    /// publisher of 0.1.1 would wait for this node without a limit.
    pub(crate) fn send_empty_maps(&self, me: &NodeId) {
        let empty = InterestMessage::Snapshot {
            origin: me.clone(),
            version: 0,
            part: 0,
            last: true,
            entries: Vec::new(),
        };
        for tag in [WAITING, SCHEMAS] {
            let mut bytes = vec![0; 4];
            let encoded = put_tagged(&mut bytes, tag, &empty);
            Self::append([self], bytes, &encoded, Class::Ordered);
        }
        self.send(&Control::Interest(empty));
    }
}
