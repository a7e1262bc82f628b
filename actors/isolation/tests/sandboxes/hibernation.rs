//! Hibernation with files and with memory.

use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use std::{env, fs};

use umbel_isolation::sandboxes::{AuditQuery, Keep, Level, State};

use crate::support::{
    Place, directories, entries, everywhere, open_directory, own_process, passes, python, shell,
    state, until,
};

/// A program that prints the modes of the files without permissions, and then their content.
const LOCKED: &str = r"import os
for path in ['locked\n1', 'in', 'in/side', 'in/side/c']:
    print(oct(os.stat(path).st_mode & 0o777), end=' ', flush=True); os.chmod(path, 0o700)
print(open('locked\n1').read() + open('in/side/c').read(), end='')";

#[test]
fn files_even_without_permissions_survive_a_hibernation_at_every_level() {
    everywhere(async |place, sandbox| {
        for script in [
            "exec mkdir -p 'a b/.c'",
            "exec head -c 300000 /dev/urandom >'a b/.c/d'",
            "exec ln -s 'a b/.c/d' link",
            "umask 777; echo a >'locked\n1'",
        ] {
            shell(sandbox, script).await;
        }
        if place.has_namespaces() {
            let script =
                "mkdir -p in/side; echo b >in/side/c; chmod 200 in/side/c; chmod 0 in/side in";
            shell(sandbox, script).await;
        }
        let sum = async || shell(sandbox, "echo $HOSTNAME; exec cksum link").await;
        let before = sum().await;
        sandbox.hibernate(Keep::Files).await.unwrap();
        assert_eq!(state(sandbox).await, State::Hibernated);
        assert_eq!(tokio::join!(sum(), sum()), (before.clone(), before));
        // With reduced isolation, no command can change a mode.
        let wanted = if place.has_namespaces() { "0o0 0o0 0o0 0o200 a\nb\n" } else { "0o0 " };
        assert_eq!(python(sandbox, LOCKED).await.stdout, wanted);
        let records = place
            .sandboxes
            .audit(AuditQuery { sandbox: Some(sandbox.id().into()), ..AuditQuery::default() })
            .await
            .unwrap();
        assert_eq!(
            records
                .iter()
                .filter(|record| record.from == Some(State::Hibernated) && record.outcome == "ok")
                .count(),
            1
        );
    });
}

#[tokio::test]
async fn three_hibernations_keep_an_open_shell_its_memory_and_its_files() {
    let base = open_directory();
    let Some(place) =
        Place::at(Level::Container, |options| options.host.directory = base.path().into()).await
    else {
        return;
    };
    let sandbox = place.create("small").await;
    shell(&sandbox, "mkfifo ask answer; (n=0; while read _; do n=$((n + 1)); echo $n >&2; echo $n; done <>ask 1<>answer 3</etc/hosts) &").await;
    for expected in ["1", "1\n2", "1\n2\n3"] {
        sandbox.hibernate(Keep::Memory).await.unwrap();
        assert_eq!(
            shell(&sandbox, "echo >ask; head -n 1 answer >>counts; cat counts").await,
            expected
        );
        sandbox.pause().await.unwrap();
    }
    assert!(
        !directories(&place.directory).iter().any(|path| path.to_string_lossy().contains("image-"))
    );
    place.sandboxes.shutdown().await;
    drop(place);
    until("the host's directory is removed", async || entries(&base).is_empty()).await;
}

/// A server that greets each connection. It prints its process id and its port, and waits by `select.WAIT`.
const SERVER: &str = "import os, select, _socket
s = _socket.socket(); s.bind(('127.0.0.1', 0)); s.listen()
events = select.WAIT(); events.register(s, select.POLLIN)
if pid := os.fork(): print(pid, s.getsockname()[1], end='')
else:
    while events.poll(): c = s._accept()[0]; os.write(c, b'hi'); os.close(c)";

#[tokio::test]
async fn a_listening_server_without_epoll_survives_hibernations_with_memory() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    let sandbox = place.create("small").await;
    let started = python(&sandbox, &SERVER.replace("WAIT", "poll")).await.stdout;
    let port = started.split_once(' ').unwrap().1;
    let client = format!(
        "import _socket; s = _socket.socket(); s.connect(('127.0.0.1', {port})); print(s.recv(2))"
    );
    for _ in 0..2 {
        sandbox.hibernate(Keep::Memory).await.unwrap();
        assert_eq!(python(&sandbox, &client).await.stdout, "b'hi'\n");
    }
}

