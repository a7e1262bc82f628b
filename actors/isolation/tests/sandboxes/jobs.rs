//! Jobs, their output, and terminals.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use umbel_isolation::sandboxes::{
    AuditQuery, Chunk, Command, Exit, JobRef, Keep, SandboxError, SandboxRef, Start, State,
    TerminalSize,
};

use crate::support::{LONG, Place, all_bytes, everywhere, shell, state, until};

/// Waits until a job's output contains a text.
pub(crate) async fn shows(job: &JobRef, text: &str) -> String {
    let (mut from, mut seen) = (0, String::new());
    while !seen.contains(text) {
        let output = tokio::time::timeout(LONG, job.read(from)).await;
        let output = output.unwrap_or_else(|_| panic!("{text:?} is not in {seen:?}")).unwrap();
        seen.extend(output.chunks.iter().map(|chunk| String::from_utf8_lossy(chunk.bytes())));
        assert!(output.exit.is_none() || seen.contains(text), "{seen:?} {output:?}");
        from = output.next;
    }
    seen
}

/// Returns the number of missed bytes, the standard output, and the exit.
async fn rest(job: &JobRef, mut from: u64) -> (u64, Vec<u8>, Exit) {
    let (mut missed, mut stdout) = (0, Vec::new());
    loop {
        let output = job.read(from).await.unwrap();
        (from, missed) = (output.next, missed + output.missed_bytes);
        for chunk in output.chunks {
            if let Chunk::Stdout(bytes) = chunk {
                stdout.extend(bytes);
            }
        }
        if let Some(exit) = output.exit {
            return (missed, stdout, exit);
        }
    }
}

#[test]
fn a_job_gives_its_output_while_it_runs_and_takes_any_bytes() {
    everywhere(async |_, sandbox| {
        let job = sandbox.start(["sh", "-c", "echo ready >&2; exec cat"]).await.unwrap();
        let first = job.read(0).await.unwrap();
        assert_eq!((first.chunks, first.exit), (vec![Chunk::Stderr(b"ready\n".into())], None));
        job.write(all_bytes(300_000)).await.unwrap();
        job.close_input().await.unwrap();
        assert!(rest(&job, first.next).await == (0, all_bytes(300_000), Exit::Code(0)));
        let view = sandbox.job(job.id()).view().await.unwrap();
        assert_eq!((view.output_bytes, view.exit), (300_006, Some(Exit::Code(0))));
        assert!(matches!(job.write("late").await, Err(SandboxError::Invalid(_))));
        assert!(matches!(sandbox.job("none").kill().await, Err(SandboxError::NotFound(_))));
    });
}

#[test]
fn a_job_that_is_killed_or_times_out_ends_with_all_that_it_started() {
    everywhere(async |place, sandbox| {
        let daemon = if place.has_namespaces() { "(setsid sleep 900 & echo $!);" } else { "" };
        let script = format!("{daemon} echo $$ started; exec sleep 900");
        let job = sandbox.start(["sh", "-c", &script]).await.unwrap();
        let pids = shows(&job, "started").await.replace('\n', " ");
        job.kill().await.unwrap();
        assert_eq!((job.wait().await, job.kill().await), (Ok(Exit::Signal(9)), Ok(())));
        let alive = format!("for pid in {pids}; do test ! -e /proc/$pid || echo $pid; done");
        until("its processes have ended", async || shell(sandbox, &alive).await.is_empty()).await;
        let slow = Start::new(["sleep", "900"]).timeout(Duration::from_millis(1));
        assert_eq!(sandbox.start(slow).await.unwrap().wait().await, Ok(Exit::TimedOut));
    });
}

#[test]
fn a_command_runs_in_its_directory_and_not_elsewhere_if_that_is_missing() {
    everywhere(async |_, sandbox| {
        sandbox.upload("project/name", &b"tea"[..]).await.unwrap();
        let cat = |directory| Command::new(["cat", "name"]).directory(directory).timeout(LONG);
        assert_eq!(sandbox.run(cat("project")).await.unwrap().stdout, "tea");
        let missing = sandbox.run(cat("none")).await.unwrap();
        assert_eq!(missing.stderr, "cat: there is no directory none\n");
        assert_eq!(missing.exit, Exit::Code(126));
        let job = sandbox.start(Start::new(["cat", "name"]).directory("project")).await.unwrap();
        shows(&job, "tea").await;
    });
}

