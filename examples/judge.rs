//! A judge for programming exercises on three nodes. Hostile submissions delay no other.
//!
//! ```sh
//! cargo run -p umbel-examples --example judge
//! ```
//!
//! The exercise is to add the numbers of a line. The hostile submissions arrive first, and each
//! verdict is printed when it is ready. The example needs Linux and `python3`.

use std::error::Error;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::Instant;
use umbel::Node;
use umbel::cluster::{Authority, ClusterDirectory, IssueOptions};
use umbel::code::{Code, CodeOptions, Ended, Limits, Run, RunCode};
use umbel::services::{CallError, ServiceManager};

/// The author, the language and the code.
type Submission = (&'static str, &'static str, &'static str);

const HOSTILE: [Submission; 3] = [
    ("loop", "js", "for (;;);"),
    ("bomb", "py", "hoard = [b'x' * 1_000_000 for _ in range(300)]"),
    ("flood", "py", "while True: print('spam' * 100)"),
];

const HONEST: [Submission; 3] = [
    ("ada", "py", "print(sum(map(int, input().split())))"),
    ("bob", "ts", "console.log(readline().split(' ').reduce((sum: number, n) => sum + +n, 0))"),
    ("cy", "js", "console.log(3)"),
];

/// The input and the expected output of each test.
const TESTS: [(&str, &str); 2] = [("1 2", "3"), ("40 -8 10", "42")];

const LIMITS: Limits =
    Limits { memory_bytes: 32 << 20, time: Duration::from_secs(5), output_bytes: 64 << 10 };

async fn verdict(
    services: &ServiceManager,
    language: &str,
    code: &str,
) -> Result<&'static str, CallError> {
    for (input, expected) in TESTS {
        // The call goes to any node that has the service.
        let done = services.call("runner", RunCode(Run::new(language, code).stdin(input))).await?;
        return Ok(match done.ended {
            Ended::Finished if done.stdout.trim() == expected => continue,
            Ended::Finished => "wrong answer",
            Ended::TimedOut => "time limit",
            Ended::OutOfMemory => "memory limit",
            Ended::OutputCut => "output limit",
            _ => "runtime error",
        });
    }
    Ok("accepted")
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let authority = Authority::create("judge".parse()?)?;
    let (mut nodes, mut managers) = (Vec::new(), Vec::new());
    for name in ["a", "b", "c"] {
        let node =
            Node::builder().credentials(authority.issue(&name.parse()?, &IssueOptions::new())?);
        let node =
            node.listen("127.0.0.1:0").join(nodes.iter().filter_map(Node::address)).start().await?;
        let code = Code::start(node.system(), CodeOptions::from_env()?.limits(LIMITS)).await?;
        println!(
            "node {name} runs {:?}",
            code.health().await.into_values().collect::<Result<Vec<_>, _>>()?
        );
        let services =
            ServiceManager::builder(node.system()).directory(ClusterDirectory::new(&node)).build();
        services.start(code.service("runner")).await?;
        nodes.push(node);
        managers.push(services);
    }

    for (title, submissions) in
        [("alone", HONEST.to_vec()), ("behind hostile submissions", [HOSTILE, HONEST].concat())]
    {
        println!("{title}");
        let began = Instant::now();
        // The nodes take turns in receiving submissions.
        let judging = submissions.into_iter().zip(managers.iter().cycle()).map(
            async |((author, language, code), services)| {
                let verdict = verdict(services, language, code).await?;
                println!("{:>6} ms  {author}: {verdict}", began.elapsed().as_millis());
                Ok::<_, CallError>(())
            },
        );
        try_join_all(judging).await?;
    }
    for node in nodes {
        node.leave(Duration::from_secs(5)).await;
    }
    Ok(())
}
