use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    rc::Rc,
    time::Duration,
};

use proptest::{collection::vec, prelude::*, sample::Index, strategy::Strategy as _};
use umbel_supervision::{
    AutoShutdown, Backoff, ChildExit, Intensity, Restart, Strategy,
    engine::{ChildId, ChildRules, Command, Config, Ending, Engine, Input, Refusal, State, Ticket},
};

use crate::model::{DeclaredChild, Model, Script, Tree};

/// One step of a test: the supervisor, chosen from those that are running, the name of a child, and
/// the action.
type Op = (Index, String, Action);

#[derive(Clone, Debug)]
enum Action {
    /// A panic or a kill if `abnormal` is true, otherwise a stop.
    Exit {
        abnormal: bool,
    },
    Pass(Duration),
    Start(Restart, bool),
    Terminate,
    Restart,
    Delete,
    End,
}

const NAMES: usize = 7;

fn name(n: usize) -> String {
    format!("c{n}")
}

fn restart() -> impl proptest::strategy::Strategy<Value = Restart> {
    prop_oneof![
        3 => Just(Restart::Permanent),
        2 => Just(Restart::Transient),
        1 => Just(Restart::Temporary),
    ]
}

fn op() -> impl proptest::strategy::Strategy<Value = Op> {
    let what = prop_oneof![
        20 => any::<bool>().prop_map(|abnormal| Action::Exit { abnormal }),
        5 => (0..4_u64).prop_map(|seconds| Action::Pass(Duration::from_secs(seconds))),
        2 => (restart(), any::<bool>()).prop_map(|(r, s)| Action::Start(r, s)),
        2 => Just(Action::Terminate),
        2 => Just(Action::Restart),
        1 => Just(Action::Delete),
        1 => Just(Action::End),
    ];
    (any::<Index>(), (0..NAMES).prop_map(name), what)
}

fn config() -> impl proptest::strategy::Strategy<Value = Config> {
    let kind = prop_oneof![
        Just((Strategy::OneForOne, false)),
        Just((Strategy::OneForOne, true)),
        Just((Strategy::OneForAll, false)),
        Just((Strategy::RestForOne, false)),
    ];
    let auto_shutdown = prop_oneof![
        Just(AutoShutdown::Never),
        Just(AutoShutdown::AnySignificant),
        Just(AutoShutdown::AllSignificant),
    ];
    (kind, auto_shutdown, 0..6_u32, 3..8_usize).prop_map(
        |((strategy, dynamic), auto_shutdown, restarts, children_max)| Config {
            strategy,
            intensity: Intensity { restarts, period: Duration::from_secs(5) },
            auto_shutdown,
            dynamic,
            children_max,
            seed: 0,
        },
    )
}

/// Generates a supervisor with up to two further levels of supervisors below it.
fn tree() -> impl proptest::strategy::Strategy<Value = Tree> {
    let supervisor = |children: BoxedStrategy<Vec<(Restart, bool, Option<Tree>)>>| {
        (config(), children).prop_map(|(config, children)| {
            let children = children.into_iter().take(config.children_max).enumerate().map(
                |(n, (restart, significant, below))| {
                    let significant = significant
                        && restart != Restart::Permanent
                        && config.auto_shutdown != AutoShutdown::Never;
                    DeclaredChild { name: name(n), restart, significant, below }
                },
            );
            Tree { config, children: children.collect() }
        })
    };
    let actor = || (restart(), any::<bool>(), Just(None));
    supervisor(vec(actor(), 0..5).boxed()).prop_recursive(2, 16, 4, move |inner| {
        let nested = (restart(), any::<bool>(), inner.prop_map(Some));
        supervisor(vec(prop_oneof![2 => actor(), 1 => nested], 0..6).boxed())
    })
}

/// An engine with a driver that executes each command before it processes anything else.
struct Driver {
    engine: Engine,
    path: String,
    trees: BTreeMap<ChildId, Tree>,
    below: BTreeMap<String, Driver>,
    ended: Option<Ending>,
    script: Rc<RefCell<Script>>,
}

