//! Hibernation with files and with memory.

use std::os::unix::fs::PermissionsExt;
use std::{env, fs};

use umbel_sandboxes::{AuditQuery, Keep, Level, State};

use crate::support::{
    Place, directories, entries, everywhere, open_directory, own_process, passes, shell, state,
};

#[test]
fn files_survive_a_hibernation_at_every_level() {
    everywhere(async |place, sandbox| {
        for script in [
            "exec mkdir -p 'a b/.c'",
            "exec head -c 300000 /dev/urandom >'a b/.c/d'",
            "exec ln -s 'a b/.c/d' link",
        ] {
            shell(sandbox, script).await;
        }
        let sum = async || shell(sandbox, "echo $HOSTNAME; exec cksum link").await;
        let before = sum().await;
        sandbox.hibernate(Keep::Files).await.unwrap();
        assert_eq!(state(sandbox).await, State::Hibernated);
        assert_eq!(tokio::join!(sum(), sum()), (before.clone(), before));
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
    crate::support::until("the host's directory is removed", async || entries(&base).is_empty())
        .await;
}

#[tokio::test]
async fn after_a_failed_hibernation_the_sandbox_continues() {
    let place = Place::new(|_| {}).await;
    let sandbox = place.create("small").await;
    shell(&sandbox, "echo a >kept; umask 777; echo b >unreadable").await;
    let error = sandbox.hibernate(Keep::Files).await.unwrap_err();
    assert!(error.to_string().contains("unreadable"), "{error}");
    assert_eq!(
        (state(&sandbox).await, shell(&sandbox, "exec cat kept").await.as_str()),
        (State::Running, "a")
    );
}

#[tokio::test]
async fn a_checkpoint_that_would_destroy_a_server_is_refused_and_the_sandbox_continues() {
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    let sandbox = place.create("small").await;
    let server = "import os, select, _socket
s = _socket.socket(); s.bind(('127.0.0.1', 0)); s.listen()
events = select.epoll(); events.register(s, select.EPOLLIN)
print(os.fork() or events.poll())";
    let pid = crate::support::python(&sandbox, server).await.stdout;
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
    assert_eq!(shell(&sandbox, "exec cat kept").await, "a");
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
    crate::support::until("the host is removed", async || entries(&base).is_empty()).await;
}
