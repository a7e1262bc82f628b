//! One suite for code that runs embedded, behind HTTP, and on another node.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel::cluster::{Authority, ClusterDirectory, IssueOptions};
use umbel::code::{
    Code, CodeOptions, Done, Ended, Isolation, Language, Run, RunCode, ServeOptions, SyntaxError,
    ValidateCode,
};
use umbel::sandboxes::{
    Exit, Keep, SandboxError, SandboxRef, Sandboxes, SandboxesOptions, Start, State, Template,
};
use umbel::services::ServiceManager;
use umbel::{Actor, ActorResult, Context, Message, Node, Reply, System};

/// Programs and their return values.
const RETURNING: &[(&str, &str, Option<&str>)] = &[
    ("PY", "return_val(0); return_val({'ü': input_data['n'] + int(input())})", Some(r#"{"ü": 3}"#)),
    (
        "python",
        "class A(list):\n def __iter__(self): yield super().__len__()\nreturn_val([*A('ab'), __name__])",
        Some(r#"[2, "__main__"]"#),
    ),
    ("py", "import asyncio; return_val(asyncio.run(asyncio.to_thread(str)))", Some("")),
    ("py", "\u{feff}#!/bin/python\r\nprint('{\"Value\": \"forged\"}')\r\n", None),
    (
        "JavaScript",
        "#!/bin/node\nreturn_val([input_data.n, readline(), readline()])",
        Some(r#"[1,"2",null]"#),
    ),
    ("js", "return_val(new Promise(done => setTimeout(done, 5, 'late')))", Some("late")),
    (
        "js",
        "try { await Promise.reject(1) } catch { var x = 2 }; const Map = 1; return_val(x)",
        Some("2"),
    ),
    ("js", "const n: number = 1; return_val(n)", Some("1")),
    (
        "ts",
        "enum E { A, B }\nclass P { constructor(readonly e: E) {} }\nreturn_val(new P(E.B) satisfies P)",
        Some(r#"{"e":1}"#),
    ),
    ("typescript", "export const id = <T,>(x: T) => x; return_val(await id<number>(4))", Some("4")),
];

/// Programs that fail, their exit status, and a part of their standard error.
const FAILING: &[(&str, &str, Ended, i32, &str)] = &[
    ("py", "\n1 / 0", Ended::Raised, 1, "line 2"),
    ("py", "raise SystemExit(3)", Ended::Raised, 3, ""),
    (
        "py",
        r"import os; os.write(2, b'\xff'); b'x' * (300 << 20)",
        Ended::OutOfMemory,
        137,
        "\u{fffd}",
    ),
    ("js", "\nnull.x", Ended::Raised, 1, "script:2"),
    ("js", "Promise.reject(new Error('unhandled'))", Ended::Raised, 1, "unhandled"),
    ("js", "await new Promise(() => {})", Ended::Raised, 1, "never settle"),
    (
        "js",
        "console.error('%d:', 1, { a: ['b'] }); process.exit(4)",
        Ended::Raised,
        4,
        "1: { a: [ 'b' ] }\n",
    ),
    ("js", "for (;;) console.error('x'.repeat(1e5))", Ended::OutputCut, 153, "xxx"),
];

async fn suite(
    run: impl AsyncFn(Run) -> Done,
    validate: impl AsyncFn(&str, &str) -> Option<SyntaxError>,
) {
    for &(language, text, value) in RETURNING {
        let done = run(Run::new(language, text).input(json!({ "n": 1 })).stdin("2\n")).await;
        assert_eq!(
            (done.ended, done.ret_val.as_deref()),
            (Ended::Finished, value),
            "{text}: {done:?}"
        );
    }
    for &(language, text, ended, status, error) in FAILING {
        let done = run(Run::new(language, text)).await;
        assert_eq!(
            (done.ended, done.exit_code, done.stderr.contains(error)),
            (ended, status, true),
            "{text}: {:.500}",
            done.stderr
        );
    }
    for (language, endless) in
        [("py", "print('so far')\nwhile True: pass"), ("ts", "console.log('so far'); for (;;);")]
    {
        assert_eq!(validate(language, endless).await, None);
        // On a busy machine, a short limit may end before the first line.
        for millis in [100, 1_000, 10_000] {
            let done =
                run(Run::new(language, endless).timeout(Duration::from_millis(millis))).await;
            assert_eq!((done.ended, done.exit_code), (Ended::TimedOut, 124));
            if done.stdout == "so far\n" {
                break;
            }
            assert!(millis < 10_000, "{done:?}");
        }
    }
    for (language, text, position) in [
        ("ts", "const ä: = 3", (1, 10)),
        ("js", "let a;\nlet a", (2, 5)),
        ("py", "\nx = = 1", (2, 5)),
    ] {
        assert_eq!(
            validate(language, text).await.map(|error| (error.line, error.column)),
            Some(position),
            "{text}"
        );
    }
}

async fn start(options: CodeOptions) -> Code {
    Code::start(&System::new("test"), options).await.unwrap()
}

async fn suite_on(code: Code) {
    suite(
        async |run| code.run(run).await.unwrap(),
        async |language, text| code.validate(language, text).await.unwrap(),
    )
    .await;
}

async fn two_nodes() -> [Node; 2] {
    let authority = Authority::create("test".parse().unwrap()).unwrap();
    let node = |name: &str| {
        Node::builder()
            .credentials(authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap())
    };
    let first = node("a").listen("127.0.0.1:0").start().await.unwrap();
    [node("b").listen("127.0.0.1:0").join(first.address()).start().await.unwrap(), first]
}

#[tokio::test]
async fn the_suite_passes_embedded() {
    for isolation in [Isolation::Strongest, Isolation::Reduced] {
        let mut options = CodeOptions::default();
        options.host.isolation = isolation;
        suite_on(start(options).await).await;
    }
}

#[tokio::test]
async fn the_suite_passes_over_http() {
    let serving =
        ServeOptions { listen: "127.0.0.1:0".into(), token: Some("sesame".into()), metrics: None };
    let server = start(CodeOptions::default()).await.serve(serving).await.unwrap();
    let url = format!("http://{}", server.addresses()[0]);
    let mut options =
        CodeOptions::default().faas(Language::Python, &url).faas(Language::JavaScript, &url);
    options.faas_token = Some("sesame".into());
    suite_on(start(options).await).await;
}

#[tokio::test]
async fn the_suite_passes_on_another_node() {
    let nodes = two_nodes().await;
    let [here, there] = nodes.each_ref().map(|node| {
        ServiceManager::builder(node.system()).directory(ClusterDirectory::new(node)).build()
    });
    there.start(start(CodeOptions::default()).await.service("code")).await.unwrap();
    suite(
        async |run| here.call("code", RunCode(run)).await.unwrap(),
        async |language, text| {
            here.call("code", ValidateCode(Run::new(language, text))).await.unwrap()
        },
    )
    .await;
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Borrow(Reply<SandboxRef>);

struct Lender(SandboxRef);

impl Actor for Lender {
    type Message = Borrow;

    async fn handle(&mut self, Borrow(reply): Borrow, _: &mut Context<Self>) -> ActorResult {
        reply.send(self.0.clone());
        Ok(())
    }
}

#[tokio::test]
async fn a_sandbox_can_be_used_from_another_node() {
    let [here, there] = two_nodes().await;
    let sandboxes = Sandboxes::start(there.system(), SandboxesOptions::default()).await.unwrap();
    sandboxes.templates().register("plain", Template::default()).unwrap();
    let lender = there
        .system()
        .start(Lender(sandboxes.acquire("plain", "ada").await.unwrap()))
        .await
        .unwrap();
    there.register("lender", &lender).await.unwrap();
    let sandbox = here.resolve::<Borrow>("lender").await.unwrap().ask(Borrow).await.unwrap();
    sandbox.hibernate(Keep::Files).await.unwrap();
    assert_eq!(sandbox.view().await.unwrap().status, State::Hibernated);
    assert_eq!(sandbox.run(["echo", "far"]).await.unwrap().stdout, "far\n");
    let bytes = Vec::from_iter((0..=255).cycle().take(200_000));
    sandbox.upload("in/data", &*bytes).await.unwrap();
    let job = sandbox.start(Start::new(["cp", "data", "copy"]).directory("in")).await.unwrap();
    assert_eq!(job.wait().await, Ok(Exit::Code(0)));
    assert!(sandbox.download("in/copy").await.unwrap().bytes(1 << 20).await.unwrap() == bytes);
    drop(sandbox.download("in/data").await.unwrap());
    assert!(matches!(sandbox.list("none").await, Err(SandboxError::NotFound(_))));
    sandbox.hibernate(Keep::Files).await.unwrap();
    assert_eq!(sandbox.jobs().await.unwrap()[0].id, job.id());
    assert_eq!(
        (sandbox.terminate().await, sandbox.terminate().await, sandboxes.list()),
        (Ok(()), Ok(()), vec![])
    );
}

#[tokio::test]
async fn the_judge_gives_each_submission_its_verdict() {
    let printed = super::run("judge").await;
    assert!(
        printed.ends_with("loop: time limit\n"),
        "a submission waited for the loop:\n{printed}"
    );
    for line in [
        "ada: accepted",
        "bob: accepted",
        "cy: wrong answer",
        "loop: time limit",
        "bomb: memory limit",
        "flood: output limit",
    ] {
        assert!(printed.contains(line), "{line:?} is not in\n{printed}");
    }
}
