//! Uploads, downloads and listings.

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use umbel_isolation::sandboxes::{
    AuditQuery, Exit, FileKind, Keep, SandboxError, SandboxRef, State,
};

use crate::support::{Place, all_bytes, command, everywhere, python, shell, state, until};

async fn read(sandbox: &SandboxRef, path: &str) -> Result<Vec<u8>, SandboxError> {
    sandbox.download(path).await?.bytes(usize::MAX).await
}

async fn paths(sandbox: &SandboxRef, directory: &str) -> Vec<String> {
    sandbox.list(directory).await.unwrap().into_iter().map(|entry| entry.path).collect()
}

async fn prepare(sandbox: &SandboxRef, code: &str) -> String {
    let done = python(sandbox, &format!("import os\n{code}")).await;
    assert_eq!(done.exit, Exit::Code(0), "{done:?}");
    done.stdout.trim_end().into()
}

#[test]
fn files_of_all_byte_values_go_in_and_out_unchanged_and_are_listed() {
    everywhere(async |_, sandbox| {
        for size in [0, 1, 32 << 10, 300_001] {
            let bytes = all_bytes(size);
            assert_eq!(sandbox.upload("moved/ä b/data", &*bytes).await, Ok(size as u64));
            assert!(read(sandbox, "./moved/ä b/data").await.unwrap() == bytes, "{size}");
        }
        let sum: u64 = all_bytes(300_001).into_iter().map(u64::from).sum();
        let script = "print(sum(open('moved/ä b/data', 'rb').read()), os.getcwd())";
        let seen = prepare(sandbox, script).await;
        let (inside, home) = seen.split_once(' ').unwrap();
        assert_eq!(inside, sum.to_string());
        sandbox.upload(&format!("{home}/moved/.a"), &b"tea"[..]).await.unwrap();
        let entries = sandbox.list("moved").await.unwrap();
        let [file, directory] = &entries[..] else { panic!("{entries:?}") };
        assert_eq!((&*file.path, file.size_bytes, file.mode), ("moved/.a", 3, 0o644));
        assert_eq!((&*directory.path, directory.kind), ("moved/ä b", FileKind::Directory));
        assert!(paths(sandbox, ".").await.contains(&"moved".into()));
        let large = sandbox.download("moved/.a").await.unwrap().bytes(2).await;
        assert!(matches!(large, Err(SandboxError::Full { limit: 2, .. })));
    });
}

#[test]
fn paths_that_leave_the_sandbox_or_are_no_files_are_refused() {
    everywhere(async |place, sandbox| {
        let links = "os.mkdir('odd'); os.symlink('/usr', 'odd/out'); os.symlink('/usr/bin/env', 'odd/link')";
        prepare(sandbox, links).await;
        for (path, reason) in [
            ("../x", "leaves"),
            ("odd/../../x", "leaves"),
            ("/usr/bin/env", "leaves"),
            ("/tmpx/x", "leaves"),
            ("odd/out/bin/env", "symbolic link"),
            ("odd/link", "symbolic link"),
            ("a\0b", "null character"),
            (&"a/".repeat(2049), "4,096"),
        ] {
            for refusal in [
                sandbox.upload(path, &b"x"[..]).await.unwrap_err(),
                sandbox.download(path).await.unwrap_err(),
                sandbox.list(path).await.unwrap_err(),
            ] {
                let is_named =
                    matches!(&refusal, SandboxError::Invalid(why) if why.contains(reason));
                assert!(is_named, "{path}: {refusal}");
            }
        }
        for path in ["", ".", "odd", "odd/"] {
            assert!(matches!(read(sandbox, path).await, Err(SandboxError::Invalid(_))), "{path}");
            let refusal = sandbox.upload(path, &b"x"[..]).await;
            assert!(matches!(refusal, Err(SandboxError::Invalid(_))), "{path}");
        }
        assert!(matches!(read(sandbox, "odd/none").await, Err(SandboxError::NotFound(_))));
        let refusal = read(sandbox, "odd/\u{fffd}").await.unwrap_err().to_string();
        assert!(refusal.contains("not UTF-8"), "{refusal}");
        if place.has_namespaces() {
            prepare(sandbox, "os.mkfifo('odd/pipe')").await;
            let refusal = read(sandbox, "odd/pipe").await.unwrap_err().to_string();
            assert!(refusal.contains("not a regular file"), "{refusal}");
        }
    });
}

#[test]
fn an_upload_that_breaks_off_leaves_the_earlier_file_and_nothing_else() {
    everywhere(async |place, sandbox| {
        sandbox.upload("half/file", &b"old"[..]).await.unwrap();
        let (mut source, content) = tokio::io::duplex(1024);
        let bytes = all_bytes(200_000);
        tokio::select! {
            ended = sandbox.upload("half/file", content) => panic!("{ended:?}"),
            old = async { source.write_all(&bytes).await.unwrap(); read(sandbox, "half/file").await } => {
                assert_eq!(old.unwrap(), b"old");
            }
        }
        until("the draft is removed", async || paths(sandbox, "half").await == ["half/file"]).await;
        let directory = tokio::fs::File::open(&place.directory).await.unwrap();
        let unreadable = sandbox.upload("half/file", bytes.chain(directory)).await.unwrap_err();
        assert!(unreadable.to_string().contains("cannot read the content"), "{unreadable}");
        until("the draft is removed", async || paths(sandbox, "half").await == ["half/file"]).await;
        assert_eq!(read(sandbox, "half/file").await.unwrap(), b"old");
    });
}