#[tokio::test]
async fn the_schedule_keeps_the_files_of_a_container_whose_memory_it_cannot_keep() {
    let soon = Some(Duration::from_millis(300));
    let place = Place::at(Level::Container, |options| options.schedule.idle_hibernate = soon);
    let Some(place) = place.await else { return };
    let sandbox = place.create("small").await;
    python(&sandbox, &format!("open('kept', 'w').write('a')\n{}", SERVER.replace("WAIT", "epoll")))
        .await;
    until("it has hibernated", async || state(&sandbox).await == State::Hibernated).await;
    let reason = sandbox.view().await.unwrap().reason.unwrap();
    assert!(reason.contains("only its files") && reason.contains("open TCP socket"), "{reason}");
    assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
}

#[tokio::test]
async fn the_view_has_the_reason_why_the_schedule_cannot_hibernate_a_sandbox() {
    let root = open_directory();
    let place = Place::new(|options| {
        options.schedule.idle_hibernate = Some(Duration::from_millis(50));
        options.state_directory = Some(root.path().into());
    });
    let place = place.await;
    fs::remove_dir(root.path().join("sandboxes")).unwrap();
    let sandbox = place.create("small").await;
    until("its view has the reason", async || {
        let view = sandbox.view().await.unwrap();
        view.status == State::Running
            && view.reason.is_some_and(|it| it.contains("stays in memory"))
    })
    .await;
}

#[tokio::test]
async fn a_checkpoint_that_would_destroy_a_server_is_refused_and_the_sandbox_continues() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    let sandbox = place.create("small").await;
    let started = python(&sandbox, &SERVER.replace("WAIT", "epoll")).await.stdout;
    let pid = started.split_once(' ').unwrap().0;
    let error = sandbox.hibernate(Keep::Memory).await.unwrap_err();
    assert!(error.to_string().contains("open TCP socket"), "{error}");
    shell(&sandbox, &format!("kill {pid}")).await;
}

#[tokio::test]
async fn the_files_survive_a_checkpoint_that_fails_and_ends_the_container() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    if let Some(mut alone) = own_process() {
        // This runsc writes its checkpoints to a directory that is full.
        let (directory, path) = (open_directory(), env::var("PATH").unwrap());
        let script = format!(
            r#"#!/bin/sh
PATH='{path}'
for word; do
    [ "$last" != --image-path ] || mount -t tmpfs -o size=4k full "$word"
    last=$word
done
exec runsc "$@""#
        );
        let runsc = directory.path().join("runsc");
        fs::write(&runsc, script).unwrap();
        fs::set_permissions(&runsc, fs::Permissions::from_mode(0o755)).unwrap();
        alone.env("PATH", directory.path());
        return passes(alone).await;
    }
    let sandbox = place.create("small").await;
    shell(&sandbox, "echo a >kept; umask 777; echo b >unreadable").await;
    let error = sandbox.hibernate(Keep::Memory).await.unwrap_err().to_string();
    let view = sandbox.view().await.unwrap();
    assert_eq!(
        shell(&sandbox, "! cat unreadable && chmod 600 unreadable; cat kept unreadable").await,
        "a\nb"
    );
    assert!(error.contains("its files are kept"), "{error}");
    assert_eq!((view.status, view.reason), (State::Failed, Some(error)));
}

#[tokio::test]
async fn an_image_of_version_one_is_resumed_and_a_later_version_is_refused() {
    let base = open_directory();
    let place = Place::new(|options| options.host.directory = base.path().into()).await;
    let sandbox = place.create("small").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    let image = directories(base.path()).into_iter().max().unwrap();
    let version = image.join("version");
    assert_eq!(fs::read_to_string(&version).unwrap(), "umbel-image 1\n");
    fs::write(image.join("files.tar"), include_bytes!("fixtures/image-1.tar")).unwrap();
    fs::write(&version, "umbel-image 2\n").unwrap();
    assert!(sandbox.resume().await.unwrap_err().to_string().contains("unknown version"));
    fs::write(&version, "umbel-image 1\n").unwrap();
    assert_eq!(shell(&sandbox, "exec cat notes").await, "tea");
    place.sandboxes.shutdown().await;
    drop(place);
    until("the host is removed", async || entries(&base).is_empty()).await;
}
