use std::{sync::Arc, time::Duration};

use ractor::ActorCell;

use crate::{
    AutoShutdown, ChildSpec, EventStream, Intensity, StartError, Strategy, SupervisorRef,
    event::EventSubscribers,
    shell::{self, Ancestors},
    spec::Spec,
};

/// The declaration of a supervisor. [`start`](Self::start) runs it.
///
/// See the [crate documentation](crate) for an example. A declaration is cheap to clone: the clones
/// share the declarations of the children, which are dropped with the last clone.
#[derive(Clone, Debug)]
pub struct Supervisor {
    pub(crate) name: Arc<str>,
    pub(crate) strategy: Strategy,
    pub(crate) intensity: Intensity,
    pub(crate) auto_shutdown: AutoShutdown,
    pub(crate) dynamic: bool,
    pub(crate) children_max: usize,
    pub(crate) seed: Option<u64>,
    pub(crate) events_kept: usize,
    pub(crate) children: Vec<Arc<Spec>>,
    pub(crate) subscribers: EventSubscribers,
}

impl Supervisor {
    /// The default of [`children_max`](Self::children_max): 1,048,576.
    pub const CHILDREN_MAX: usize = 1 << 20;

    /// The default of [`events_kept`](Self::events_kept): 1,024.
    pub const EVENTS_KEPT: usize = 1 << 10;

    /// Creates a supervisor without children.
    pub fn new(name: impl Into<Arc<str>>, strategy: Strategy) -> Self {
        let name = name.into();
        Self {
            seed: None,
            name,
            strategy,
            intensity: Intensity::default(),
            auto_shutdown: AutoShutdown::default(),
            dynamic: false,
            children_max: Self::CHILDREN_MAX,
            events_kept: Self::EVENTS_KEPT,
            children: Vec::new(),
            subscribers: EventSubscribers::default(),
        }
    }

    /// Creates a supervisor for many short-lived children, which
    /// [`start_child`](SupervisorRef::start_child) adds. It is like OTP's `simple_one_for_one`, but
    /// its children have names and can be of different types.
    ///
    /// Its strategy is one-for-one. A child that was terminated or has ended for good is removed,
    /// and its name is free again. When the supervisor stops, it stops all children at the same
    /// time.
    ///
    /// Declare the children as [`expendable`](ChildSpec::expendable). Otherwise they share one restart limit, and two
    /// that end within 5 s stop all others.
    pub fn dynamic(name: impl Into<Arc<str>>) -> Self {
        Self { dynamic: true, ..Self::new(name, Strategy::OneForOne) }
    }

    /// Returns the name of the supervisor.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Sets the restart limit. If more than `restarts` restarts are needed within `period`, the
    /// supervisor stops its children in reverse order and fails. The time that children take to
    /// stop does not count, see [`Intensity`]. Default: 1 restart in 5 s, as in OTP.
    #[must_use]
    pub fn intensity(mut self, restarts: u32, period: Duration) -> Self {
        self.intensity = Intensity { restarts, period };
        self
    }

    /// Sets whether the end of significant children stops the supervisor. Default:
    /// [`AutoShutdown::Never`].
    #[must_use]
    pub fn auto_shutdown(mut self, auto_shutdown: AutoShutdown) -> Self {
        self.auto_shutdown = auto_shutdown;
        self
    }

    /// Sets the maximum number of children. Further ones are refused. Default:
    /// [`CHILDREN_MAX`](Self::CHILDREN_MAX).
    #[must_use]
    pub fn children_max(mut self, children: usize) -> Self {
        self.children_max = children;
        self
    }

    /// Sets how many events are buffered for slow readers, at least 1. Only the value of the root
    /// supervisor is used, because all events of a tree share one channel. Default:
    /// [`EVENTS_KEPT`](Self::EVENTS_KEPT).
    #[must_use]
    pub fn events_kept(mut self, events: usize) -> Self {
        self.events_kept = events.max(1);
        self
    }

