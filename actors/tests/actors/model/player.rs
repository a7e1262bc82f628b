//! The actors of a program, of both kinds, and their message.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{ActorProcessingErr, ActorRef, Address, Message, Myself, Reply};

use super::event::{Event, Id, Way};
use super::performer::Performer;
use super::program::Script;
use super::world::{Known, OnDrop, World};

/// A message. Its receiver runs the script, and then answers.
#[derive(Message)]
pub(crate) struct Note {
    pub(crate) script: Script,
    /// The reply, with the number of the request that it answers.
    pub(crate) reply: Option<(Id, Reply<Id>)>,
    pub(crate) sender: Option<Known>,
    pub(crate) tag: Tag,
}

/// The identity of a message, which logs its loss.
pub(crate) struct Tag {
    world: Arc<World>,
    pub(crate) id: Id,
    /// True while the sender's own call runs.
    pub(crate) is_with_sender: Arc<AtomicBool>,
    pub(crate) is_handled: bool,
}

/// The definition of one actor, for all its incarnations.
#[derive(Clone)]
pub(crate) struct Cast {
    pub(crate) world: Arc<World>,
    pub(crate) role: usize,
    pub(crate) actor: Id,
    /// The parent's incarnation, and its actor.
    pub(crate) parent: Option<(Id, Known)>,
    keeps_unread: bool,
}

/// The state of an incarnation.
pub(crate) struct Player {
    pub(crate) cast: Cast,
    pub(crate) incarnation: Id,
    _end: Option<OnDrop>,
}

/// An actor of ractor's trait whose state is a [`Player`].
pub(crate) struct RactorPlayer;

impl Note {
    pub(crate) fn new(world: &Arc<World>, (from, to, way): (Id, Id, Way), script: Script) -> Self {
        let id = world.next_id();
        world.log(Event::Offered { message: id, from, to, way });
        let tag =
            Tag { world: world.clone(), id, is_with_sender: Arc::default(), is_handled: false };
        Self { script, reply: None, sender: None, tag }
    }

    pub(crate) fn handled_by(mut self, by: Id) -> Self {
        self.tag.world.log(Event::Handled { message: self.tag.id, by });
        self.tag.is_handled = true;
        self
    }
}

impl Drop for Tag {
    fn drop(&mut self) {
        if self.is_with_sender.load(Ordering::Relaxed) {
            self.world.log(Event::Returned(self.id));
        } else if !self.is_handled {
            self.world.log(Event::Discarded(self.id));
        }
    }
}

impl Cast {
    pub(crate) fn new(
        world: &Arc<World>,
        role: usize,
        parent: Option<(Id, Known)>,
        keeps: bool,
    ) -> Self {
        Self { world: world.clone(), role, actor: world.next_id(), parent, keeps_unread: keeps }
    }
}

type OwnContext<'a> = Option<&'a mut Context<Player>>;

impl Player {
    pub(crate) fn new(cast: &Cast) -> Self {
        Self { cast: cast.clone(), incarnation: cast.world.next_id(), _end: None }
    }

    async fn start(&mut self, me: Address<Note>, context: OwnContext<'_>) -> ActorResult {
        let (Cast { world, role, actor, parent, keeps_unread }, incarnation) =
            (self.cast.clone(), self.incarnation);
        let parent = parent.map(|(incarnation, _)| incarnation);
        world.log(Event::Began { incarnation, actor, parent, keeps_unread });
        self._end = Some(world.on_drop(Event::Ended(incarnation)));
        world.actors.lock()[role] = Some((actor, me.clone()));
        Performer::hook(self, me, context).run(world.start_script(role)).await?;
        world.log(Event::Started(incarnation));
        Ok(())
    }

    async fn stop(&self, me: Address<Note>, context: OwnContext<'_>) -> ActorResult {
        let Cast { world, role, .. } = &self.cast;
        world.log(Event::Stopping(self.incarnation));
        Performer::hook(self, me, context).run(world.roles[*role].stopped.clone()).await?;
        world.log(Event::Stopped(self.incarnation));
        Ok(())
    }
}

impl Actor for Player {
    type Message = Note;

    async fn started(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.start(context.address().clone(), Some(context)).await
    }

    async fn handle(&mut self, note: Note, context: &mut Context<Self>) -> ActorResult {
        Performer::hook(self, context.address().clone(), Some(context)).handle(note).await
    }

    async fn stopped(&mut self, context: &mut Context<Self>) -> ActorResult {
        self.stop(context.address().clone(), Some(context)).await
    }

    async fn failed(&mut self, _: &str, context: &mut Context<Self>) -> ActorResult {
        let script = self.cast.world.roles[self.cast.role].failed.clone();
        Performer::hook(self, context.address().clone(), Some(context)).run(script).await
    }
}

impl umbel_actors::Actor for RactorPlayer {
    type Msg = Note;
    type State = Player;
    type Arguments = Cast;

    async fn pre_start(
        &self,
        me: ActorRef<Note>,
        cast: Cast,
    ) -> Result<Player, ActorProcessingErr> {
        let mut player = Player::new(&cast);
        player.start(me.address(), None).await?;
        Ok(player)
    }

    async fn handle(&self, me: ActorRef<Note>, note: Note, player: &mut Player) -> ActorResult {
        Performer::hook(player, me.address(), None).handle(note).await
    }

    async fn post_stop(&self, me: ActorRef<Note>, player: &mut Player) -> ActorResult {
        player.stop(me.address(), None).await
    }
}
