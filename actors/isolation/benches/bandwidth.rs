//! The rates of a download from a local server and of a large write, under a limit.
//!
//! ```sh
//! cargo bench -p umbel-isolation --bench bandwidth -- [MB_PER_S] [process] [container] [runc] [crun] [vm]
//! ```
//!
//! Each transfer should take eight seconds. The benchmark fails if a rate is not within a fifth of the limit.

#[cfg(target_os = "linux")]
use linux::main;

#[cfg(not(target_os = "linux"))]
fn main() {
    eprintln!("this benchmark needs Linux");
}

#[cfg(target_os = "linux")]
mod linux {
    use std::error::Error;
    use std::io::Write;
    use std::net::TcpListener;
    use std::time::Duration;

    use umbel_actors::System;
    use umbel_isolation::sandboxes::{
        Command, SandboxError, Sandboxes, SandboxesOptions, Template,
    };

    const LEVELS: [(&str, &str); 5] = [
        ("process", ""),
        ("container", "isolation = 'container'"),
        ("runc", "isolation = 'container'\nruntime = 'runc'"),
        ("crun", "isolation = 'container'\nruntime = 'crun'"),
        ("vm", "isolation = 'vm'"),
    ];

    /// Prints both rates in MB/s. The write is buffered, and is not followed by a sync.
    const SCRIPT: &str = "import _socket as s, sys, time
def rate(step):
    began, moved = time.monotonic(), 0
    while moved < float(sys.argv[2]) * 8e6: moved += step() or sys.exit('the transfer broke off')
    print(moved / 1e6 / (time.monotonic() - began))
server, file, chunk = s.socket(), open('large', 'wb'), b'x' * 65536
server.connect(('127.0.0.1', int(sys.argv[1])))
rate(lambda: len(server.recv(65536)))
server.close()
rate(lambda: file.write(chunk))";

    #[tokio::main]
    pub(super) async fn main() -> Result<(), Box<dyn Error>> {
        let (mut limit, mut named) = (1.0_f64, Vec::new());
        for word in std::env::args().skip(1).filter(|word| !word.starts_with("--")) {
            match LEVELS.iter().find(|level| level.0 == word) {
                Some(level) => named.push(*level),
                None => limit = word.parse().map_err(|_| format!("{word} is no limit or level"))?,
            }
        }
        let server = TcpListener::bind("127.0.0.1:0")?;
        let port = server.local_addr()?.port().to_string();
        std::thread::spawn(move || {
            for mut socket in server.incoming().flatten() {
                while socket.write_all(&[0; 1 << 16]).is_ok() {}
            }
        });
        let system = System::new("bench");
        let sandboxes = Sandboxes::start(&system, SandboxesOptions::from_env()?).await?;
        let mut is_within = true;
        for (name, level) in if named.is_empty() { &LEVELS[..] } else { &named } {
            let template = format!(
                "{level}\nnetwork = 'restricted'\nallow = ['127.0.0.1:{port}']
                resources = {{ memory_gb = 0.25, disk_gb = {} }}
                bandwidth = {{ network_mb_per_s = {limit}, disk_mb_per_s = {limit} }}",
                1.0 + limit / 100.0
            );
            sandboxes.templates().register(name, Template::from_toml(&template)?)?;
            let sandbox = match sandboxes.acquire(name, "bench").await {
                Err(SandboxError::Unsupported(why)) if named.is_empty() => {
                    println!("{name}: {why}");
                    continue;
                }
                created => created?,
            };
            let command = Command::new(["python3", "-S", "-c", SCRIPT, &port, &limit.to_string()]);
            let done = sandbox.run(command.timeout(Duration::from_secs(300))).await?;
            let rates: Vec<f64> = done.stdout.lines().flat_map(str::parse).collect();
            let [download, write] = rates[..] else { return Err(format!("{done:?}").into()) };
            println!(
                "{name}: download {download:.2} MB/s, write {write:.2} MB/s, limit {limit} MB/s"
            );
            is_within &= rates.iter().all(|rate| (0.8..=1.2).contains(&(rate / limit)));
            sandbox.terminate().await?;
        }
        sandboxes.shutdown().await;
        if is_within { Ok(()) } else { Err("a rate is not within a fifth of the limit".into()) }
    }
}
