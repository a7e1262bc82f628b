//! Programs, as plain data, and their generator.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;
use umbel_actors::{Restart, Strategy as Group};

/// The number of roles in a program.
pub(crate) const ROLES: usize = 4;

/// Operations that run one after the other. Those that need a context do nothing without one.
pub(crate) type Script = Vec<Op>;

/// A time, in milliseconds.
pub(crate) type Ms = u64;

#[derive(Clone, Debug)]
pub(crate) struct Program {
    pub(crate) roles: Vec<Role>,
    /// The first roles run under a supervisor with this strategy. The others start without one.
    pub(crate) tree: (usize, Group),
    /// The scripts that run side by side outside all actors.
    pub(crate) clients: Vec<Script>,
    /// The time of the shutdown. Without one, it begins when everything has settled.
    pub(crate) shutdown_at: Option<Ms>,
    pub(crate) deadline: Ms,
}

/// The definition of an actor. Each start of a role makes another actor.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    /// The size of the batches, if the actor is of ractor's trait. A child never is.
    pub(crate) ractor: Option<usize>,
    pub(crate) capacity: usize,
    pub(crate) keep_unread: bool,
    pub(crate) backoff: Ms,
    /// The scripts of the first starts of the role. Later starts do nothing.
    pub(crate) started: Vec<Script>,
    pub(crate) stopped: Script,
    pub(crate) failed: Script,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// The last actor of this role.
    Role(usize),
    Myself,
    Parent,
    /// The actor that has sent the current message.
    Sender,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Tell {
    Waiting,
    Try,
    Within(Ms),
    Urgent,
    /// Passes on the reply of the current message.
    WithReply,
    /// Sends by a timer of the system.
    After(Ms),
}

/// A way in which an actor sends to itself through its context.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Own {
    Now,
    After(Ms),
    Interval(Ms),
    Pipe(Ms),
    /// A stream with this number of items.
    Stream(usize),
    Idle(Ms),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Drain,
    Stop,
    Kill,
}

/// An operation. A script in it is run by the receiver of the message.
#[derive(Clone, Debug)]
pub(crate) enum Op {
    Yield,
    Sleep(Ms),
    Tell(Target, Tell, Script),
    /// Tells this number of equal messages.
    Burst(Target, usize, Script),
    Ask {
        to: Target,
        within: Ms,
        cancel: Option<Ms>,
        script: Script,
    },
    ToSelf(Own, Script),
    Watch(Target),
    Unwatch(Target),
    /// Stashes the current message with the rest of its script.
    Stash,
    Unstash,
    TakeUnread,
    /// Starts an actor. With a context it is a child. Without one, `restart` gives it its own tree.
    Start {
        role: usize,
        restart: Option<Restart>,
        cancel: Option<Ms>,
    },
    End(Target, End),
    /// Ends the cell of one of the supervisor's children, or the supervisor's own.
    EndCell(Option<usize>, End),
    /// Starts work beside the actor that panics.
    PanicBeside(Ms),
    Fail,
    Panic,
}

/// Returns times that often coincide, and some beyond the limits of 4 and 5 s.
fn times() -> impl Strategy<Value = Ms> + Clone {
    select(&[0, 1, 1, 2, 2, 5, 10, 50, 3_500, 6_000][..])
}

fn targets() -> impl Strategy<Value = Target> + Clone {
    prop_oneof![
        8 => (0..ROLES).prop_map(Target::Role),
        1 => Just(Target::Myself),
        2 => Just(Target::Parent),
        3 => Just(Target::Sender),
    ]
}

/// Returns operations whose messages carry scripts from `inner`.
fn ops(inner: BoxedStrategy<Script>) -> BoxedStrategy<Op> {
    let tells = prop_oneof![
        4 => Just(Tell::Waiting),
        1 => select(&[Tell::Try, Tell::Urgent, Tell::WithReply][..]),
        1 => times().prop_flat_map(|ms| select(vec![Tell::Within(ms), Tell::After(ms)])),
        1 => select(&[Tell::Urgent, Tell::WithReply][..]),
    ];
    let owns = (0..6_usize, times(), 0..6_usize).prop_map(|(kind, ms, items)| {
        use Own::*;
        [Now, After(ms), Interval(ms), Pipe(ms), Stream(items), Idle(ms)][kind]
    });
    let ends = select(&[End::Drain, End::Stop, End::Kill][..]);
    let cancels = option::weighted(0.25, times());
    let restarts = option::of(select(&[Restart::Transient, Restart::Permanent][..]));
    prop_oneof![
        2 => Just(Op::Yield),
        8 => times().prop_map(Op::Sleep),
        12 => (targets(), tells, inner.clone()).prop_map(|(to, how, it)| Op::Tell(to, how, it)),
        10 => (targets(), 1..7_usize, inner.clone()).prop_map(|(to, n, it)| Op::Burst(to, n, it)),
        6 => (targets(), times(), cancels.clone(), inner.clone())
            .prop_map(|(to, within, cancel, script)| Op::Ask { to, within, cancel, script }),
        5 => (owns, inner).prop_map(|(how, script)| Op::ToSelf(how, script)),
        3 => targets().prop_map(Op::Watch),
        1 => targets().prop_map(Op::Unwatch),
        3 => select(vec![Op::Stash, Op::Stash, Op::Unstash, Op::TakeUnread]),
        4 => (0..ROLES, restarts, cancels)
            .prop_map(|(role, restart, cancel)| Op::Start { role, restart, cancel }),
        4 => (targets(), ends.clone()).prop_map(|(to, end)| Op::End(to, end)),
        1 => (option::weighted(0.8, 0..ROLES), ends).prop_map(|(it, end)| Op::EndCell(it, end)),
        2 => prop_oneof![Just(Op::Fail), Just(Op::Panic), times().prop_map(Op::PanicBeside)],
    ]
    .boxed()
}

pub(crate) fn programs() -> impl Strategy<Value = Program> {
    let scripts = |inner, len| vec(ops(inner), 0..len).boxed();
    let short = scripts(scripts(Just(Vec::new()).boxed(), 3), 4);
    let options =
        (option::weighted(0.25, 1..4_usize), 1..5_usize, any::<bool>(), option::of(times()));
    let role = (options, vec(short.clone(), 0..3), short.clone(), short.clone()).prop_map(
        |((ractor, capacity, keep_unread, backoff), started, stopped, failed)| {
            let backoff = backoff.unwrap_or(0);
            Role { ractor, capacity, keep_unread, backoff, started, stopped, failed }
        },
    );
    let tree = (0..=ROLES, select(&[Group::OneForOne, Group::OneForAll, Group::RestForOne][..]));
    let deadlines = select(&[60_000, 60_000, 5_000, 100, 4, 0][..]);
    (vec(role, ROLES), tree, vec(scripts(short, 10), 1..4), option::of(times()), deadlines)
        .prop_map(|(roles, tree, clients, shutdown_at, deadline)| Program {
            roles,
            tree,
            clients,
            shutdown_at,
            deadline,
        })
}
