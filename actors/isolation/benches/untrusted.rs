//! The speed of sandboxes and of code execution.
//!
//! ```sh
//! cargo bench -p umbel-isolation --bench untrusted -- [pool] [start] [pause] [hibernate] [warm] [throughput] [siege]
//! ```

#[cfg(target_os = "linux")]
use linux::main;

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("this benchmark needs Linux");
}

#[cfg(target_os = "linux")]
mod linux {
    use std::error::Error;
    use std::path::Path;
    use std::time::Duration;

    use futures_util::future::try_join_all;
    use futures_util::{StreamExt, stream};
    use tokio::time::{Instant, sleep};
    use umbel::code::{Code, CodeOptions, Ended, Limits, Run, ServeOptions};
    use umbel_actors::System;
    use umbel_isolation::sandboxes::{
        Create, Keep, Level, PoolOptions, SandboxError, Sandboxes, SandboxesOptions, Template,
    };

    type Done = Result<(), Box<dyn Error>>;

    /// Evaluation scripts, which return the share of the expected words that an answer contains.
    const SCRIPTS: [(&str, &str); 2] = [
        (
            "ts",
            r"const words = (text: string): Set<string> => new Set(text.toLowerCase().match(/\w+/g));
const [answer, wanted] = input_data.map(words);
return_val([...wanted].filter(word => answer.has(word)).length / wanted.size)",
        ),
        (
            "py",
            r"import re
answer, wanted = (set(re.findall(r'\w+', text.lower())) for text in input_data)
return_val(len(answer & wanted) / len(wanted))",
        ),
    ];

    #[tokio::main]
    pub(super) async fn main() -> Done {
        let parts: Vec<_> =
            std::env::args().skip(1).filter(|part| !part.starts_with('-')).collect();
        let system = System::new("bench");
        let mut options = SandboxesOptions::from_env()?;
        options.host.directory.push(format!("umbel-bench-{}", rustix::process::geteuid().as_raw()));
        let directory = options.host.directory.clone();
        let sandboxes = Sandboxes::start(&system, options).await?;
        sandboxes
            .templates()
            .register("plain", Template::from_toml("resources.memory_gb = 0.25")?)?;
        println!("{}", sandboxes.host_support());
        for part in ["pool", "start", "pause", "hibernate", "warm", "throughput", "siege"] {
            let done = match part {
                _ if !parts.is_empty() && !parts.iter().any(|wanted| wanted == part) => continue,
                "pool" => pool(&sandboxes).await,
                "start" => start(&sandboxes).await,
                "pause" => pause(&sandboxes).await,
                "hibernate" => hibernate(&sandboxes, &directory).await,
                "warm" => warm(&system).await,
                "throughput" => throughput(&system).await,
                _ => siege(&system).await,
            };
            match done {
                Err(why) if matches!(why.downcast_ref(), Some(SandboxError::Unsupported(_))) => {
                    println!("{part}: {why}")
                }
                done => done?,
            }
        }
        sandboxes.shutdown().await;
        Ok(())
    }

    async fn timed<T>(times: &mut Vec<Duration>, work: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let output = work.await;
        times.push(began.elapsed());
        output
    }

    fn report(title: &str, mut times: Vec<Duration>) {
        times.sort();
        let [p50, p99, max] =
            [50, 99, 100].map(|percent| times[(times.len() * percent).div_ceil(100) - 1]);
        println!("{title}: p50 {p50:.2?}, p99 {p99:.2?}, max {max:.2?} of {}", times.len());
    }

    async fn pool(sandboxes: &Sandboxes) -> Done {
        for answer in ["ping", "true"] {
            sandboxes.pool("plain", PoolOptions::min(200)).await?;
            let callers = (0..200).map(|agent| {
                let sandboxes = sandboxes.clone();
                tokio::spawn(async move {
                    let began = Instant::now();
                    let sandbox = sandboxes.acquire("plain", &agent.to_string()).await.unwrap();
                    let acquired = began.elapsed();
                    if answer == "ping" {
                        sandbox.ping().await
                    } else {
                        sandbox.run([answer]).await.map(drop)
                    }
                    .unwrap();
                    (sandbox, acquired, began.elapsed())
                })
            });
            let (all, acquired, answered): (Vec<_>, _, _) =
                try_join_all(callers).await?.into_iter().collect();
            assert_eq!(sandboxes.list().len(), 200);
            report("acquire, 200 at once", acquired);
            report(&format!("acquire and {answer}, 200 at once"), answered);
            sandboxes.pool("plain", PoolOptions::min(0)).await?;
            try_join_all(all.iter().map(|sandbox| sandbox.terminate())).await?;
        }
        Ok(())
    }

    async fn start(sandboxes: &Sandboxes) -> Done {
        for (level, count) in [(Level::Process, 50), (Level::Container, 5), (Level::Vm, 3)] {
            let mut times = Vec::new();
            for _ in 0..count {
                timed(
                    &mut times,
                    sandboxes.create(Create::new("a").template("plain").level(level)),
                )
                .await?
                .terminate()
                .await?;
            }
            report(&format!("cold start, {level}"), times);
        }
        Ok(())
    }

