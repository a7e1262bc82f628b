//! The state directory: sandboxes and templates that outlive their application.

mod killed;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use umbel_actors::System;
use umbel_isolation::sandboxes::{
    AuditQuery, Create, Exit, Keep, Level, SandboxError, SandboxRef, Sandboxes, SandboxesOptions,
    State, Template,
};

use crate::support::{
    LONG, Place, command, entries, open_directory, own_process, passes, shell, state, until,
};

/// A script that leaves a process whose memory has the answer to [`ASK`].
const REMEMBER: &str = "mkfifo ask answer; (while read _; do echo tea; done <>ask 1<>answer) &";
const ASK: &str = "echo >ask; head -n 1 answer";

fn keep_in(root: &Path) -> impl FnOnce(&mut SandboxesOptions) {
    |options| options.state_directory = Some(root.into())
}

/// Writes the fixture of a hibernated sandbox, with one text of its record replaced.
pub(crate) fn store(root: &Path, id: &str, (from, to): (&str, &str)) -> PathBuf {
    let image = root.join("sandboxes").join(id);
    let record = include_str!("fixtures/sandbox-1.txt").replace("00000000000000aa", id);
    assert!(record.contains(from));
    fs::create_dir_all(&image).unwrap();
    fs::write(image.join("record"), record.replacen(from, to, 1)).unwrap();
    fs::write(image.join("version"), "umbel-image 1\n").unwrap();
    fs::write(image.join("files.tar"), include_bytes!("fixtures/image-1.tar")).unwrap();
    image
}

async fn reason(sandbox: &SandboxRef) -> String {
    sandbox.view().await.unwrap().reason.unwrap_or_default()
}

#[tokio::test]
async fn a_shutdown_hibernates_running_paused_busy_and_resuming_sandboxes_but_no_pool() {
    let root = open_directory();
    let place = Place::new(keep_in(root.path())).await;
    place.register("pooled", "pool = 1");
    let mut all = Vec::new();
    for _ in 0..5 {
        let sandbox = place.create("small").await;
        shell(&sandbox, &format!("echo {} >kept", sandbox.id())).await;
        all.push(sandbox);
    }
    all[1].pause().await.unwrap();
    all[2].hibernate(Keep::Files).await.unwrap();
    let busy = all[3].run(command(["sh", "-c", ">busy; exec sleep 900"]));
    let (cut, ()) = tokio::join!(busy, async {
        let is_busy = async || all[3].run(command(["test", "-e", "busy"])).await.unwrap().exit;
        until("it is busy", async || is_busy().await == Exit::Code(0)).await;
        _ = tokio::join!(
            all[2].resume(),
            all[4].hibernate(Keep::Files),
            place.sandboxes.shutdown()
        );
    });
    assert!(!cut.is_ok_and(|done| done.exit == Exit::Code(0)));
    assert_eq!(
        (place.sandboxes.problems(), entries(root.path().join("sandboxes")).len()),
        (vec![], 5)
    );
    assert!(all[0].terminate().await.unwrap_err().to_string().contains("after the next start"));
    assert!(!place.sandboxes.was_terminated(all[0].id()));

    let next = Place::new(keep_in(root.path())).await.sandboxes;
    assert_eq!(next.of_agent("ada").unwrap().id(), all[4].id());
    for id in all.iter().map(SandboxRef::id) {
        let sandbox = next.get(id).unwrap();
        assert_eq!(shell(&sandbox, "exec cat kept").await, id);
        sandbox.terminate().await.unwrap();
    }
    next.shutdown().await;
    assert!(entries(root.path().join("sandboxes")).is_empty());
}

#[tokio::test]
async fn the_shutdown_of_the_system_hibernates_a_container_with_its_memory() {
    let root = open_directory();
    let Some(first) = Place::at(Level::Container, keep_in(root.path())).await else { return };
    first.sandboxes.shutdown().await;
    let (system, mut options) = (System::new("test"), SandboxesOptions::from_env().unwrap());
    keep_in(root.path())(&mut options);
    let sandboxes = Sandboxes::start(&system, options).await.unwrap();
    let create = Create::new("ada").template("small").level(Level::Container);
    shell(&sandboxes.create(create).await.unwrap(), REMEMBER).await;
    let _ = system.shutdown(LONG).await;

    let next = Place::new(keep_in(root.path())).await.sandboxes;
    let sandbox = next.of_agent("ada").unwrap();
    sandbox.resume().await.unwrap();
    assert_eq!(reason(&sandbox).await, "");
    assert_eq!(shell(&sandbox, ASK).await, "tea");
    sandbox.terminate().await.unwrap();
}

