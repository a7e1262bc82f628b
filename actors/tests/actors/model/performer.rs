//! The execution of a script, by a client or in a hook.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::time::{sleep, timeout};
use umbel_actors::futures_util::future::BoxFuture;
use umbel_actors::futures_util::stream;
use umbel_actors::simple::{ActorResult, Context};
use umbel_actors::{Address, Backoff, Restart, RestartPolicy, SpawnOptions, Strategy};

use super::event::{Event, Id, Way};
use super::player::{Cast, Note, Player, RactorPlayer};
use super::program::{End, Ms, Op, Own, Script, Target, Tell};
use super::world::{Known, OnDrop, World, ms};

/// The number of messages after which an interval is cancelled.
const TICKS_MAX: u64 = 3;

pub(crate) struct Performer<'a> {
    world: Arc<World>,
    /// The client or the incarnation.
    id: Id,
    myself: Option<Known>,
    parent: Option<Known>,
    context: Option<&'a mut Context<Player>>,
    current: Option<Note>,
}

impl<'a> Performer<'a> {
    pub(crate) fn client(world: &Arc<World>) -> Self {
        let (world, id) = (world.clone(), world.next_id());
        Self { world, id, myself: None, parent: None, context: None, current: None }
    }

    pub(crate) fn hook(
        of: &Player,
        me: Address<Note>,
        context: Option<&'a mut Context<Player>>,
    ) -> Self {
        let Cast { world, actor, parent, .. } = of.cast.clone();
        let (myself, parent) = (Some((actor, me)), parent.map(|(_, known)| known));
        Self { world, id: of.incarnation, myself, parent, context, current: None }
    }

    pub(crate) async fn handle(mut self, note: Note) -> ActorResult {
        // An idle timeout would otherwise fire for as long as the world waits.
        self.context.iter_mut().for_each(|context| context.clear_idle_timeout());
        let note = self.current.insert(note.handled_by(self.id));
        let script = std::mem::take(&mut note.script);
        self.run(script).await
    }

