//! Commands, states, the schedule, and refusals.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, select_all};
use umbel_actors::System;
use umbel_isolation::sandboxes::{
    AuditQuery, Create, Exit, Isolation, Keep, Level, SandboxError, Sandboxes, SandboxesOptions,
    State, Template, Tools,
};

use crate::support::{Place, command, everywhere, open_directory, shell, state, until};

#[test]
fn a_command_gets_its_input_and_environment_and_reports_its_exit() {
    everywhere(async |place, sandbox| {
        let text = "ü".repeat(200_000);
        assert!(sandbox.run(command(["cat"]).stdin(&*text)).await.unwrap().stdout == text);
        let script = command(["sh", "-c", "echo $A $UMBEL_AGENT >&2; exit 3"]);
        let done = sandbox.run(script.env("A", "$b").stdin(text)).await.unwrap();
        assert_eq!((done.stderr.as_str(), done.exit), ("$b ada\n", Exit::Code(3)));
        assert_eq!(
            sandbox.run(command(["sh", "-c", "kill $$"])).await.unwrap().exit,
            Exit::Signal(15)
        );
        assert_eq!(sandbox.run(command(["no-such-program"])).await.unwrap().exit, Exit::Code(127));
        assert!(matches!(sandbox.run(["a\0"]).await, Err(SandboxError::Invalid(_))));
        if place.has_namespaces() {
            let hostname = sandbox.view().await.unwrap().hostname;
            assert_eq!(
                shell(sandbox, "uname -n; cat /run/umbel/agent").await,
                format!("{hostname}\nada")
            );
        }
    });
}

#[test]
fn a_paused_sandbox_makes_no_progress_until_a_command_resumes_it() {
    everywhere(async |_, sandbox| {
        let watch = "import time
last = time.monotonic(); open('watching', 'w')
while time.monotonic() - last < 0.25: last = time.monotonic(); time.sleep(0.01)";
        let pausing = async {
            until("it watches", async || {
                sandbox.run(command(["test", "-e", "watching"])).await.unwrap().exit
                    == Exit::Code(0)
            })
            .await;
            loop {
                sandbox.pause().await.unwrap();
                sandbox.pause().await.unwrap();
                // This is the gap that the command must notice.
                tokio::time::sleep(Duration::from_millis(300)).await;
                assert_eq!(state(sandbox).await, State::Paused);
                shell(sandbox, "true").await;
            }
        };
        tokio::select! {
            done = crate::support::python(sandbox, watch) => assert_eq!(done.exit, Exit::Code(0)),
            () = pausing => {}
        }
        sandbox.resume().await.unwrap();
    });
}

