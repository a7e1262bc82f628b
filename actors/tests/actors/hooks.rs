//! Hooks that are not `async` functions.

use umbel_actors::{
    Actor, ActorProcessingErr, ActorRef, Address, Exit, Message, Myself, Reply, TellError,
};
use umbel_testkit::either::Either;

/// An actor that does its work before it returns a future, and not in the future.
struct Hasty;

#[derive(Message)]
enum Haste {
    Own(Reply<String>),
    Panic,
}

impl Actor for Hasty {
    type Msg = Haste;
    type State = String;
    type Arguments = ();

    fn pre_start(
        &self,
        myself: ActorRef<Haste>,
        (): (),
    ) -> impl Future<Output = Result<String, ActorProcessingErr>> + Send {
        std::future::ready(Ok(myself.system().name().to_owned()))
    }

    fn handle(
        &self,
        myself: ActorRef<Haste>,
        message: Haste,
        system: &mut String,
    ) -> impl Future<Output = Result<(), ActorProcessingErr>> + Send {
        match message {
            Haste::Own(reply) => reply.send(format!("{system}: {}", myself.address())),
            Haste::Panic => panic!("in haste"),
        }
        std::future::ready(Ok(()))
    }
}

#[tokio::test]
async fn a_hook_may_do_its_work_before_it_returns_its_future() {
    let system = crate::builder("swift").start();
    let hasty = system.spawn_either(Hasty, ()).await.unwrap();
    assert_eq!(hasty.ask(Haste::Own).await.unwrap(), format!("swift: {hasty}"));
    let watch = hasty.watch();
    hasty.tell(Haste::Panic).await.unwrap();
    assert_eq!(watch.await, Exit::Failed("panicked: in haste".into()));
}

#[derive(Message)]
struct Letter;

/// An actor that sends a letter to another one when it starts.
struct Sender(Address<Letter>);

impl Actor for Sender {
    type Msg = Letter;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Letter>, (): ()) -> Result<(), ActorProcessingErr> {
        Ok(self.0.try_tell(Letter)?)
    }
}

#[tokio::test]
async fn a_start_hook_distinguishes_actors_of_other_systems_from_its_own() {
    let (here, there) = (crate::builder("here").start(), crate::builder("there").start());
    // Both actors are the first ones of their system and have the same id. One has not started yet.
    let absent =
        there.child_either("absent", || -> (Sender, ()) { unreachable!("it never starts") });
    let to = absent.handle().clone();
    assert!(matches!(to.try_tell(Letter), Err(TellError::Restarting(_))));
    here.spawn_either(Sender(to), ()).await.expect_err("the letter has no receiver");
}
