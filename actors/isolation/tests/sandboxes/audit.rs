//! The audit log on a disk.

use std::sync::Arc;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use umbel_actors::storage::DirStorage;
use umbel_isolation::sandboxes::{AuditQuery, PoolOptions, SandboxError};

use crate::support::{Place, entries, shell, until};

#[tokio::test]
async fn the_log_survives_a_restart_and_nothing_starts_while_it_fails() {
    let directory = tempfile::tempdir().unwrap();
    let storage = Arc::new(DirStorage::open(directory.path()).await.unwrap());
    let place = Place::new(|options| options.audit = Some(storage.clone())).await;
    let sandbox = place.sandboxes.by("eve").acquire("small", "bob").await.unwrap();
    shell(&sandbox, "echo password").await;
    place.sandboxes.shutdown().await;
    assert!(place.sandboxes.acquire("small", "bob").await.is_err());

    let place = Place::new(|options| options.audit = Some(storage)).await;
    place.sandboxes.pool("small", PoolOptions::min(1)).await.unwrap();
    place.register("cold", "");
    let sandbox = place.create("cold").await;
    sandbox.pause().await.unwrap();
    let file = entries(&directory)
        .into_iter()
        .find(|path| path.extension().is_some_and(|end| end == "log"))
        .unwrap();
    let text = || String::from_utf8_lossy(&std::fs::read(&file).unwrap()).into_owned();
    until("all records are written", async || text().contains("paused")).await;
    let records = place
        .sandboxes
        .audit(AuditQuery { agent_id: Some("bob".into()), ..AuditQuery::default() })
        .await
        .unwrap();
    let lines: Vec<_> = records
        .iter()
        .map(|record| {
            format!("{} {} {} {}", record.seq, record.by, record.operation, record.outcome)
        })
        .collect();
    assert_eq!(
        lines,
        ["1 eve create begun", "2 eve create ok", "3 eve run ok", "4 umbel terminate ok"]
    );
    assert_eq!((records[2].command_bytes, text().contains("password")), (Some(20), false));

    // The query has closed the file, so the next write finds the obstacle.
    let obstacle = directory.path().join("obstacle");
    std::fs::create_dir(&obstacle).unwrap();
    let swap = || renameat_with(CWD, &file, CWD, &obstacle, RenameFlags::EXCHANGE).unwrap();
    swap();
    assert!(matches!(sandbox.resume().await, Err(SandboxError::Audit(_))));
    for template in ["cold", "small"] {
        assert!(matches!(
            place.sandboxes.acquire(template, "bob").await,
            Err(SandboxError::Audit(_))
        ));
    }
    sandbox.terminate().await.unwrap();
    swap();
    place.create("cold").await;
    assert!(text().contains(r#""from":"paused","to":"terminated""#));
}

#[tokio::test]
async fn a_file_of_version_one_is_read_and_continued() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("audit-00000000000000000001.log");
    std::fs::write(file, include_bytes!("fixtures/audit-1.log")).unwrap();
    let storage = Arc::new(DirStorage::open(directory.path()).await.unwrap());
    let place = Place::new(|options| options.audit = Some(storage)).await;
    place.create("small").await;
    let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
    assert_eq!(
        records
            .iter()
            .map(|record| format!("{} {}", record.seq, record.operation))
            .collect::<Vec<_>>(),
        ["1 create", "2 create", "3 run", "4 terminate", "5 create", "6 create"]
    );
}