#[tokio::test]
async fn terminate_works_in_every_state_and_twice() {
    let place = Place::new(|_| {}).await;
    for steps in 0..5 {
        let sandbox = place.create("small").await;
        assert_eq!(place.sandboxes.of_agent("ada").unwrap().id(), sandbox.id());
        if steps >= 1 {
            sandbox.pause().await.unwrap();
        }
        if steps >= 3 {
            sandbox.hibernate(Keep::Files).await.unwrap();
            assert_eq!(
                sandbox.pause().await,
                Err(SandboxError::WrongState { state: State::Hibernated, wanted: State::Paused })
            );
        }
        let overtaken = async {
            match steps {
                2 => drop(sandbox.hibernate(Keep::Files).await),
                4 => drop(sandbox.resume().await),
                _ => {}
            }
        };
        assert_eq!(
            tokio::join!(overtaken, sandbox.terminate(), sandbox.terminate()),
            ((), Ok(()), Ok(()))
        );
        sandbox.terminate().await.unwrap();
        assert_eq!(
            sandbox.run(["true"]).await,
            Err(SandboxError::WrongState { state: State::Terminated, wanted: State::Running })
        );
        assert_eq!(place.sandboxes.list(), []);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminated_sandbox_leaves_no_dead_letter() {
    let system = System::new("test");
    let sandboxes = Sandboxes::start(&system, SandboxesOptions::from_env().unwrap()).await.unwrap();
    let small = Template::from_toml("resources.memory_gb = 0.125").unwrap();
    sandboxes.templates().register("small", small).unwrap();
    let mut letters = system.dead_letters();
    // The message about the end of the processes races with the end of the actor.
    for round in 0..200 {
        let sandbox = sandboxes.create(Create::new("ada").template("small")).await.unwrap();
        if round % 2 == 1 {
            sandbox.hibernate(Keep::Files).await.unwrap();
        }
        sandbox.terminate().await.unwrap();
    }
    sandboxes.shutdown().await;
    let letter = letters.recv().now_or_never().flatten();
    assert!(letter.is_none(), "{letter:?}");
}

#[tokio::test]
async fn the_command_over_the_limit_is_refused_and_terminate_ends_the_others() {
    let place = Place::new(|_| {}).await;
    place.register("wide", "resources.processes = 100");
    let sandbox = place.create("wide").await;
    let (first, _, others) =
        select_all((0..65).map(|_| Box::pin(sandbox.run(command(["sleep", "900"]))))).await;
    assert!(matches!(first, Err(SandboxError::Full { limit: 64, .. })), "{first:?}");
    assert_eq!(sandbox.hibernate(Keep::Files).await, Err(SandboxError::InUse));
    sandbox.terminate().await.unwrap();
    assert!(
        join_all(others)
            .await
            .into_iter()
            .flatten()
            .all(|done| matches!(done.exit, Exit::Signal(_)))
    );
}

#[tokio::test]
async fn the_schedule_pauses_an_idle_sandbox_but_not_a_running_command() {
    let place =
        Place::new(|options| options.schedule.idle_pause = Some(Duration::from_millis(20))).await;
    let sandbox = place.create("small").await;
    shell(&sandbox, "exec sleep 0.3").await;
    until("it is paused", async || state(&sandbox).await == State::Paused).await;
}

#[tokio::test]
async fn the_schedule_hibernates_and_terminates() {
    let soon = Some(Duration::from_millis(50));
    let place = Place::new(|options| options.schedule.idle_hibernate = soon).await;
    let sandbox = place.create("small").await;
    shell(&sandbox, "echo a >kept").await;
    until("it has hibernated", async || state(&sandbox).await == State::Hibernated).await;
    assert_eq!(shell(&sandbox, "exec cat kept").await, "a");

    let place = Place::new(|options| options.schedule.age_max = soon).await;
    place.sandboxes.pool("small", umbel_isolation::sandboxes::PoolOptions::min(1)).await.unwrap();
    let sandbox = place.create("small").await;
    until("it is terminated", async || state(&sandbox).await == State::Terminated).await;
    let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
    assert!(
        records.iter().any(|record| record.by == "schedule" && record.operation == "terminate")
    );
}

#[tokio::test]
async fn a_level_or_feature_that_the_host_lacks_is_refused_with_the_way_to_get_it() {
    let refusal = async |place: &Place, template, level| match place
        .sandboxes
        .create(Create::new("ada").template(template).level(level))
        .await
    {
        Err(SandboxError::Unsupported(why)) if place.sandboxes.list().is_empty() => why,
        other => panic!("{other:?}"),
    };
    let reduced = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    reduced.register("tools", "tools = ['sh', 'json', 'no-such-tool', 'nor_this']");
    assert!(refusal(&reduced, "small", Level::Container).await.contains("needs namespaces"));
    assert!(refusal(&reduced, "code-executor", Level::Process).await.contains("need namespaces"));
    assert!(refusal(&reduced, "web-navigator", Level::Process).await.contains("UMBEL_CGROUP"));
    assert!(
        refusal(&reduced, "tools", Level::Process)
            .await
            .contains("lacks no-such-tool, nor_this: install them below /usr (apt-get install no-such-tool nor_this)")
    );

    let empty = open_directory();
    let place = Place::new(|options| {
        (options.vm_files, options.tools) = (empty.path().into(), Tools::Wanted)
    })
    .await;
    assert!(refusal(&place, "small", Level::Vm).await.contains(if place.has_namespaces() {
        "apt-get install"
    } else {
        "namespaces"
    }));
    let error = place.create("data-analyst").await.hibernate(Keep::Memory).await.unwrap_err();
    assert!(error.to_string().contains("keep only the files"));
}

#[tokio::test]
async fn a_template_with_a_root_sees_that_directory_instead_of_the_hosts() {
    let (place, root) = (Place::new(|_| {}).await, open_directory());
    if place.has_namespaces_or_skips() {
        std::fs::create_dir(root.path().join("usr")).unwrap();
        std::fs::write(root.path().join("usr/text"), "").unwrap();
        place.register("own", &format!("root = {:?}", root.path()));
        let sandbox = place.create("own").await;
        assert_eq!(sandbox.run(command(["/usr/text"])).await.unwrap().exit, Exit::Code(126));
        assert_eq!(sandbox.run(command(["/usr/bin/env"])).await.unwrap().exit, Exit::Code(127));
    }
}
