//! The variables, addresses, working directory and lifetime of one sandbox.

use std::io::Write;
use std::net::TcpListener;
use std::time::Duration;

use umbel_isolation::sandboxes::{Create, Keep, Level, PoolOptions, SandboxError, State};

use crate::support::{Place, command, python, shell, state, until};

#[tokio::test]
async fn a_warm_and_a_new_sandbox_keep_their_own_variables_and_directory_through_a_hibernation() {
    for (level, keep) in [(Level::Process, Keep::Files), (Level::Container, Keep::Memory)] {
        let Some(place) = Place::at(level, |_| {}).await else { continue };
        place.register("own", &format!("isolation = '{level}'\nenv = {{ A = 'a', B = 'b' }}"));
        let create = Create::new("ada").template("own").env("B", "own").directory("my/work");
        let new = place.sandboxes.create(create.clone()).await.unwrap();
        place.sandboxes.pool("own", PoolOptions::min(1)).await.unwrap();
        let warm = place.sandboxes.create(create).await.unwrap();
        let records = place.sandboxes.audit(Default::default()).await.unwrap();
        assert!(records.iter().any(|it| it.operation == "acquire" && it.sandbox == warm.id()));
        let script = "echo $A $B ${PWD#$HOME}";
        for sandbox in [new, warm] {
            assert_eq!(shell(&sandbox, script).await, "a own /my/work");
            shell(&sandbox, "cd; exec rm -r my").await;
            sandbox.hibernate(keep).await.unwrap();
            let done = sandbox.run(command(["sh", "-c", script]).env("B", "c")).await.unwrap();
            assert_eq!(done.stdout, "a c /my/work\n");
            assert_eq!(shell(&sandbox, script).await, "a own /my/work");
        }
        assert_eq!(shell(&place.create("own").await, script).await, "a b");
        place.sandboxes.shutdown().await;
    }
}

#[tokio::test]
async fn a_directory_that_cannot_be_created_is_refused_and_leaves_no_sandbox() {
    let Place { sandboxes, .. } = Place::new(|_| {}).await;
    for size in [0, 1] {
        sandboxes.pool("small", PoolOptions::min(size)).await.unwrap();
        let created = sandboxes.create(Create::new("ada").template("small").directory("/usr/a"));
        let error = created.await.unwrap_err();
        assert!(matches!(&error, SandboxError::Invalid(why) if why.contains("/usr/a")), "{error}");
        assert_eq!(sandboxes.list(), []);
    }
}

#[tokio::test]
async fn a_file_in_the_way_of_the_directory_fails_commands_but_no_resume() {
    let Place { sandboxes, .. } = Place::new(|_| {}).await;
    let create = Create::new("ada").template("small").directory("work");
    let sandbox = sandboxes.create(create).await.unwrap();
    shell(&sandbox, "cd; mv work old; echo a >work").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    sandbox.resume().await.unwrap();
    let done = sandbox.run(command(["pwd"])).await.unwrap();
    assert!(done.stderr.contains("cannot create the working directory work"), "{done:?}");
    let repair = command(["sh", "-c", "exec rm ~/work"]).directory("/");
    sandbox.run(repair).await.unwrap();
    assert_eq!(shell(&sandbox, "echo ${PWD#$HOME}").await, "/work");
}

#[tokio::test]
async fn a_sandbox_reaches_its_own_addresses_unless_its_template_denies_them() {
    let place = Place::new(|_| {}).await;
    if !place.has_namespaces_or_skips() {
        return;
    }
    let [allowed, denied] = [(); 2].map(|()| {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        std::thread::spawn(move || {
            server.incoming().flatten().try_for_each(|mut to| write!(to, "hi"))
        });
        address
    });
    place.register("closed", &format!("deny = ['{denied}']"));
    place.sandboxes.pool("closed", PoolOptions::min(1)).await.unwrap();
    let create = Create::new("ada").template("closed").allow(allowed.to_string());
    let own = place.sandboxes.create(create.allow(denied.to_string())).await.unwrap();
    let other = place.create("closed").await;
    for (sandbox, address, wanted) in
        [(&own, allowed, "hi"), (&own, denied, ""), (&other, allowed, "")]
    {
        let client = format!(
            "import _socket; s = _socket.socket(); s.connect(('127.0.0.1', {})); print(s.recv(2).decode(), end='')",
            address.port()
        );
        assert_eq!(python(sandbox, &client).await.stdout, wanted);
    }
    assert_eq!(own.view().await.unwrap().refused, [(denied.to_string(), 1)].into());
}

#[tokio::test]
async fn a_warm_and_a_new_sandbox_end_with_their_own_lifetime() {
    let place = Place::new(|_| {}).await;
    let lasting = place.create("small").await;
    for size in [0, 1] {
        place.sandboxes.pool("small", PoolOptions::min(size)).await.unwrap();
        let create = Create::new("bob").template("small").lifetime(Duration::from_millis(300));
        // On a busy machine, the lifetime can end during the start.
        let created = place.sandboxes.create(create).await;
        assert!(matches!(created, Ok(_) | Err(SandboxError::WrongState { .. })), "{created:?}");
        until("it is terminated", async || place.sandboxes.of_agent("bob").is_none()).await;
    }
    assert_eq!(state(&lasting).await, State::Running);
}