#[tokio::test]
async fn a_shutdown_during_a_job_and_an_upload_keeps_the_whole_files_and_reports_the_loss() {
    let root = open_directory();
    let Some(place) = Place::at(Level::Container, keep_in(root.path())).await else { return };
    let sandbox = place.create("small").await;
    sandbox.upload("whole", &b"tea"[..]).await.unwrap();
    sandbox.start(["sleep", "900"]).await.unwrap();
    let (_source, content) = tokio::io::duplex(1);
    tokio::select! {
        ended = sandbox.upload("half", content) => panic!("{ended:?}"),
        () = async {
            until("it has begun", async || sandbox.list(".").await.unwrap().len() == 2).await;
            place.sandboxes.shutdown().await;
        } => {}
    }

    let next = Place::new(keep_in(root.path())).await.sandboxes;
    let sandbox = next.of_agent("ada").unwrap();
    assert!(reason(&sandbox).await.contains("has ended a command"));
    assert_eq!(shell(&sandbox, "exec ls -A").await, "whole");
    sandbox.terminate().await.unwrap();
}

#[tokio::test]
async fn a_memory_image_that_cannot_be_restored_falls_back_to_its_files_and_reports_that() {
    let root = open_directory();
    let Some(place) = Place::at(Level::Container, keep_in(root.path())).await else { return };
    let sandbox = place.create("small").await;
    shell(&sandbox, "echo a >kept").await;
    sandbox.hibernate(Keep::Memory).await.unwrap();
    let image = root.path().join("sandboxes").join(sandbox.id());
    fs::write(image.join("checkpoint.img"), "of another runsc").unwrap();
    assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
    let reason = reason(&sandbox).await;
    assert!(reason.contains("has kept only its files"), "{reason}");
    let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
    assert!(records.iter().any(|it| it.operation == "resume" && it.reason == Some(reason.clone())));
    sandbox.terminate().await.unwrap();
}