impl Driver {
    fn new(tree: &Tree, path: String, script: Rc<RefCell<Script>>) -> Self {
        let (engine, trees) = (Engine::new(tree.config), BTreeMap::new());
        let mut driver = Self { engine, path, trees, below: BTreeMap::new(), ended: None, script };
        for child in &tree.children {
            driver.add(child, Ticket(0));
        }
        driver
    }

    fn add(&mut self, declared: &DeclaredChild, ticket: Ticket) {
        let child = self.engine.fresh_id();
        if let Some(tree) = &declared.below {
            self.trees.insert(child, tree.clone());
        }
        let (restart, significant) = (declared.restart, declared.significant);
        let rules = ChildRules { restart, backoff: Backoff::none(), significant };
        self.feed(Input::Add { child, name: declared.name.as_str().into(), rules, ticket });
    }

    fn at(&mut self, path: &[String], act: &mut dyn FnMut(&mut Self)) {
        let Some(driver) = path.first().and_then(|name| self.below.get_mut(name)) else {
            return act(self);
        };
        driver.at(&path[1..], act);
        if let Some(ending) = driver.ended {
            let exit = match ending {
                Ending::GaveUp(_) => ChildExit::Failed("gave up".into()),
                _ => ChildExit::Stopped("shutdown".into()),
            };
            self.exit(&path[0], exit);
        }
    }

    fn exit(&mut self, name: &str, exit: ChildExit) {
        if let Some(mut driver) = self.below.remove(name)
            && driver.ended.is_none()
            && !exit.is_abnormal()
        {
            driver.feed(Input::End);
        }
        if let Some((id, _)) = self.engine.find(name) {
            self.feed(Input::Exited(id, exit));
        }
    }

    fn statuses(&self) -> Vec<(String, bool)> {
        let mut statuses = vec![];
        for (_, child) in self.engine.children() {
            statuses.push((format!("{}/{}", self.path, child.name()), child.state() == State::Up));
            statuses.extend(
                self.below.get(&**child.name()).iter().flat_map(|driver| driver.statuses()),
            );
        }
        statuses
    }

    fn feed(&mut self, input: Input) {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            let now = self.script.borrow().now;
            for command in self.engine.step(now, input) {
                inputs.extend(self.carry_out(command));
            }
        }
        assert_eq!(self.engine.next_wake(), None, "nothing waits if there are no back-offs");
    }

    fn note(&self, what: String) {
        self.script.borrow_mut().note(format!("{}: {what}", self.path));
    }

    fn start(&mut self, id: ChildId) -> Input {
        let name = self.engine.child(id).unwrap().name().to_string();
        let driver = self.trees.get(&id).map(|tree| {
            let path = format!("{}/{name}", self.path);
            let mut driver = Self::new(tree, path, self.script.clone());
            driver.feed(Input::Boot);
            driver
        });
        let succeeds = match &driver {
            Some(driver) => driver.ended.is_none(),
            None => self.script.borrow_mut().next_start_succeeds(),
        };
        self.note(format!("start {name}{}", if succeeds { "" } else { " fails" }));
        if let Some(driver) = driver.filter(|_| succeeds) {
            self.below.insert(name, driver);
        }
        if succeeds { Input::Started(id) } else { Input::StartFailed(id) }
    }

    fn carry_out(&mut self, command: Command) -> Option<Input> {
        match command {
            Command::Start(id) => return Some(self.start(id)),
            Command::Stop(id) => {
                let name = self.engine.child(id).unwrap().name().to_string();
                if let Some(mut driver) = self.below.remove(&name) {
                    driver.feed(Input::End);
                }
                let what = format!("{}: stop {name}", self.path);
                self.script.borrow_mut().stopped(what);
                return Some(Input::Stopped(id));
            }
            Command::Forget(_) | Command::Wait(..) | Command::GiveUp(_) => {}
            // In OTP, the declarations of the initial children are not answered.
            Command::Answer(Ticket(0), _) => {}
            Command::Answer(_, answer) => self.note(format!(
                "answer: {}",
                match answer {
                    Ok(_) => "ok",
                    Err(Refusal::NotFound) => "not found",
                    Err(Refusal::AlreadyPresent) => "already present",
                    Err(Refusal::Full) => "full",
                    Err(Refusal::Significant) => "significant",
                    Err(Refusal::Running) => "running",
                    Err(Refusal::StartFailed) => "start failed",
                    Err(other) => panic!("{other:?}, although no operation is in progress"),
                }
            )),
            Command::Booted => self.note("booted".into()),
            Command::Ended(ending) => {
                self.ended = Some(ending);
                self.note(format!(
                    "ended: {}",
                    match ending {
                        Ending::Asked => "asked",
                        Ending::StartFailed(_) => "start failed",
                        Ending::GaveUp(_) => "gave up",
                        Ending::Automatic(_) => "automatic",
                    }
                ));
            }
        }
        None
    }
}

