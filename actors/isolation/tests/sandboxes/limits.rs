//! The limits of sandboxes and their commands.

use std::time::Duration;

use umbel_isolation::sandboxes::{Command, Exit, Isolation, Level, State};

use crate::support::{Place, command, everywhere, python, shell, state, until};

#[test]
fn endless_loop_ends_at_its_time_limit_with_all_that_it_started() {
    everywhere(async |place, sandbox| {
        let daemon = if place.has_namespaces() { "(setsid sleep 900 & echo $!);" } else { "" };
        let script =
            format!("trap '' TERM; {daemon} echo $$; echo so far >&2; while :; do :; done");
        let (mut limit, mut pids) = (Duration::from_millis(150), String::new());
        until("the loop has begun within its limit", async || {
            limit *= 2;
            let done =
                sandbox.run(Command::new(["sh", "-c", &script]).timeout(limit)).await.unwrap();
            assert_eq!(done.exit, Exit::TimedOut);
            pids = done.stdout.replace('\n', " ");
            done.stderr == "so far\n"
        })
        .await;
        let alive = format!("for pid in {pids}; do test ! -e /proc/$pid || echo $pid; done");
        until("its processes have ended", async || shell(sandbox, &alive).await.is_empty()).await;
    });
}

#[test]
fn memory_bomb_ends_and_its_sandbox_survives() {
    everywhere(async |place, sandbox| {
        shell(sandbox, "echo alive >before-the-bomb").await;
        let done = python(sandbox, "a = [b'x' * (1 << 20) for _ in range(400)]").await;
        if place.level == Level::Process && place.sandboxes.host_support().layers().cgroup.is_none()
        {
            assert!(done.stderr.contains("MemoryError"), "{done:?}");
        } else {
            assert_eq!(done.exit, Exit::OutOfMemory { limit_bytes: 128 << 20 }, "{done:?}");
        }
        assert_eq!(shell(sandbox, "exec cat before-the-bomb").await, "alive");
    });
}

#[test]
fn fork_bomb_is_stopped() {
    let bomb = "import os
r, w = os.pipe()
for count in range(40):
    try:
        if not os.fork(): os.close(w); os.read(r, 1); os._exit(0)
    except OSError: break
os.close(w)
for _ in range(count): os.wait()
print(count)";
    everywhere(async |place, sandbox| {
        let done = python(sandbox, bomb).await;
        let expected = if place.has_namespaces() { 8..16 } else { 0..1 };
        assert!(
            done.stdout.trim().parse().is_ok_and(|count| expected.contains(&count)),
            "{done:?}"
        );
    });
}

#[test]
fn output_flood_ends_at_once() {
    everywhere(async |_, sandbox| {
        let done = python(sandbox, "import time; print('x' * 5_000_000); time.sleep(900)").await;
        assert_eq!((done.exit, done.cut, done.stdout.len()), (Exit::OutputCut, true, 2 << 20));
    });
}

#[test]
fn grandchild_holding_the_pipe_delays_no_caller() {
    everywhere(async |place, sandbox| {
        if place.has_namespaces() {
            let pid = shell(sandbox, "sleep 900 & echo $!").await;
            shell(sandbox, &format!("kill {pid}")).await;
        }
    });
}

#[test]
fn a_write_beyond_the_disk_limit_fails() {
    everywhere(async |place, sandbox| {
        let fill = "import os\nf = open('big', 'wb'); os.remove('big')\nfor _ in range(20): f.write(b'x' * (1 << 20))";
        let done = python(sandbox, fill).await;
        assert!(
            done.stderr.contains(if place.has_namespaces() {
                "No space left"
            } else {
                "File too large"
            }),
            "{done:?}"
        );
    });
}

#[tokio::test]
async fn with_reduced_isolation_too_many_files_fail_the_sandbox_and_free_its_slot() {
    let place = Place::new(|options| {
        (options.host.isolation, options.sandboxes_max) = (Isolation::Reduced, 1)
    })
    .await;
    let sandbox = place.create("small").await;
    let full = place.sandboxes.acquire("small", "bob").await.unwrap_err();
    assert_eq!(full.to_string(), "the limit of 1 sandboxes is reached");
    let _ = sandbox
        .run(command([
            "python3",
            "-c",
            "for name in 'abc': open(name, 'w').write('x' * 9_000_000)",
        ]))
        .await;
    until("it has failed", async || state(&sandbox).await == State::Failed).await;
    assert_eq!(
        sandbox.view().await.unwrap().reason.unwrap(),
        "the sandbox exceeded its disk limit"
    );
    place.create("small").await;
}

#[tokio::test]
async fn a_sandbox_over_its_cpu_limit_is_throttled() {
    let place = Place::new(|_| {}).await;
    if place.has_cgroup_or_skips() {
        place.register("slow", "resources.cpu = 0.03");
        let sandbox = place.create("slow").await;
        shell(&sandbox, "while :; do :; done &").await;
        until("it is throttled", async || sandbox.view().await.unwrap().throttled_seconds > 0.2)
            .await;
    }
}

#[tokio::test]
async fn with_reduced_isolation_threads_cannot_use_up_the_processes_of_the_application() {
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let script = "import resource as r; print(r.getrlimit(r.RLIMIT_NPROC)[1] % 2 ** 64)";
    let inside = python(&place.create("small").await, script).await.stdout;
    let outside = rustix::process::getrlimit(rustix::process::Resource::Nproc).current;
    assert!(inside.trim().parse::<u64>().unwrap() <= outside.unwrap_or(u64::MAX) / 2, "{inside}");
}