    async fn pause(sandboxes: &Sandboxes) -> Done {
        let (sandbox, mut times) = (sandboxes.acquire("plain", "a").await?, Vec::new());
        let pid = sandbox.run(["sh", "-c", "while :; do :; done & echo $!"]).await?.stdout;
        for _ in 0..200 {
            timed(&mut times, async { sandbox.pause().await.and(sandbox.resume().await) }).await?;
        }
        report("pause and resume", times);
        let ticks = async || {
            sandbox.run(["cut", "-d ", "-f14", &format!("/proc/{}/stat", pid.trim())]).await
        };
        let before: u64 = ticks().await?.stdout.trim().parse()?;
        sandbox.pause().await?;
        sleep(Duration::from_secs(2)).await;
        println!(
            "CPU ticks of a loop around a pause of 200 ticks: {}",
            ticks().await?.stdout.trim().parse::<u64>()? - before
        );
        Ok(sandbox.terminate().await?)
    }

    /// Returns the memory of the cgroup above all sandboxes, the cached pages of their images included.
    fn charged_bytes(directory: &Path) -> Result<u64, Box<dyn Error>> {
        let host = directory.read_dir()?.next().ok_or("there is no host")??.path();
        let record = std::fs::read_to_string(host.join("resources"))?;
        let group = Path::new(record.lines().nth(1).ok_or("there is no cgroup")?);
        let read = |file| std::fs::read_to_string(group.join(file));
        Ok(read("memory.current").or_else(|_| read("memory.usage_in_bytes"))?.trim().parse()?)
    }

    async fn hibernate(sandboxes: &Sandboxes, directory: &Path) -> Done {
        sandboxes.host_support().level(Level::Container)?;
        let others = charged_bytes(directory)?;
        let sandbox =
            sandboxes.create(Create::new("a").template("plain").level(Level::Container)).await?;
        let counter = "import os, sys; data = os.urandom(64 << 20)\nfor n, _ in enumerate(sys.stdin): print(n)";
        sandbox
            .run(["sh", "-c", "mkfifo ask answer; python3 -uc \"$0\" <>ask 1<>answer &", counter])
            .await?;
        let count = async || {
            sandbox.run(["sh", "-c", "echo >ask; head -n 1 answer >>counts; cat counts"]).await
        };
        let (mut expected, mut saves, mut resumes) =
            (count().await?.stdout, Vec::new(), Vec::new());
        let (before, mut left) = (sandbox.view().await?.memory_bytes, 0);
        for round in 1..=10 {
            timed(&mut saves, sandbox.hibernate(Keep::Memory)).await?;
            left = left.max(charged_bytes(directory)?.saturating_sub(others));
            timed(&mut resumes, sandbox.resume()).await?;
            expected += &format!("{round}\n");
            assert_eq!(count().await?.stdout, expected);
        }
        println!("memory: {} MiB, hibernated at most {} MiB", before >> 20, left >> 20);
        report("hibernate", saves);
        report("resume", resumes);
        Ok(sandbox.terminate().await?)
    }

    async fn warm(system: &System) -> Done {
        let code = Code::start(system, CodeOptions::from_env()?).await?;
        code.health().await;
        for language in ["js", "py"] {
            let mut times = Vec::new();
            for _ in 0..30 {
                sleep(Duration::from_millis(150)).await;
                timed(&mut times, code.run(Run::new(language, "return_val(1)"))).await?;
            }
            report(&format!("run in a warm worker, {language}"), times);
        }
        Ok(())
    }

    async fn throughput(system: &System) -> Done {
        let code = Code::start(system, CodeOptions::from_env()?).await?;
        for (language, script) in SCRIPTS {
            let (began, run) = (
                Instant::now(),
                Run::new(language, script).input(["Tea, with milk", "tea with no milk"]),
            );
            let check = |_| async {
                assert_eq!(code.run(run.clone()).await.unwrap().ret_val.unwrap(), "0.75")
            };
            stream::iter(0..1_000).for_each_concurrent(8, check).await;
            println!(
                "evaluation script, {language}: {:.0} runs/s",
                1e3 / began.elapsed().as_secs_f64()
            );
        }
        Ok(())
    }

    async fn siege(system: &System) -> Done {
        let limits =
            Limits { memory_bytes: 32 << 20, time: Duration::from_secs(3), ..Limits::default() };
        let code = Code::start(system, CodeOptions::from_env()?.limits(limits)).await?;
        let server = code
            .serve(ServeOptions { listen: "127.0.0.1:0".into(), ..ServeOptions::default() })
            .await?;
        let (client, url) = (
            reqwest::Client::builder().no_proxy().build()?,
            format!("http://{}/health", server.addresses()[0]),
        );
        let health = async || {
            assert!(
                client.get(&url).send().await.unwrap().text().await.unwrap().contains("\"healthy")
            )
        };
        let pages = || {
            std::fs::read_to_string("/proc/self/statm")
                .unwrap()
                .split(' ')
                .nth(1)
                .unwrap()
                .parse::<u64>()
                .unwrap()
        };
        health().await;
        let (before, mut most, mut times) = (pages(), 0, Vec::new());
        let hostile = [("js", "for (;;);"), ("py", "b'x' * (64 << 20)")].repeat(100);
        let watching = async {
            loop {
                // A shorter wait would measure the cached answer.
                sleep(Duration::from_millis(1_010)).await;
                timed(&mut times, health()).await;
                most = most.max(pages());
            }
        };
        tokio::select! {
            all = try_join_all(hostile.into_iter().map(|(language, text)| code.run(Run::new(language, text)))) => {
                assert!(all?.iter().all(|done| matches!(done.ended, Ended::TimedOut | Ended::OutOfMemory)));
            }
            () = watching => {}
        }
        report("/health beside 100 loops and 100 memory bombs", times);
        println!("growth of the service's memory: {} MiB", most.saturating_sub(before) / 256);
        Ok(())
    }
}
