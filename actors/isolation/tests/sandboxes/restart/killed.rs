//! Applications in processes of their own, which a SIGKILL ends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::{env, fs};

use futures_util::{StreamExt, future, stream};
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStdout, Command};
use umbel_actors::System;
use umbel_isolation::sandboxes::{
    Create, Keep, Level, SandboxView, Sandboxes, SandboxesOptions, State,
};

use super::{ASK, REMEMBER, keep_in, reason};
use crate::support::{
    Place, descendants, entries, open_directory, own_process, passes, shell, until,
};

/// The calling test in another process. Its lines that begin with `>` are its reports.
struct Application(Child, Lines<BufReader<ChildStdout>>);

impl Application {
    fn start(mut command: Command, base: &Path) -> Self {
        let mut child = command.env("TEST_BASE", base).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self(child, lines)
    }

    async fn report(&mut self) -> Option<String> {
        loop {
            if let Some((_, report)) = self.1.next_line().await.unwrap()?.split_once("> ") {
                return Some(report.into());
            }
        }
    }
}

/// Returns the directory that the test has given to this application.
fn given() -> PathBuf {
    env::var_os("TEST_BASE").unwrap().into()
}

async fn start(base: &Path) -> Place {
    let root = base.join("state");
    Place::new(|options| {
        keep_in(&root)(options);
        options.host.directory = base.join("hosts");
    })
    .await
}

#[tokio::test]
async fn a_hibernated_sandbox_survives_a_sigkill_with_its_id_agent_settings_and_memory() {
    let has_containers = Place::at(Level::Container, |_| {}).await.is_some();
    let level = if has_containers { Level::Container } else { Level::Process };
    let Some(command) = own_process() else {
        let place = start(&given()).await;
        let create = Create::new("bob").template("small").level(level).env("A", "a").directory("w");
        let sandbox = place.sandboxes.create(create).await.unwrap();
        shell(&sandbox, if has_containers { REMEMBER } else { "true" }).await;
        sandbox.hibernate(if has_containers { Keep::Memory } else { Keep::Files }).await.unwrap();
        place.create("small").await;
        println!("> {}", serde_json::to_string(&sandbox.view().await.unwrap()).unwrap());
        return future::pending().await;
    };
    let base = open_directory();
    let mut application = Application::start(command, base.path());
    let view: SandboxView = serde_json::from_str(&application.report().await.unwrap()).unwrap();
    let mut options = SandboxesOptions::from_env().unwrap();
    options.state_directory = Some(base.path().join("state"));
    let second = Sandboxes::start(&System::new("second"), options).await.unwrap_err();
    assert!(second.to_string().contains("another application uses it"), "{second}");
    application.0.kill().await.unwrap();

    let sandboxes = start(base.path()).await.sandboxes;
    assert_eq!(sandboxes.list(), [view]);
    let sandbox = sandboxes.of_agent("bob").unwrap();
    assert_eq!(shell(&sandbox, "echo $A $UMBEL_AGENT ${PWD#$HOME}").await, "a bob /w");
    assert_eq!(reason(&sandbox).await, "");
    if has_containers {
        assert_eq!(shell(&sandbox, ASK).await, "tea");
    }
    sandbox.terminate().await.unwrap();
}

