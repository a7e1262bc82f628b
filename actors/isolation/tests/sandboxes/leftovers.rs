//! Nothing remains of runs and sandboxes, however they end.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use tokio::io::{AsyncBufReadExt, BufReader};
use umbel::code::{Code, CodeOptions, Ended, Run, Streams};
use umbel_actors::System;
use umbel_isolation::sandboxes::{Keep, Level, State};
use umbel_testkit::{size, skip};

use crate::support::{
    LONG, Place, descendants, directories, entries, open_directory, own_process, passes, shell,
    state, until,
};

/// Returns the recorded cgroups of all hosts below a base directory.
fn cgroups(base: &Path) -> Vec<PathBuf> {
    let records =
        entries(base).into_iter().map(|host| fs::read_to_string(host.join("resources")).unwrap());
    records.flat_map(|text| text.lines().skip(1).map(PathBuf::from).collect::<Vec<_>>()).collect()
}

/// Counts processes, descriptors, mounts, directories and cgroups. Only the first three can hold a namespace.
fn census(base: &Path) -> [usize; 5] {
    [
        descendants(std::process::id()).len(),
        entries("/proc/self/fd").len(),
        fs::read_to_string("/proc/self/mountinfo").unwrap().matches("umbel-host").count(),
        directories(base).len(),
        cgroups(base).into_iter().flat_map(entries).filter(|path| path.is_dir()).count(),
    ]
}

async fn no_process_is_left() {
    until("no process is left", async || descendants(std::process::id()).is_empty()).await;
}

#[tokio::test]
async fn many_runs_leave_no_resources() {
    if let Some(alone) = own_process() {
        return passes(alone).await;
    }
    let base = open_directory();
    let place = Place::new(|options| options.host.directory = base.path().into()).await;
    let mut options = CodeOptions::from_env().unwrap();
    (options.warm, options.host.directory) = (0, base.path().into());
    options.limits.time = LONG;
    let code = Code::start(&System::new("test"), options).await.unwrap();
    no_process_is_left().await;
    let [_, descriptors, ..] = census(base.path());
    let round = async |index: u32| {
        let (language, endless) =
            if index.is_multiple_of(10) { ("py", "while True: pass") } else { ("js", "for (;;);") };
        let sandbox = place.sandboxes.acquire("small", "ada").await.unwrap();
        let moment = Duration::from_millis((index % 23).into());
        match index % 6 {
            0 => assert_eq!(
                code.run(Run::new(language, endless).timeout(moment)).await.unwrap().ended,
                Ended::TimedOut
            ),
            3 => assert!(
                tokio::time::timeout(moment, code.run(Run::new(language, endless))).await.is_err()
            ),
            _ => {
                assert_eq!(code.run(Run::new(language, "1")).await.unwrap().ended, Ended::Finished)
            }
        }
        if index.is_multiple_of(3) {
            assert!(tokio::time::timeout(moment, sandbox.run(["sleep", "900"])).await.is_err());
            sandbox.pause().await.unwrap();
        } else {
            shell(&sandbox, "echo a >file").await;
        }
        sandbox.terminate().await.unwrap();
    };
    stream::iter(0..size(60, 1_000)).for_each_concurrent(6, &round).await;
    until(
        "all resources are released",
        async || matches!(census(base.path()), [0, open, 0, 0, 0] if open <= descriptors),
    )
    .await;
    place.sandboxes.shutdown().await;
    drop((place, code));
    until("both hosts are removed", async || entries(&base).is_empty()).await;
}