fn apply_to_model(model: &mut Model, what: &Action, name: &str) {
    match what {
        Action::Exit { abnormal } => model.exit(name, *abnormal),
        Action::Pass(_) => {}
        Action::Start(restart, significant) => {
            model.start_child(new_child(name, restart, significant))
        }
        Action::Terminate => model.terminate_child(name),
        Action::Restart => model.restart_child(name),
        Action::Delete => model.delete_child(name),
        Action::End => model.end("asked"),
    }
}

fn apply_to_driver(driver: &mut Driver, what: &Action, name: &str) {
    let ticket = Ticket(1);
    match what {
        Action::Exit { abnormal: true } => driver.exit(name, ChildExit::Killed),
        Action::Exit { abnormal: false } => driver.exit(name, ChildExit::Normal),
        Action::Pass(_) => {}
        Action::Start(restart, significant) => {
            driver.add(&new_child(name, restart, significant), ticket);
        }
        Action::Terminate => driver.feed(Input::Terminate { name: name.into(), ticket }),
        Action::Restart => driver.feed(Input::Restart { name: name.into(), ticket }),
        Action::Delete => driver.feed(Input::Delete { name: name.into(), ticket }),
        Action::End => driver.feed(Input::End),
    }
}

fn new_child(name: &str, restart: &Restart, significant: &bool) -> DeclaredChild {
    let (restart, significant) = (*restart, *significant);
    DeclaredChild { name: name.to_owned(), restart, significant, below: None }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(umbel_testkit::size(500, 4000)))]

    #[test]
    fn with_sequential_events_the_engine_does_what_otp_documents(
        tree in tree(),
        failing in vec(any::<Index>(), 0..4),
        ops in vec(op(), 0..60),
        stop_takes in 0..4_u64,
    ) {
        // The same starts fail in both, counted from the beginning.
        let failing = failing.iter().map(|index| index.index(60)).collect();
        let stop_takes = Duration::from_secs(stop_takes);
        let script = Script { failing, stop_takes, ..Script::default() };
        let scripts = [(); 2].map(|()| Rc::new(RefCell::new(script.clone())));
        let mut model = Model::new(&tree, "root".into(), scripts[0].clone());
        let mut driver = Driver::new(&tree, "root".into(), scripts[1].clone());
        model.boot();
        driver.feed(Input::Boot);

        for (under, name, what) in ops {
            if model.ended.is_some() {
                break;
            }
            if let Action::Pass(time) = what {
                scripts.iter().for_each(|script| script.borrow_mut().now += time);
            }
            let supervisors = model.supervisors();
            let path = under.get(&supervisors);
            model.at(path, &mut |model| apply_to_model(model, &what, &name));
            driver.at(path, &mut |driver| apply_to_driver(driver, &what, &name));
            let traces = scripts.each_ref().map(|script| script.borrow().trace.clone());
            prop_assert_eq!(&traces[1], &traces[0], "after {:?} to {} under {:?}", what, name, path);
            prop_assert_eq!(driver.statuses(), model.statuses(), "after {:?} to {} under {:?}", what, name, path);
        }
        prop_assert_eq!(driver.ended.is_some(), model.ended.is_some());
    }
}
