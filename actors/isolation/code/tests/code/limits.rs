//! Code that does not end by itself, with the strongest and with reduced isolation.

use std::time::Duration;

use umbel_actors::System;
use umbel_code::{
    CODE_BYTES_MAX, Code, CodeOptions, Done, Ended, Isolation, Language, Run, RunError,
};

use crate::{occupy, start};

async fn both() -> [Code; 2] {
    [start(|_| {}).await, start(|options| options.host.isolation = Isolation::Reduced).await]
}

/// Checks how each program ends, and that the next run works.
async fn all_end(ended: Ended, programs: &[(&str, &str)]) -> Vec<Done> {
    let mut outcomes = Vec::new();
    for code in both().await {
        for (language, text) in programs {
            let limit =
                if ended == Ended::TimedOut { Duration::from_millis(200) } else { Duration::MAX };
            let done = code.run(Run::new(*language, *text).timeout(limit)).await.unwrap();
            assert_eq!(
                done.ended,
                ended,
                "{text:.80} with {:?}: {:.500}",
                code.isolation(),
                done.stderr
            );
            outcomes.push(done);
        }
        assert!(code.health().await.values().all(Result::is_ok));
    }
    outcomes
}

#[tokio::test]
async fn endless_loop_ends_at_its_time_limit() {
    let closing = "import os, time; os.closerange(0, 9); time.sleep(900)";
    all_end(
        Ended::TimedOut,
        &[
            ("py", "while True: return_val(1)"),
            ("py", closing),
            ("js", "for (;;) await 0"),
            ("js", "setInterval(() => {}, 1)"),
        ],
    )
    .await;
}

#[tokio::test]
async fn loop_that_catches_all_exceptions_ends_too() {
    let python = "while True:\n try:\n  while True: pass\n except BaseException: pass";
    all_end(Ended::TimedOut, &[("py", python), ("js", "for (;;) try { for (;;); } catch {}")])
        .await;
}

#[tokio::test]
async fn uninterruptible_native_call_ends_too() {
    all_end(
        Ended::TimedOut,
        &[("py", "sum(range(10 ** 12))"), ("js", "new Array(2 ** 32 - 1).join('')")],
    )
    .await;
}

#[tokio::test]
async fn memory_bomb_ends_and_the_service_survives() {
    let bombs = [
        ("py", "a = b'x' * (200 << 20)"),
        ("py", "a = [[i] for i in range(2_000_000)]"),
        ("js", "new Uint8Array(200 << 20).fill(1)"),
        ("js", "let a; for (let i = 0; i < 3e6; i++) a = { a }"),
    ];
    all_end(Ended::OutOfMemory, &bombs).await;
}

#[tokio::test]
async fn fork_bomb_is_stopped() {
    let bomb = "import os\nfor _ in range(100): os.posix_spawn('/bin/sleep', ['sleep', '60'], {})";
    for done in all_end(Ended::Raised, &[("py", bomb)]).await {
        assert!(
            done.stderr.contains("BlockingIOError") || done.stderr.contains("PermissionError"),
            "{done:?}"
        );
    }
}

#[tokio::test]
async fn output_flood_ends_at_once() {
    for done in all_end(
        Ended::OutputCut,
        &[
            ("py", "while True: print('x' * 999)"),
            ("js", "for (;;) console.error('x'.repeat(9999))"),
        ],
    )
    .await
    {
        assert_eq!(done.stdout.len() + done.stderr.len(), 2 << 20);
    }
    all_end(
        Ended::OutputCut,
        &[("py", "return_val('x' * 3_000_000)"), ("py", r"import os; os.write(3, b'\xff' * 8)")],
    )
    .await;
}

#[tokio::test]
async fn grandchild_holding_the_pipe_delays_no_caller() {
    let text = "import os; os.system('sleep 900 &'); print('left'); os._exit(0)";
    assert!(
        all_end(Ended::Finished, &[("py", text)]).await.iter().all(|done| done.stdout == "left\n")
    );
}

#[tokio::test]
async fn forty_kilobytes_of_brackets_are_a_syntax_error() {
    let text = "[".repeat(20_000) + &"]".repeat(20_000);
    for done in all_end(Ended::Raised, &[("py", &text), ("js", &text), ("ts", &text)]).await {
        assert!(done.stderr.contains("SyntaxError"), "{done:?}");
    }
}

#[tokio::test]
async fn an_interpreter_that_dies_has_crashed() {
    assert_eq!(
        all_end(Ended::Crashed, &[("py", "import ctypes; ctypes.string_at(0)")]).await[0].exit_code,
        139
    );
}

#[tokio::test]
async fn a_full_queue_refuses_runs_and_a_dropped_run_frees_its_permit() {
    let code = start(|options| (options.runs_max, options.queue) = (1, 1)).await;
    let running = occupy(&code).await;
    let (waiting, ()) = tokio::join!(code.run(Run::new("js", "1")), async {
        assert_eq!(code.run(Run::new("js", "2")).await, Err(RunError::Busy));
        running.abort();
    });
    assert_eq!(waiting.unwrap().ended, Ended::Finished);
}

#[tokio::test]
async fn a_request_that_cannot_run_is_an_error_with_advice() {
    let code = start(|options| options.python = Some("/no/python".into())).await;
    let error = async |run| code.run(run).await.unwrap_err().to_string();
    assert!(error(Run::new("py", "1")).await.contains("apt-get install python3"));
    assert!(error(Run::new("ruby", "1")).await.contains("js, javascript, ts"));
    let longest = "/".repeat(CODE_BYTES_MAX);
    assert_eq!(code.validate("js", &longest).await, Ok(None));
    assert!(error(Run::new("js", longest + "/")).await.contains("longer than 1 MiB"));
    code.close();
    assert!(error(Run::new("js", "1")).await.contains("closed"));
    let options = CodeOptions::default().faas(Language::Python, "faas:8000");
    assert!(
        Code::start(&System::new("test"), options)
            .await
            .unwrap_err()
            .to_string()
            .contains("http://host:port")
    );
}