#[tokio::test]
async fn next_start_removes_resources_of_a_killed_application() {
    let sandboxes = size(7, 25);
    let Some(mut application) = own_process() else {
        for place in Place::all().await {
            for index in 0..if place.level == Level::Process { sandboxes } else { 1 } {
                let sandbox = place.create("small").await;
                shell(
                    &sandbox,
                    if place.has_namespaces() { "setsid sleep 900 &" } else { "echo a >file" },
                )
                .await;
                match index {
                    1..5 => sandbox.pause().await.unwrap(),
                    5 => sandbox.hibernate(Keep::Files).await.unwrap(),
                    _ => drop(tokio::spawn(async move { sandbox.run(["sleep", "900"]).await })),
                }
            }
        }
        println!("ready");
        return tokio::time::sleep(LONG).await;
    };
    let base = open_directory();
    let mut application =
        application.env("UMBEL_SANDBOX_DIR", base.path()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(application.stdout.take().unwrap()).lines();
    while lines.next_line().await.unwrap().unwrap() != "ready" {}
    let (mut processes, groups) = (descendants(application.id().unwrap()), cgroups(base.path()));
    let (count, killed) = (processes.len(), tokio::time::Instant::now());
    assert!(count > 2 * (sandboxes - 1));
    application.kill().await.unwrap();
    until("its processes have ended", async || {
        // It is up to the machine's init process to reap the keepers.
        processes.retain(|pid| {
            fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
        });
        processes.is_empty()
    })
    .await;
    println!("{count} processes ended within {:?}", killed.elapsed());
    let left = entries(&base);
    Place::new(|options| options.host.directory = base.path().into())
        .await
        .sandboxes
        .shutdown()
        .await;
    assert!(!left.is_empty() && !left.iter().chain(&groups).any(|path| path.exists()));
    until("the new host is removed", async || entries(&base).is_empty()).await;
}

#[tokio::test]
async fn failed_restore_leaves_no_process() {
    if let Some(alone) = own_process() {
        return passes(alone).await;
    }
    for (level, keep) in [(Level::Process, Keep::Files), (Level::Container, Keep::Memory)] {
        let base = open_directory();
        let Some(place) =
            Place::at(level, |options| options.host.directory = base.path().into()).await
        else {
            continue;
        };
        let sandbox = place.create("small").await;
        shell(&sandbox, "echo a >kept").await;
        sandbox.hibernate(keep).await.unwrap();
        no_process_is_left().await;
        let image = directories(base.path()).into_iter().flat_map(entries).min().unwrap();
        let bytes = fs::read(&image).unwrap();
        fs::write(&image, "damaged").unwrap();
        sandbox.resume().await.unwrap_err();
        assert_eq!(state(&sandbox).await, State::Failed);
        no_process_is_left().await;
        fs::write(&image, bytes).unwrap();
        assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
        place.sandboxes.shutdown().await;
        drop(place);
        until("the host is removed", async || entries(&base).is_empty()).await;
    }
}

#[tokio::test]
async fn cleanup_ignores_sandboxes_of_other_applications() {
    let place = Place::new(|_| {}).await;
    let Some(other) = own_process() else { return };
    let (running, hibernated) = (place.create("small").await, place.create("small").await);
    for sandbox in [&running, &hibernated] {
        shell(sandbox, "echo a >kept").await;
    }
    hibernated.hibernate(Keep::Files).await.unwrap();
    passes(other).await;
    for sandbox in [&running, &hibernated] {
        assert_eq!(shell(sandbox, "exec cat kept").await, "a");
    }
}

#[tokio::test]
async fn code_that_has_cleared_its_death_signal_does_not_outlive_a_killed_keeper() {
    if let Some(alone) = own_process() {
        return passes(alone).await;
    }
    let mut options = CodeOptions::from_env().unwrap();
    (options.warm, options.limits.time) = (0, LONG);
    let code = Code::start(&System::new("test"), options).await.unwrap();
    if code.isolation().unwrap().cgroup.is_none() {
        return skip("cgroup", "run as root, or set UMBEL_CGROUP");
    }
    no_process_is_left().await;
    let script = "import ctypes, time; ctypes.CDLL(None).prctl(1, 0); print(); time.sleep(120)";
    let (output, mut printed) = tokio::sync::mpsc::unbounded_channel();
    let streams = Streams { stdin: None, output: Some(output) };
    let (done, ()) = tokio::join!(code.run_with(Run::new("py", script), streams), async {
        printed.recv().await.unwrap();
        let keeper = Pid::from_raw(descendants(std::process::id())[0].cast_signed()).unwrap();
        pidfd_send_signal(pidfd_open(keeper, PidfdFlags::empty()).unwrap(), Signal::KILL).unwrap();
    });
    assert_eq!(done.unwrap().ended, Ended::Crashed);
}

#[tokio::test]
async fn a_shutdown_of_code_execution_waits_for_workers_that_are_just_starting() {
    let (base, mut options) = (open_directory(), CodeOptions::from_env().unwrap());
    options.host.directory = base.path().into();
    let code = Code::start(&System::new("test"), options).await.unwrap();
    code.run(Run::new("py", "1")).await.unwrap();
    code.shutdown().await;
    assert!(entries(&base).is_empty());
}
