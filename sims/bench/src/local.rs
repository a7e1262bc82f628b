//! Actors in one process.

mod host;
mod on_actix;
mod on_kameo;
mod on_ractor;
mod on_tokio;
mod on_umbel;
mod workload;

use anyhow::{Result, bail};
use tempfile::TempDir;

use self::workload::serve;
use crate::comparison::Comparison;
use crate::erlang;
use crate::options::Options;
use crate::process::Process;
use crate::table::Figure;

const GEN_SERVER: &str = "Erlang `gen_server`";
const PROCESS: &str = "bare Erlang";
const TOKIO: &str = "bare tokio";
const CONTENDERS: [&str; 7] = ["Umbel", "kameo", "ractor", "actix", GEN_SERVER, PROCESS, TOKIO];

/// The name of each row, its workload, and its full size.
const ROWS: [(&str, &str, u64); 6] = [
    ("ping-pong", "ping_pong", 100_000),
    ("dictionary", "dictionary", 200_000),
    ("ring", "ring", 300_000),
    ("fork-join throughput", "throughput", 500_000),
    ("fork-join create", "create", 40_000),
    // With a million leaves, ractor needs several gigabytes.
    ("skynet", "skynet", 100_000),
];

pub(crate) async fn run(options: &Options) -> Result<Vec<Comparison<'_>>> {
    let folder = TempDir::new()?;
    erlang::compile(folder.path())?;
    let start = |contender| match contender {
        GEN_SERVER => erlang::local(folder.path(), "gen_server"),
        PROCESS => erlang::local(folder.path(), "process"),
        _ => Process::start(folder.path(), &["local", contender]),
    };

    let mut times = Comparison::new("local", "in one process", &CONTENDERS, options);
    for (row, workload, size) in ROWS.into_iter().filter(|it| options.selects(it.0)) {
        let order = format!("{workload} {}", options.size(size / 100, size));
        // Each row has new processes, so that it does not use the heap of another workload.
        let mut processes = Vec::new();
        for contender in CONTENDERS {
            let mut process = start(contender)?;
            // The first run mostly measures how fast the kernel provides memory.
            process.order::<f64>(&order).await?;
            processes.push(process);
        }
        times
            .measure(row, async |it| processes[it].order(&order).await.map(Figure::Seconds))
            .await?;
    }

    let mut memory = Comparison::new("memory", "memory", &CONTENDERS, options);
    let actors = options.size(2000, 30_000);
    let idle = async |it: usize| {
        let mut process = start(CONTENDERS[it])?;
        // These actors take the memory that the start of the process has freed.
        process.order::<f64>(&format!("idle {}", actors / 5)).await?;
        let before = process.resident_bytes()?;
        process.order::<f64>(&format!("idle {actors}")).await?;
        Ok(Figure::Bytes((process.resident_bytes()? - before) / f64::from(actors)))
    };
    memory.measure("idle actor", idle).await?;
    Ok(vec![times, memory])
}

pub(crate) fn child(contender: &str) -> Result<()> {
    match contender {
        "Umbel" => serve::<umbel::System>(),
        "kameo" => serve::<on_kameo::KameoHost>(),
        "ractor" => serve::<on_ractor::RactorHost>(),
        "actix" => serve::<on_actix::ActixHost>(),
        TOKIO => serve::<on_tokio::TokioHost>(),
        _ => bail!("there is no contender {contender}"),
    }
}