#[tokio::test]
async fn a_late_reader_learns_what_it_missed_even_after_a_hibernation() {
    let place = Place::new(|_| {}).await;
    let sandbox = place.create("small").await;
    let job = sandbox.start(["head", "-c", "3000000", "/dev/zero"]).await.unwrap();
    assert_eq!(job.wait().await, Ok(Exit::Code(0)));
    sandbox.hibernate(Keep::Files).await.unwrap();
    let (missed, kept, _) = rest(&job, 0).await;
    assert_eq!(missed + kept.len() as u64, 3_000_000);
    assert!((1_000_000..=1 << 20).contains(&kept.len()), "{}", kept.len());
    assert_eq!(state(&sandbox).await, State::Hibernated);
    let records = place.sandboxes.audit(AuditQuery::default()).await.unwrap();
    let starts = records.into_iter().filter(|record| record.operation == "start");
    assert_eq!(
        Vec::from_iter(starts.map(|record| (record.outcome, record.reason.unwrap()))),
        [("begun".into(), format!("job {}", job.id())), ("ok".into(), r#"{"code":0}"#.into())]
    );
}

#[tokio::test]
async fn the_schedule_hibernates_a_sandbox_only_after_its_job_has_ended() {
    let idle = Some(Duration::from_millis(50));
    let place = Place::new(|options| options.schedule.idle_hibernate = idle).await;
    let busy = place.create("small").await;
    let job = busy.start(["cat"]).await.unwrap();
    let younger = place.create("small").await;
    until("the idle one hibernates", async || state(&younger).await == State::Hibernated).await;
    assert_eq!(state(&busy).await, State::Running);
    assert_eq!(busy.hibernate(Keep::Files).await, Err(SandboxError::InUse));
    job.close_input().await.unwrap();
    until("it hibernates", async || state(&busy).await == State::Hibernated).await;
    assert_eq!(job.wait().await, Ok(Exit::Code(0)));
}

#[tokio::test]
async fn jobs_and_waiting_calls_at_their_limits_block_no_command_kill_pause_or_termination() {
    let place = Place::new(|_| {}).await;
    place.register("plain", "");
    let sandbox = place.create("plain").await;
    let starts = join_all((0..32).map(|_| sandbox.start(["sleep", "900"]))).await;
    let jobs = Vec::from_iter(starts.into_iter().map(Result::unwrap));
    assert!(matches!(sandbox.start(["true"]).await, Err(SandboxError::Full { limit: 32, .. })));
    let stalled = jobs[1].clone();
    let writing = tokio::spawn(async move { stalled.write(vec![0; 1 << 20]).await });
    let (refused, _, readers) = select_all((0..257).map(|_| Box::pin(jobs[0].read(0)))).await;
    assert!(matches!(refused, Err(SandboxError::Full { limit: 256, .. })));
    assert_eq!(shell(&sandbox, "echo alive").await, "alive");
    sandbox.pause().await.unwrap();
    jobs[0].kill().await.unwrap();
    let ends = join_all(readers).await.into_iter().flatten().map(|output| output.exit);
    assert!(ends.filter(|exit| *exit == Some(Exit::Signal(9))).count() >= 250);
    let next = sandbox.start(["sleep", "900"]).await.unwrap();
    assert!(matches!(jobs[0].view().await, Err(SandboxError::NotFound(_))));
    sandbox.terminate().await.unwrap();
    assert!(writing.await.unwrap().is_err() && next.wait().await != Ok(Exit::Code(0)));
}

#[tokio::test]
async fn at_the_limit_of_processes_files_hibernation_and_a_kill_of_all_processes_work() {
    let greedy = "import threading, time
threading.stack_size(1 << 16)
for attempt in range(20_000):
    try: threading.Thread(target=time.sleep, args=(900,)).start()
    except RuntimeError: open('full', 'w').close(); time.sleep(0.01)
    if threading.active_count() > 100: break";
    for place in Place::without_vm().await {
        let sandbox = place.create("small").await;
        let fill = async || {
            let script = "rm -f full; /usr/bin/python3 -S -c \"$0\" &";
            sandbox.run(Command::new(["sh", "-c", script, greedy]).timeout(LONG)).await.unwrap();
            until("the limit is reached", async || sandbox.download("full").await.is_ok()).await;
        };
        if place.has_namespaces_or_skips() {
            fill().await;
            sandbox.upload("notes", &b"work"[..]).await.unwrap();
            sandbox.hibernate(Keep::Files).await.unwrap();
            let job = sandbox.start(["sleep", "900"]).await.unwrap();
            fill().await;
            sandbox.kill_processes().await.unwrap();
            assert_eq!(job.view().await.unwrap().exit, Some(Exit::Signal(9)));
            assert_eq!(shell(&sandbox, "cat notes | cat").await, "work");
        }
    }
}

#[test]
fn a_terminal_has_its_size_takes_keys_and_can_be_resized() {
    everywhere(async |place, sandbox| {
        let size = TerminalSize { rows: 24, columns: 80 };
        let started = sandbox.start(Start::new(["sh"]).terminal(size)).await;
        if !place.has_namespaces() {
            return assert!(matches!(started, Err(SandboxError::Unsupported(_))));
        }
        let job = started.unwrap();
        job.write("stty size\n").await.unwrap();
        shows(&job, "24 80\r\n").await;
        job.resize(TerminalSize { rows: 50, columns: 132 }).await.unwrap();
        job.write("stty size\n").await.unwrap();
        shows(&job, "50 132\r\n").await;
        job.write("sh -c 'echo $TERM; exec sleep 900'\n").await.unwrap();
        shows(&job, "xterm").await;
        job.write("\x03").await.unwrap();
        job.write("echo status $?\n").await.unwrap();
        shows(&job, "status 130").await;
        let cat = sandbox.start(Start::new(["cat"]).terminal(size).timeout(LONG)).await.unwrap();
        cat.close_input().await.unwrap();
        assert_eq!(cat.wait().await, Ok(Exit::Code(0)));
        job.write("seq 3000; exit 3\n").await.unwrap();
        shows(&job, "2999\r\n3000\r\n").await;
        assert_eq!(job.wait().await, Ok(Exit::Code(3)));
    });
}

async fn in_terminal(sandbox: &SandboxRef, script: &str) -> JobRef {
    let size = TerminalSize { rows: 24, columns: 80 };
    sandbox.start(Start::new(["sh", "-c", script]).terminal(size).timeout(LONG)).await.unwrap()
}

#[test]
fn ctrl_c_interrupts_only_the_foreground_and_discards_the_typed_line() {
    everywhere(async |place, sandbox| {
        if !place.has_namespaces() {
            return;
        }
        let job = in_terminal(sandbox, "echo ready; exec sleep 900").await;
        shows(&job, "ready").await;
        job.write("\x03").await.unwrap();
        assert_eq!(job.wait().await, Ok(Exit::Signal(2)));

        let job = in_terminal(sandbox, "exec bash --norc").await;
        job.write("sh -c 'echo $((6 * 8))up; exec sleep 900' &\n").await.unwrap();
        shows(&job, "48up").await;
        job.write("sh -c 'echo $((6 * 7))up; exec sleep 900'\n").await.unwrap();
        shows(&job, "42up").await;
        job.write("\x03a=$?; kill $!; wait $!; echo status $a $?; exit\n").await.unwrap();
        shows(&job, "status 130 143").await;
        job.wait().await.unwrap();

        let job = in_terminal(sandbox, "trap '' INT; echo ready; exec sed 's/.*/<&>/'").await;
        shows(&job, "ready").await;
        job.write("coffee\x03tea\n\x04").await.unwrap();
        shows(&job, "<tea>").await;
        assert_eq!(job.wait().await, Ok(Exit::Code(0)));
    });
}

#[test]
fn ctrl_d_ends_one_input_and_a_raw_terminal_passes_both_keys_on() {
    everywhere(async |place, sandbox| {
        if !place.has_namespaces() {
            return;
        }
        // `wc` calls `read`, and `sort` uses the streams of the C library.
        let job = in_terminal(sandbox, "echo got $(wc -c) $(sort); read line || exit 7").await;
        job.write("te\x04a\n\x04b\na\n\x04\x04").await.unwrap();
        assert!(!shows(&job, "got 4 a b").await.contains('\0'));
        assert_eq!(job.wait().await, Ok(Exit::Code(7)));

        let job = in_terminal(sandbox, "stty raw; echo ready; od -An -N3 -tx1").await;
        shows(&job, "ready").await;
        job.write("\x04\0\x03").await.unwrap();
        shows(&job, "04 00 03").await;
        job.wait().await.unwrap();
    });
}