#[tokio::test]
async fn an_upload_beyond_the_disk_limit_is_refused_and_the_sandbox_goes_on() {
    for place in Place::without_vm().await {
        place.register("tiny", "resources.disk_gb = 0.001");
        let sandbox = place.create("tiny").await;
        let full = sandbox.upload("large", tokio::io::repeat(1).take(9 << 20)).await.unwrap_err();
        assert!(matches!(full, SandboxError::Full { .. }), "{full}");
        assert_eq!(paths(&sandbox, ".").await, [""; 0]);
    }
}

#[test]
fn a_download_of_a_file_that_shrinks_fails_at_every_further_read() {
    everywhere(async |_, sandbox| {
        sandbox.upload("shrinking", &*all_bytes(500_000)).await.unwrap();
        let mut download = sandbox.download("shrinking").await.unwrap();
        shell(sandbox, ": >shrinking").await;
        for _ in 0..2 {
            let why = download.read_to_end(&mut Vec::new()).await.unwrap_err();
            assert!(why.to_string().contains("has become shorter"), "{why}");
        }
    });
}

#[tokio::test]
async fn stalled_downloads_at_their_limit_block_no_command_pause_or_termination() {
    let place = Place::new(|_| {}).await;
    let sandbox = place.create("small").await;
    sandbox.upload("file", &*all_bytes(500_000)).await.unwrap();
    let mut stalled = Vec::new();
    for _ in 0..64 {
        stalled.push(sandbox.download("file").await.unwrap());
    }
    assert!(matches!(sandbox.list(".").await, Err(SandboxError::Full { limit: 64, .. })));
    assert_eq!(sandbox.hibernate(Keep::Files).await, Err(SandboxError::InUse));
    sandbox.pause().await.unwrap();
    assert_eq!(shell(&sandbox, "echo alive").await, "alive");
    assert!(stalled.pop().unwrap().bytes(usize::MAX).await.unwrap() == all_bytes(500_000));
    assert_eq!(paths(&sandbox, ".").await, ["file"]);
    sandbox.terminate().await.unwrap();
    assert!(stalled.pop().unwrap().bytes(usize::MAX).await.is_err());
}

#[tokio::test]
async fn a_transfer_resumes_the_sandbox_is_audited_and_frees_it_at_its_end() {
    let place = Place::new(|_| {}).await;
    let sandbox = place.create("small").await;
    sandbox.upload("file", &*all_bytes(200_000)).await.unwrap();
    sandbox.hibernate(Keep::Files).await.unwrap();
    let mut kept = sandbox.download("file").await.unwrap();
    assert_eq!(state(&sandbox).await, State::Running);
    kept.read_exact(&mut vec![0; 200_000]).await.unwrap();
    drop(sandbox.download("file").await.unwrap());
    sandbox.list("..").await.unwrap_err();
    sandbox.hibernate(Keep::Files).await.unwrap();
    let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
    let lines = records.into_iter().filter_map(|record| {
        Some(format!("{} {} {}", record.operation, record.outcome, record.reason?))
    });
    assert_eq!(
        Vec::from_iter(lines),
        [
            r#"upload ok "file": 200000 bytes"#,
            r#"download ok "file": 200000 bytes"#,
            r#"download failed "file": the caller has stopped the transfer"#,
            r#"list failed "..": the path leaves the sandbox's files"#,
        ]
    );
}

#[test]
fn a_run_returns_the_files_that_it_has_written() {
    everywhere(async |_, sandbox| {
        let run = async |code: &str| {
            let command = command(["/usr/bin/python3", "-S", "-c", code]);
            let ran = sandbox.run_for_files(command, "out").await.unwrap();
            assert_eq!(ran.done.exit, Exit::Code(0), "{ran:?}");
            Vec::from_iter(ran.files.unwrap().into_iter().map(|file| file.path))
        };
        let first = "import os; os.makedirs('out/charts'); os.mkdir('out/.cache')
for name in ['a', 'b', 'charts/c', '.cache/d']: open('out/' + name, 'w').write('1')";
        assert_eq!(run(first).await, ["out/a", "out/b", "out/charts/c"]);
        assert_eq!(run("open('out/b', 'w').write('2')").await, ["out/b"]);
    });
}

#[tokio::test]
async fn a_listing_beyond_its_limit_is_refused_and_a_run_keeps_its_outcome() {
    let place = Place::new(|_| {}).await;
    place.register("plain", "");
    let sandbox = place.create("plain").await;
    prepare(&sandbox, "for name in range(10_000): open(str(name), 'w')").await;
    assert_eq!(sandbox.list(".").await.unwrap().len(), 10_000);
    let ran =
        sandbox.run_for_files(command(["sh", "-c", ": >more; echo done"]), ".").await.unwrap();
    assert_eq!(ran.done.stdout, "done\n");
    assert!(matches!(ran.files, Err(SandboxError::Full { limit: 10_000, .. })));
}