    pub(crate) fn run(mut self, script: Script) -> BoxFuture<'a, ActorResult> {
        Box::pin(async move {
            let mut ops = script.into_iter();
            while let Some(op) = ops.next().filter(|_| self.world.admits_op()) {
                match op {
                    Op::Stash if self.stash(ops.as_slice()) => return Ok(()),
                    Op::Fail | Op::Panic => {
                        self.world.log(Event::Fails(self.id));
                        return if matches!(op, Op::Fail) {
                            Err("as planned".into())
                        } else {
                            panic()
                        };
                    }
                    op => self.perform(op).await,
                };
            }
            if let Some((request, reply)) = self.current.and_then(|note| note.reply) {
                reply.send(request);
            }
            Ok(())
        })
    }

    /// Performs an operation. Returns `None` if it lacks its target or a context.
    async fn perform(&mut self, op: Op) -> Option<()> {
        match op {
            Op::Yield => tokio::task::yield_now().await,
            Op::Sleep(time) => sleep(ms(time)).await,
            Op::Tell(to, how, script) => self.tell(&self.find(to)?, how, script).await,
            Op::Burst(to, count, script) => {
                let to = self.find(to)?;
                for _ in 0..count {
                    self.tell(&to, Tell::Waiting, script.clone()).await;
                }
            }
            Op::Ask { to, within, cancel, script } => {
                self.ask(self.find(to)?, (within, cancel), script).await;
            }
            Op::ToSelf(how, script) => self.send_to_self(how, script)?,
            Op::Watch(other) => self.watch(self.find(other)?),
            Op::Unwatch(other) => {
                let (actor, address) = self.find(other)?;
                self.context.as_ref()?.unwatch(&address);
                self.world.log(Event::Unwatches { by: self.id, actor });
            }
            Op::Unstash => self.context.as_mut()?.unstash(),
            Op::TakeUnread => {
                let unread = self.context.as_mut()?.take_unread();
                unread.into_iter().for_each(|note| drop(note.handled_by(self.id)));
            }
            Op::Start { role, restart, cancel } => {
                let (world, _waits) = (self.world.clone(), self.waits());
                if within(cancel, self.start(role, restart)).await.is_none() {
                    world.log(Event::Disturbs);
                }
            }
            Op::End(actor, End::Drain) => drop(self.find(actor)?.1.drain()),
            Op::End(actor, End::Stop) => drop(self.find(actor)?.1.stop()),
            Op::End(actor, End::Kill) => {
                self.find(actor)?.1.kill().then(|| self.world.log(Event::Disturbs))?;
            }
            Op::EndCell(child, end) => self.end_cell(child, end)?,
            Op::PanicBeside(time) => {
                let world = self.world.clone();
                self.context.as_ref()?.pipe_to_self(sleep(ms(time)), move |()| {
                    world.log(Event::Disturbs);
                    panic()
                });
            }
            Op::Stash | Op::Fail | Op::Panic => {}
        }
        Some(())
    }

    fn find(&self, target: Target) -> Option<Known> {
        match target {
            Target::Role(role) => self.world.actors.lock()[role].clone(),
            Target::Myself => self.myself.clone(),
            Target::Parent => self.parent.clone(),
            Target::Sender => self.current.as_ref()?.sender.clone(),
        }
    }

    fn waits(&self) -> OnDrop {
        self.world.log(Event::Waits(self.id));
        self.world.on_drop(Event::Waited(self.id))
    }

    async fn tell(&mut self, (to, address): &Known, how: Tell, script: Script) {
        let way = match how {
            Tell::Urgent => Way::Urgent,
            Tell::After(_) => Way::Timer,
            _ => Way::Tell,
        };
        let mut note = Note::new(&self.world, (self.id, *to, way), script);
        note.sender = self.myself.clone();
        let (message, _waits) = (note.tag.id, self.waits());
        let sent = match how {
            Tell::Waiting => address.tell(note).await,
            Tell::Try => address.try_tell(note),
            Tell::Within(time) => address.tell_within(ms(time), note).await,
            Tell::Urgent => address.try_tell_urgent(note),
            Tell::WithReply => {
                note.reply = self.current.as_mut().and_then(|current| current.reply.take());
                address.tell(note).await
            }
            Tell::After(time) => {
                return drop(self.world.system.send_after(ms(time), address, note));
            }
        };
        if sent.is_ok() {
            self.world.log(Event::Accepted(message));
        }
    }

    async fn ask(&mut self, (to, address): Known, times: (Ms, Option<Ms>), script: Script) {
        let note = Note::new(&self.world, (self.id, to, Way::Ask), script);
        let (id, _waits) = (note.tag.id, self.waits());
        let mut conclusion = self.world.on_drop(Event::Concluded(id, None));
        let mut call = Call { is_running: note.tag.is_with_sender.clone(), ask: None };
        let request =
            |reply| Note { reply: Some((id, reply)), sender: self.myself.clone(), ..note };
        call.ask = Some(Box::pin(address.ask_within(ms(times.0), request)));
        let polled = poll_fn(|cx| call.with(|ask| ask.as_mut().unwrap().as_mut().poll(cx)));
        conclusion.1 = Event::Concluded(id, within(times.1, polled).await);
    }

    fn send_to_self(&mut self, how: Own, script: Script) -> Option<()> {
        let (context, to) = (self.context.as_mut()?, self.myself.as_ref()?.0);
        let (world, id, resource) = (self.world.clone(), self.id, self.world.next_id());
        world.log(Event::Held { resource, by: id });
        let held = world.on_drop(Event::Released(resource));
        let note = move |from, way| {
            let _held = &held;
            Note::new(&world, (from, to, way), script.clone())
        };
        match how {
            Own::Now => context.send_to_self(note(id, Way::Own)),
            Own::After(time) => drop(context.send_after(ms(time), note(id, Way::Owned))),
            Own::Interval(time) => {
                let timer = context.send_interval(ms(time), move || note(id, Way::Owned));
                tokio::spawn(async move {
                    sleep(ms(time * TICKS_MAX + 1)).await;
                    timer.cancel();
                });
            }
            Own::Pipe(time) => {
                context.pipe_to_self(sleep(ms(time)), move |()| note(id, Way::Owned))
            }
            Own::Stream(items) => drop(context.attach(stream::iter(0..items), move |item| {
                if item.is_some() { note(resource, Way::Own) } else { note(id, Way::Owned) }
            })),
            Own::Idle(time) => context.set_idle_timeout(ms(time), move || note(id, Way::Owned)),
        }
        Some(())
    }

    fn watch(&self, (actor, address): Known) {
        let (world, by, watch) = (self.world.clone(), self.id, self.world.next_id());
        world.log(Event::Watches { watch, by, actor });
        if let (Some(context), &Some((to, _))) = (&self.context, &self.myself) {
            return context.watch(&address, move |_| {
                world.log(Event::Notified(watch));
                Note::new(&world, (by, to, Way::Notice(watch)), Vec::new())
            });
        }
        let ended = address.watch();
        tokio::spawn(async move {
            ended.await;
            world.log(Event::Notified(watch));
        });
    }

    /// Stashes the current message, and returns whether that was possible.
    fn stash(&mut self, rest: &[Op]) -> bool {
        let Some(context) = &mut self.context else { return false };
        let Some(mut note) = self.current.take() else { return false };
        let id = note.tag.id;
        (note.script, note.tag.is_handled) = (rest.to_vec(), false);
        match context.stash(note) {
            Ok(()) => self.world.log(Event::Stashed(id)),
            Err(full) => self.current.insert(full.into_message()).tag.is_handled = true,
        }
        self.current.is_none()
    }

    async fn start(&mut self, role: usize, restart: Option<Restart>) {
        if self.context.is_none() && restart.is_some() {
            return drop(self.world.supervise(role..role + 1, Strategy::OneForOne).await);
        }
        let (system, it) = (&self.world.system, &self.world.roles[role]);
        let parent = self.context.as_ref().and(self.myself.clone()).map(|known| (self.id, known));
        let keep_unread = it.keep_unread && parent.is_some() && restart.is_some();
        let cast = Cast::new(&self.world, role, parent, keep_unread);
        let (name, mailbox_capacity) = (Some(cast.actor.to_string()), Some(it.capacity));
        let throughput = it.ractor.and_then(|batch| batch.try_into().ok());
        let options = SpawnOptions { name: name.clone(), mailbox_capacity, throughput };
        let _ = match (&self.context, restart) {
            (Some(context), Some(restart)) => {
                let backoff = Backoff::constant(ms(it.backoff));
                let rest = RestartPolicy { name, mailbox_capacity, ..RestartPolicy::default() };
                let policy = RestartPolicy { restart, backoff, keep_unread, ..rest };
                context.supervise(policy, move || Player::new(&cast)).await
            }
            (Some(context), None) => context.start_with(options, Player::new(&cast)).await,
            (None, _) if it.ractor.is_some() => {
                system.spawn_with(options, RactorPlayer, cast).await
            }
            (None, _) => system.start_with(options, Player::new(&cast)).await,
        };
    }

    fn end_cell(&self, child: Option<usize>, end: End) -> Option<()> {
        let tree = self.world.tree.lock().as_ref()?.cell();
        let mut children = tree.get_children();
        children.sort_by_key(|child| child.get_id().pid());
        let cell = child.map_or(Some(&tree), |child| children.get(child))?;
        self.world.log(Event::Disturbs);
        match end {
            End::Drain => drop(cell.drain()),
            End::Stop => cell.stop(None),
            End::Kill => cell.kill(),
        }
        Some(())
    }
}

/// An ask that marks the times at which it runs. A request that is dropped then was never accepted.
struct Call<F> {
    is_running: Arc<AtomicBool>,
    ask: Option<F>,
}

impl<F> Call<F> {
    fn with<R>(&mut self, work: impl FnOnce(&mut Option<F>) -> R) -> R {
        self.is_running.store(true, Ordering::Relaxed);
        let result = work(&mut self.ask);
        self.is_running.store(false, Ordering::Relaxed);
        result
    }
}

impl<F> Drop for Call<F> {
    fn drop(&mut self) {
        self.with(|ask| *ask = None);
    }
}

/// Runs `work`, and cancels it after the time, if there is one.
async fn within<T>(time: Option<Ms>, work: impl Future<Output = T>) -> Option<T> {
    match time {
        Some(time) => timeout(ms(time), work).await.ok(),
        None => Some(work.await),
    }
}

/// Panics without printing anything.
fn panic<T>() -> T {
    resume_unwind(Box::new("as planned"))
}