    /// Sets the seed for the jitter of the children's back-offs. Default: the 64-bit FNV-1a hash of
    /// the supervisor's name, so that each run of a program draws the same delays. If many
    /// processes run the same program, give each its own seed.
    #[must_use]
    pub fn seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Sets the [`seed`](Self::seed) if none was set. This is for code that starts declarations
    /// written by others.
    #[must_use]
    pub fn seed_unless_set(mut self, seed: u64) -> Self {
        self.seed.get_or_insert(seed);
        self
    }

    /// Adds a child. Children start in the order in which they were added, and stop in reverse
    /// order.
    #[must_use]
    pub fn child<H>(mut self, child: ChildSpec<H>) -> Self {
        self.children.push(Arc::new(child.into_spec()));
        self
    }

    /// Returns a stream of the events of the tree that is started from this declaration. In
    /// contrast to [`SupervisorRef::events`], it includes the first start, even if that fails.
    ///
    /// The stream belongs to the tree that is started first, from this declaration or a clone of
    /// it. If that is a nested supervisor, the stream yields the events below it, across all its
    /// restarts. It ends with the tree, or when the last clone is dropped without a start. A slow
    /// reader learns how many events it missed, see [`events_kept`](Self::events_kept).
    ///
    /// ```
    /// use umbel::supervision::Observed;
    /// use umbel::{ChildSpec, Strategy, Supervisor};
    /// # use umbel::ractor::{Actor, ActorProcessingErr, ActorRef};
    /// # struct Store;
    /// # impl Actor for Store {
    /// #     type Msg = String; type State = (); type Arguments = ();
    /// #     async fn pre_start(&self, _: ActorRef<String>, _: ()) -> Result<(), ActorProcessingErr> { Ok(()) }
    /// # }
    ///
    /// # use umbel::tokio;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let shop = Supervisor::new("shop", Strategy::OneForOne)
    ///     .child(ChildSpec::actor("store", || (Store, ())));
    /// let mut events = shop.events();
    /// let shop = shop.start().await?;
    /// shop.stop().await;
    /// let mut seen = Vec::new();
    /// while let Some(Observed::Event(event)) = events.next().await {
    ///     println!("{event}");
    ///     seen.push(event.to_string().split_once("s ").map(|(_, what)| what.to_owned()).unwrap());
    /// }
    /// assert_eq!(seen, [
    ///     "shop/store: started",
    ///     "shop: started",
    ///     "shop/store: stopped by its supervisor",
    ///     "shop: stopped by its supervisor",
    /// ]);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn events(&self) -> EventStream {
        self.subscribers.subscribe()
    }

    /// Starts the supervisor and its children, one after the other. Returns when all of them are
    /// running. The supervisor has no parent: when it gives up, its tree has ended.
    ///
    /// # Errors
    /// Returns an error if a child fails to start. The children before it are stopped in reverse
    /// order, and nothing is left running. If the future is dropped, the children that already run
    /// are killed instead.
    pub async fn start(self) -> Result<SupervisorRef, StartError> {
        shell::launch(self, None).await
    }

    /// Starts the supervisor like [`start`](Self::start), linked to a parent. When the supervisor
    /// stops, the parent receives `ActorTerminated`. When it gives up, the parent receives
    /// `ActorFailed`, with [`GaveUp`](crate::GaveUp) inside. When the parent ends, the supervisor
    /// is killed with all its children.
    ///
    /// # Errors
    /// See [`start`](Self::start). Also returns an error if the parent is stopping.
    pub async fn start_linked(self, parent: ActorCell) -> Result<SupervisorRef, StartError> {
        shell::launch(self, Some((parent, None::<Ancestors>))).await
    }
}

/// Returns the 64-bit FNV-1a hash (Fowler, Noll, Vo) of a name. It is the same on every platform
/// and in every version.
pub(crate) fn seed_of(name: &str) -> u64 {
    name.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_seed_is_the_published_hash_of_the_name() {
        // Test vectors by the authors of FNV.
        assert_eq!(seed_of(""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(seed_of("a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(seed_of("foobar"), 0x8594_4171_f739_67e8);
    }
}
