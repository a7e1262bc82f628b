//! A comparison of this crate with OTP's supervisors and with other libraries. This module contains
//! only documentation.
//!
//! # Comparison with OTP
//!
//! The description of OTP follows its manual: the module [`supervisor`] of STDLIB, and [Supervisor
//! Behaviour] in the design principles, both of OTP 27. `supervision/tests/rules/model.rs`
//! implements the same rules as a program, and tests compare the [engine](crate::engine) with it.
//!
//! [`supervisor`]: https://www.erlang.org/docs/27/apps/stdlib/supervisor.html
//! [Supervisor Behaviour]: https://www.erlang.org/docs/27/system/sup_princ.html
//!
//! ## Supervisor flags
//!
//! | OTP | here | why |
//! |---|---|---|
//! | `strategy`: `one_for_one`, `one_for_all`, `rest_for_one` | same: [`Strategy`](crate::Strategy) | |
//! | ... messages wait while a group restarts | different: events during the restart are merged into it, and the final state is the same as in OTP | the supervisor always answers |
//! | `simple_one_for_one` | more: under [`Supervisor::dynamic`](crate::Supervisor::dynamic), children have names, can be of different types, and are terminated by name | a declaration is a value here, not a function to which arguments are appended |
//! | `intensity`, `period`: 1 in 5 s | same default; the period is a `Duration`, not whole seconds | |
//! | ... the time that siblings take to stop counts | different: it does not | otherwise a child that fails at each start would be restarted forever if a sibling is slow to stop |
//! | ... exceeded: children are terminated, the supervisor exits with `shutdown` | different: it *fails*, with [`GaveUp`](crate::GaveUp) | with `shutdown`, a transient supervisor would not be restarted |
//! | a failed restart is attempted again at once, and counts | same, after the [`Backoff`](crate::Backoff), during which the rest of a group is stopped | |
//! | no back-off | more: [`Backoff`](crate::Backoff) for each child, with full jitter | |
//! | no limit on children | more: [`children_max`](crate::Supervisor::children_max) | |
//! | `auto_shutdown`: `never`, `any_significant`, `all_significant` | same: [`AutoShutdown`](crate::AutoShutdown) | |
//!
//! ## Child specification
//!
//! | OTP | here | why |
//! |---|---|---|
//! | `id`, any term | a name, unique among siblings | it is printed, and is part of a path |
//! | `start`: a function's name and arguments | a closure, called for each incarnation | |
//! | ... must link | the supervisor links the child if the closure did not | |
//! | ... returns `{ok, Child, Info}` | no counterpart | |
//! | ... returns `ignore` | no counterpart | leave the child out of the declaration |
//! | `restart`: `permanent`, `transient`, `temporary` | same: [`Restart`](crate::Restart) | |
//! | normal ends: `normal`, `shutdown`, `{shutdown, _}` | a stop is normal, with or without a reason; kills, failures and cancelled tasks are abnormal | ractor has no exit terms |
//! | `significant` | same, with the same restrictions | |
//! | `shutdown`: 5000 for workers, `infinity` for supervisors, `brutal_kill` | same: [`Shutdown`](crate::Shutdown) | |
//! | ... a kill is immediate | different: it takes effect at the actor's next `await` | tasks cannot be preempted; a successor starts only after the task has ended |
//! | ... a supervisor that is killed while it stops may leave children behind (the manual warns) | different: they are killed with it, and its successor waits until they have ended | |
//! | `type`: `worker`, `supervisor` | set by the constructor: [`ChildKind`](crate::ChildKind) | it cannot be wrong |
//! | `modules` | no counterpart | Rust has no code change at run time |
//! | a process that hangs is not detected | more: [`ChildSpec::probe`](crate::ChildSpec::probe); off by default | |
//!
//! ## Functions
//!
//! | OTP | here | why |
//! |---|---|---|
//! | `start_link/2,3` | [`start_linked`](crate::Supervisor::start_linked), and [`start`](crate::Supervisor::start) without a parent | |
//! | ... a name to register | no counterpart | ractor's name registry is shared by the whole process; keep a reference instead |
//! | `Module:init/1` returns flags and specifications, or `ignore` | the methods of [`Supervisor`](crate::Supervisor) build the declaration | |
//! | `start_child/2` | same: [`start_child`](crate::SupervisorRef::start_child); does not block the supervisor | |
//! | `terminate_child/2` | same; also works for a child that is starting, or hangs in its start | |
//! | `restart_child/2`, `delete_child/2` | same | |
//! | no counterpart | [`stop_and_start_child`](crate::SupervisorRef::stop_and_start_child) | after `terminate_child` and `restart_child`, a failed start leaves the child down, and siblings keep what they had of it |
//! | `which_children/1` | more: [`ChildSnapshot`](crate::ChildSnapshot) has the state, its duration, restarts, the last failure and the mailbox | |
//! | `count_children/1` | same: [`ChildCount`](crate::ChildCount) | |
//! | `which_child/2`, `stop/1,3` (after OTP 27) | search the result of `which_children`; [`stop`](crate::SupervisorRef::stop) | |
//! | `get_childspec/2` | no counterpart; the snapshot has the restart type and the kind | a closure cannot be shown |
//! | `check_childspecs/1,2` | checked when a child is added or started: [`InvalidChildSpec`](crate::InvalidChildSpec) | the compiler checks the rest |
//! | inspecting a tree, process by process | more: a [`snapshot`](crate::SupervisorRef::snapshot) of the whole tree, as a value, as JSON or as text | |
//! | `process_info/2` of a child | what ractor's `ActorCell` offers; the mailbox length if a layer above [provides it](crate::ChildSpec::mailbox) | ractor does not count messages |
//! | supervisor and progress reports in the log | more: `tracing`, and an [`EventStream`](crate::EventStream) | |
//! | `supervisor_bridge` | [`ChildSpec::new`](crate::ChildSpec::new): a custom actor that starts the other component in `pre_start` and stops it in `post_stop` | |
//! | hibernation | no counterpart | a Rust actor has no separate heap to shrink |
//! | code change of specifications | no counterpart | Rust has no code change at run time |
//!
//! # Comparison with other libraries
//!
//! As of November 2026, according to these sources:
//!
//! * [ractor-supervisor], the modules `core`, `supervisor` and `dynamic` and the README
//!   of 0.1.
//! * [Akka typed], chapter "Fault Tolerance" of the documentation, and the API of [`SupervisorStrategy`].
//! * [kameo], the modules `supervision` (new in 0.20) and `links`, and the changelog up to 0.22.
//!
//! [ractor-supervisor]: https://github.com/deepvisai/ractor-supervisor
//! [Akka typed]: https://doc.akka.io/libraries/akka/current/typed/fault-tolerance.html
//! [`SupervisorStrategy`]: https://doc.akka.io/api/akka/current/akka/actor/typed/RestartSupervisorStrategy.html
//! [kameo]: https://github.com/tqwewe/kameo
//!
//! | | here | ractor-supervisor | Akka typed | kameo |
//! |---|---|---|---|---|
//! | supervising party | a supervisor | a supervisor | a wrapper around the actor's own behavior, chosen by type of exception | any actor |
//! | default after a failure | restarted | restarted as its specification says | stopped | restarted (`Permanent`) |
//! | group strategies | one-for-all, rest-for-one | the same | none | the same |
//! | restart types | permanent, transient, temporary | the same | restart, resume, stop | permanent, transient, never |
//! | a killed transient child | restarted | not restarted: every `ActorTerminated` counts as normal | | |
//! | how siblings stop for a group restart | one after the other, in reverse order, each within its timeout | killed; then a wait of 10 ms | | asked to restart through their mailboxes |
//! | limit | one for the supervisor, in a sliding window | one for the supervisor, in a sliding window | for each actor, in a fixed window | for each child (5 in 5 s), reset when its last restart is older than the window |
//! | limit exceeded | the supervisor stops its children in order, and fails | the supervisor fails | the actor is stopped | the child is not restarted |
//! | back-off | exponential with full jitter, or constant | a closure | exponential with jitter | none |
//! | short-lived children | [`Supervisor::dynamic`](crate::Supervisor::dynamic), bounded | `DynamicSupervisor`, bounded; termination is a kill | `spawn` | `supervise` |
//! | while a child starts | the supervisor answers requests | it waits in its handler | | |
//! | names in a process-wide registry | none | required, for each child | | |
//! | after a restart | a new actor; a layer above can keep addresses valid | a new actor | the same reference | the same reference and mailbox |
//! | a child that hangs | detected, if it is [probed](crate::ChildSpec::probe) | | | |
//!
//! An empty cell means that no information was found.