#[tokio::test]
async fn after_an_upgrade_a_container_resumes_with_its_files_and_reports_its_lost_processes() {
    let Some(_) = Place::at(Level::Container, |_| {}).await else { return };
    let Some(command) = own_process() else {
        let sandbox = start(&given()).await.sandboxes.of_agent("ada").unwrap();
        assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
        assert!(reason(&sandbox).await.contains("the application's binary has changed"));
        return sandbox.terminate().await.unwrap();
    };
    let base = open_directory();
    let place = Place { level: Level::Container, ..start(base.path()).await };
    shell(&place.create("small").await, "echo a >kept").await;
    place.sandboxes.shutdown().await;
    // Another process writes the file, because one that another test starts would inherit it open.
    let (old, new) = (env::current_exe().unwrap(), base.path().join("upgraded"));
    let mut copy = Command::new("sh");
    copy.args(["-c", r#"cp "$0" "$1" && echo >>"$1""#]).args([&old, &new]);
    assert!(copy.status().await.unwrap().success());
    let mut upgraded = Command::new(new);
    upgraded.args(command.as_std().get_args()).env("TEST_ALONE", "1").env("TEST_BASE", base.path());
    passes(upgraded).await;
}

#[tokio::test]
async fn after_a_sigkill_during_any_step_each_sandbox_is_whole_and_current_or_absent() {
    if own_process().is_none() {
        let place = start(&given()).await;
        let cycles = async |_| loop {
            let sandbox = place.sandboxes.acquire("small", "ada").await.unwrap();
            for count in 0..2 {
                let report = |step| println!("> {} {count} {step}", sandbox.id());
                shell(&sandbox, &format!("echo {count} >count")).await;
                report("hibernating");
                sandbox.hibernate(Keep::Files).await.unwrap();
                report("hibernated");
                tokio::time::sleep(std::time::Duration::from_millis(10)).await;
                report("leaving");
                if count == 0 { sandbox.resume().await } else { sandbox.terminate().await }
                    .unwrap();
                report("left");
            }
        };
        return stream::iter(0..4).for_each_concurrent(None, &cycles).await;
    }
    let (base, mut survivors) = (open_directory(), 0);
    for round in 0..12 {
        let mut application = Application::start(own_process().unwrap(), base.path());
        let (mut last, mut reports) = (BTreeMap::new(), 0);
        while let Some(report) = application.report().await {
            let [id, count, step] =
                [0, 1, 2].map(|at| report.split(' ').nth(at).unwrap().to_owned());
            last.insert(id, (count, step));
            reports += 1;
            if reports == 1 + 3 * round {
                application.0.kill().await.unwrap();
            }
        }
        let sandboxes = start(base.path()).await.sandboxes;
        for (id, (count, step)) in last {
            let Some(sandbox) = sandboxes.get(&id) else {
                assert_ne!(step, "hibernated");
                continue;
            };
            assert_ne!(step, "left");
            assert_eq!(shell(&sandbox, "exec cat count").await, count);
            sandbox.terminate().await.unwrap();
            survivors += 1;
        }
        assert_eq!((sandboxes.list(), sandboxes.problems()), (vec![], vec![]));
        sandboxes.shutdown().await;
        assert!(entries(base.path().join("state/sandboxes")).is_empty());
    }
    assert!(survivors > 0);
}

/// `TEST_SANDBOXES=1000` runs this test at its full size, which needs 5,000 file descriptors.
#[tokio::test]
async fn after_a_sigkill_the_next_start_leaves_nothing_but_the_hibernated_sandboxes() {
    let count = env::var("TEST_SANDBOXES").map_or(20, |count| count.parse().unwrap());
    let Some(command) = own_process() else {
        let place = start(&given()).await;
        let add = async |index: usize| {
            let sandbox = place.sandboxes.acquire("small", &index.to_string()).await.unwrap();
            let background = if place.has_namespaces() { "; setsid sleep 9000 &" } else { "" };
            shell(&sandbox, &format!("echo {index} >kept{background}")).await;
            match index % 10 {
                0..4 => sandbox.hibernate(Keep::Files).await.unwrap(),
                4 => sandbox.pause().await.unwrap(),
                _ => {}
            }
            match index % 10 {
                2 => sandbox.resume().await.unwrap(),
                3 => sandbox.terminate().await.unwrap(),
                _ => {}
            }
        };
        stream::iter(0..count).for_each_concurrent(4, &add).await;
        println!("> {}", place.sandboxes.host_support().layers());
        return future::pending().await;
    };
    let base = open_directory();
    let (hosts, root) = (base.path().join("hosts"), base.path().join("state"));
    let mut application = Application::start(command, base.path());
    let layers = application.report().await.unwrap();
    let [host] = entries(&hosts).try_into().unwrap();
    let groups = fs::read_to_string(host.join("resources")).unwrap();
    let mut processes = descendants(application.0.id().unwrap());
    println!("{count} sandboxes, {} processes, {layers}", processes.len());
    assert!(processes.len() >= count);
    application.0.kill().await.unwrap();
    until("its processes have ended", async || {
        // It is up to the machine's init process to reap the keepers.
        let stat = |pid: &u32| fs::read_to_string(format!("/proc/{pid}/stat"));
        processes.retain(|pid| stat(pid).is_ok_and(|stat| !stat.contains(") Z ")));
        processes.is_empty()
    })
    .await;

    let sandboxes = start(base.path()).await.sandboxes;
    assert!(!host.exists() && !groups.lines().skip(1).any(|group| Path::new(group).exists()));
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap();
    assert!(!mounts.contains(base.path().to_str().unwrap()));
    assert!(entries(root.join("umbel-unfinished")).is_empty());
    let views = sandboxes.list();
    let agents: BTreeSet<_> = views.iter().flat_map(|view| view.agent_id.clone()).collect();
    assert_eq!(agents, (0..count).filter(|at| at % 10 < 2).map(|at| at.to_string()).collect());
    assert_eq!(entries(root.join("sandboxes")).len(), agents.len());
    for view in views {
        let sandbox = sandboxes.get(&view.id).unwrap();
        let kept = shell(&sandbox, "exec cat kept").await;
        assert_eq!((view.status, view.agent_id), (State::Hibernated, Some(kept)));
        sandbox.terminate().await.unwrap();
    }
    println!("{} sandboxes resumed with their files", agents.len());
}
