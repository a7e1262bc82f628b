//! The rooms of an application.

use umbel_actors::live::Presence;

use crate::app::App;

impl App {
    /// Returns the room with this name, which all nodes of the application share.
    #[must_use]
    pub fn presence<V>(&self, room: impl AsRef<str>) -> Presence<V> {
        #[cfg(feature = "ownership")]
        let host = self.node();
        #[cfg(not(feature = "ownership"))]
        let host = self.system();
        host.presence(room)
    }
}