#[tokio::test]
async fn records_of_version_one_are_loaded_and_damaged_ones_are_reported_and_left_alone() {
    let root = open_directory();
    let (good, cut) = (store(root.path(), "a", ("", "")), store(root.path(), "b", ("", "")));
    fs::write(cut.join("files.tar"), &include_bytes!("fixtures/image-1.tar")[..1024]).unwrap();
    let damaged = [
        (store(root.path(), "c", ("sandbox 1", "sandbox 2")), "unknown version"),
        (store(root.path(), "d", (r#"{"B":"b"}"#, r#""secret""#)), "damaged"),
        (store(root.path(), "e", (r#""id":"e""#, r#""id":"a""#)), "another id"),
        (store(root.path(), "f", (r#""cpu":1.0"#, r#""cpu":-1"#)), "resources.cpu"),
        (root.path().join("sandboxes/g"), "missing"),
        (root.path().join("templates/empty"), "unknown version"),
    ];
    fs::create_dir(&damaged[4].0).unwrap();
    fs::create_dir(root.path().join("templates")).unwrap();
    fs::write(&damaged[5].0, "").unwrap();
    fs::write(root.path().join("templates/old"), include_str!("fixtures/template-1.txt")).unwrap();

    let Place { sandboxes, .. } = Place::new(keep_in(root.path())).await;
    let problems = sandboxes.problems();
    assert!(
        problems.len() == damaged.len() && !problems.concat().contains("secret"),
        "{problems:?}"
    );
    for (path, why) in &damaged {
        let path = path.to_str().unwrap();
        assert!(problems.iter().any(|it| it.contains(path) && it.contains(why)), "{problems:?}");
    }
    let sandbox = sandboxes.get("a").unwrap();
    let script = "echo $A $B $UMBEL_AGENT $HOSTNAME ${PWD#$HOME}; exec cat ../notes";
    assert_eq!(shell(&sandbox, script).await, "a b ada old-abcdef /work\ntea");
    assert_eq!(sandbox.view().await.unwrap().created_at, "2026-01-02T03:04:05.006Z");
    assert!(!good.exists());
    let error = sandboxes.get("b").unwrap().resume().await.unwrap_err();
    assert!(error.to_string().contains("files.tar must have"), "{error}");
    until("the template's pool is full", async || sandboxes.pools()["old"].ready == 1).await;
    sandboxes.shutdown().await;
    assert!(cut.exists() && damaged.iter().all(|(path, _)| path.exists()));
}

#[tokio::test]
async fn lifetimes_and_idle_times_continue_while_no_application_runs() {
    let root = open_directory();
    let lifetime = |seconds: u64| format!(r#""lifetime":{{"secs":{seconds},"nanos":0}}"#);
    let expired = store(root.path(), "a", (r#""lifetime":null"#, &lifetime(86_400)));
    let idle = store(root.path(), "b", ("", ""));
    let place = Place::new(keep_in(root.path())).await;
    until("the lifetime has ended", async || place.sandboxes.was_terminated("a")).await;
    let create = Create::new("bob").template("small").lifetime(Duration::from_secs(3_600));
    let young = place.sandboxes.create(create).await.unwrap();
    place.sandboxes.shutdown().await;
    assert!(!expired.exists() && idle.exists());

    let place = Place::new(|options| {
        keep_in(root.path())(options);
        options.schedule.idle_terminate = Some(Duration::from_secs(86_400));
        // A short time makes the schedule look often.
        options.schedule.idle_pause = Some(Duration::from_millis(100));
    });
    let sandboxes = place.await.sandboxes;
    until("the idle time has ended", async || sandboxes.was_terminated("b")).await;
    assert_eq!(state(&sandboxes.get(young.id()).unwrap()).await, State::Hibernated);
    assert!(!idle.exists());
}

#[tokio::test]
async fn a_stored_template_stays_until_its_first_registration_after_a_restart_replaces_it() {
    let root = open_directory();
    let place = Place::new(keep_in(root.path())).await;
    place.register("other", "env.A = 'other'");
    place.register("own", "pool = 2\nenv.A = 'old'");
    let old = place.create("own").await;
    place.sandboxes.shutdown().await;

    let place = Place::new(keep_in(root.path())).await;
    place.register("own", "pool = 2\nenv.A = 'new'");
    let again = place.sandboxes.templates().register("own", Template::default());
    assert_eq!(again, Err(SandboxError::NameTaken("own".into())));
    until("the pool is full", async || place.sandboxes.pools()["own"].ready == 2).await;
    let old = place.sandboxes.get(old.id()).unwrap();
    let (new, other) = (place.create("own").await, place.create("other").await);
    for (sandbox, wanted) in [(old, "old"), (new, "new"), (other, "other")] {
        assert_eq!(shell(&sandbox, "echo $A").await, wanted);
    }
    place.sandboxes.shutdown().await;
    assert!(place.sandboxes.templates().register("late", Template::default()).is_err());
}

#[tokio::test]
async fn a_sandbox_that_cannot_be_stored_continues_and_its_loss_at_the_shutdown_is_reported() {
    let root = open_directory();
    let place = Place::new(keep_in(root.path())).await;
    let sandbox = place.create("small").await;
    fs::remove_dir(root.path().join("sandboxes")).unwrap();
    assert!(sandbox.hibernate(Keep::Files).await.unwrap_err().to_string().contains("No such file"));
    assert_eq!(shell(&sandbox, "echo a").await, "a");
    place.sandboxes.shutdown().await;
    let [problem] = place.sandboxes.problems().try_into().unwrap();
    assert!(problem.contains(&format!("{} is lost: cannot hibernate", sandbox.id())), "{problem}");
    assert!(entries(root.path().join("umbel-unfinished")).is_empty());
}

#[tokio::test]
async fn a_shutdown_on_a_disk_with_room_for_one_of_two_sandboxes_keeps_one() {
    // A host with this level can also mount a small disk.
    if Place::at(Level::Container, |_| {}).await.is_none() {
        return;
    }
    if let Some(alone) = own_process() {
        let (root, alone) = (open_directory(), alone.as_std());
        let mut mounting = tokio::process::Command::new("unshare");
        let script = r#"mount -t tmpfs -o size=13m small "$TEST_ALONE"; exec "$0" "$@""#;
        mounting.args(["--mount", "sh", "-ec", script]).arg(alone.get_program());
        mounting.args(alone.get_args()).env("TEST_ALONE", root.path()).kill_on_drop(true);
        return passes(mounting).await;
    }
    let root = PathBuf::from(env::var("TEST_ALONE").unwrap());
    let place = Place::new(keep_in(&root)).await;
    for _ in 0..2 {
        shell(&place.create("small").await, "exec head -c 12M /dev/urandom >data").await;
    }
    place.sandboxes.shutdown().await;
    let [problem] = place.sandboxes.problems().try_into().unwrap();
    assert!(problem.contains("is lost") && problem.contains("No space left"), "{problem}");
    assert_eq!(entries(root.join("sandboxes")).len(), 1);
}

#[tokio::test]
async fn an_image_that_cannot_be_removed_fails_the_resume_and_the_termination_and_stays() {
    let root = open_directory();
    let place = Place::new(keep_in(root.path())).await;
    let sandbox = place.create("small").await;
    shell(&sandbox, "echo a >kept").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    let unfinished = root.path().join("umbel-unfinished");
    fs::remove_dir(&unfinished).unwrap();
    for refused in [sandbox.terminate().await, sandbox.resume().await] {
        assert!(refused.unwrap_err().to_string().contains("cannot remove the image"));
    }
    fs::create_dir(&unfinished).unwrap();
    assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
}

#[tokio::test]
async fn a_termination_that_overtakes_a_hibernation_or_a_resume_leaves_no_image() {
    let root = open_directory();
    let place = Place::new(keep_in(root.path())).await;
    for round in 0..20 {
        let sandbox = place.create("small").await;
        let both = async { (sandbox.hibernate(Keep::Files).await, sandbox.resume().await) };
        _ = tokio::time::timeout(Duration::from_millis(3 * round), both).await;
        sandbox.terminate().await.unwrap();
    }
    place.sandboxes.shutdown().await;
    assert_eq!(
        (entries(root.path().join("sandboxes")), place.sandboxes.problems()),
        (vec![], vec![])
    );
}

#[tokio::test]
async fn after_the_restart_and_the_kill_of_each_child_sandboxes_start_and_kept_ones_resume() {
    let (root, system) = (open_directory(), System::new("test"));
    let mut options = SandboxesOptions::from_env().unwrap();
    keep_in(root.path())(&mut options);
    let sandboxes = Sandboxes::start(&system, options).await.unwrap();
    let tree = system.trees(1).0.remove(0);
    sandboxes.templates().register("small", Template::default()).unwrap();
    let create = async || sandboxes.create(Create::new("ada").template("small")).await;
    let kept = create().await.unwrap();
    shell(&kept, "echo tea >kept").await;
    let id = kept.id();
    let has_file = async || {
        let Some(kept) = sandboxes.get(id) else { return false };
        kept.run(command(["cat", "kept"])).await.is_ok_and(|it| it.stdout == "tea\n")
    };
    for place in 0..tree.count_children().await.unwrap().specs {
        for is_killed in [false, true] {
            sandboxes.get(id).unwrap().hibernate(Keep::Files).await.unwrap();
            let child = async || tree.which_children().await.unwrap().remove(place);
            let former = child().await;
            if is_killed {
                let mut actors = tree.cell().get_children().into_iter();
                actors.find(|it| Some(it.get_id().to_string()) == former.actor).unwrap().kill();
            } else {
                tree.stop_and_start_child(former.name.clone()).await.unwrap();
            }
            until("it has restarted", async || child().await.restarts > former.restarts).await;
            until("the kept sandbox has its file", &has_file).await;
            create().await.unwrap().terminate().await.unwrap();
        }
    }
    sandboxes.shutdown().await;
    assert_eq!(sandboxes.problems(), [""; 0]);
}
