//! The part of `umbel sandboxes` that needs the feature `sandboxes`.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use umbel_actors::storage::DirStorage;
use umbel_actors::{Signals, System};
use umbel_http::{HttpOptions, HttpServer, Routes, Secret};
use umbel_isolation::sandboxes::{
    SandboxError, Sandboxes, SandboxesOptions, Schedule, Template, Tools,
};

use super::{SandboxesCommand, ServeArgs};
use crate::failure::Failure;

/// The time that running requests get at the end of the server.
const GRACE: Duration = Duration::from_secs(5);
/// The time for which a client may pause a download. Only clients with the token get long responses.
const STALL: Duration = Duration::from_secs(600);
const FILE_BYTES_MAX: u64 = 1 << 20;
const TOKEN_VARIABLE: &str = "UMBEL_SANDBOX_TOKEN";

impl From<SandboxError> for Failure {
    fn from(why: SandboxError) -> Self {
        Self::unexpected(why)
    }
}

pub(crate) async fn run(command: SandboxesCommand) -> Result<ExitCode, Failure> {
    match command {
        SandboxesCommand::Serve(args) => serve(&args).await,
        SandboxesCommand::Check { templates } => check(&templates).await,
    }
}

async fn check(files: &[PathBuf]) -> Result<ExitCode, Failure> {
    let mut signals = Signals::new().map_err(Failure::unexpected)?;
    let system = System::new("sandboxes");
    let sandboxes = Sandboxes::start(&system, SandboxesOptions::from_env()?).await?;
    let checked = async {
        for file in files {
            let (name, mut template) = template(file)?;
            // A pool would be refused without its level, which is for the check to report.
            template.pool = 0;
            sandboxes.templates().register(&name, template).map_err(|why| in_file(file, &why))?;
        }
        let found = sandboxes.check_host().await;
        writeln!(io::stdout(), "{found}")?;
        Ok(ExitCode::from(if found.is_complete() { 0 } else { 3 }))
    };
    let checked = tokio::select! {
        checked = checked => checked,
        signal = signals.next() => Err(Failure::Ended(signal.exit_status())),
    };
    sandboxes.shutdown().await;
    checked
}

async fn serve(args: &ServeArgs) -> Result<ExitCode, Failure> {
    let token = token(args.token_file.as_deref())?;
    let templates: Vec<_> =
        args.templates.iter().map(|file| template(file)).collect::<Result<_, _>>()?;
    let mut signals = Signals::new().map_err(Failure::unexpected)?;
    // Each sandbox takes several descriptors, and the usual soft limit is 1,024.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let system = System::new("sandboxes");
    let sandboxes = Sandboxes::start(&system, options(args).await?).await?;
    let known = sandboxes.problems().len();
    let served = async {
        for ((name, template), file) in templates.into_iter().zip(&args.templates) {
            sandboxes.templates().register(&name, template).map_err(|why| in_file(file, &why))?;
        }
        let routes = Routes::new();
        let _mounted = sandboxes.mount(&routes, token)?;
        let options =
            HttpOptions { deadline: args.request_timeout, stall: STALL, ..HttpOptions::default() };
        let server = HttpServer::builder(routes).listen(args.listen.to_string()).options(options);
        let server = server.start().await.map_err(Failure::unexpected)?;
        for address in server.addresses() {
            writeln!(io::stdout(), "serving http://{address}/api/runtime")?;
        }
        signals.next().await;
        Ok::<_, Failure>(server.shutdown(GRACE).await)
    };
    let served = served.await;
    tokio::select! {
        () = sandboxes.shutdown() => {}
        signal = signals.next() => return Err(Failure::Ended(signal.exit_status())),
    }
    served.map(|_| u8::from(sandboxes.problems().len() > known).into())
}

async fn options(args: &ServeArgs) -> Result<SandboxesOptions, Failure> {
    let mut options = SandboxesOptions::from_env()?;
    options.state_directory = args.dir.clone();
    options.sandboxes_max = args.max_sandboxes as usize;
    options.host.memory_share = f64::from(args.max_memory_percent) / 100.0;
    options.tools = if args.allow_missing_tools { Tools::Wanted } else { Tools::Required };
    options.schedule = Schedule {
        idle_pause: args.idle_pause,
        idle_hibernate: args.idle_hibernate,
        idle_terminate: args.idle_terminate,
        age_max: args.max_age,
    };
    if let Some(directory) = &args.audit {
        let storage = DirStorage::open(directory).await.map_err(Failure::unexpected)?;
        let real = |path: &Path| path.canonicalize().ok();
        if args.dir.as_deref().is_some_and(|dir| real(dir) == real(directory)) {
            let advice =
                format!("give the log its own, such as {}", directory.join("audit").display());
            return Err(Failure::new("--audit and --dir name the same directory", advice));
        }
        options.audit = Some(Arc::new(storage));
    }
    Ok(options)
}

fn token(file: Option<&Path>) -> Result<Secret, Failure> {
    let text = match file {
        Some(file) => read(file)?,
        None => std::env::var(TOKEN_VARIABLE).unwrap_or_default(),
    };
    let token = text.trim();
    if token.len() < 16 || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(Failure::new(
            "the server needs a token of at least 16 characters, without spaces",
            format!("`openssl rand -hex 16` makes one for --token-file or {TOKEN_VARIABLE}"),
        ));
    }
    Ok(token.into())
}

/// Returns the name and the template of a file.
fn template(file: &Path) -> Result<(String, Template), Failure> {
    let text = read(file)?;
    // An interrupted copy leaves such a file, and it would be a template without its limits.
    if text.trim().is_empty() {
        let advice = "write at least one field, such as isolation = \"process\"";
        return Err(Failure::new(format!("{} is empty", file.display()), advice));
    }
    let template = Template::from_toml(&text).map_err(|why| in_file(file, &why))?;
    Ok((file.file_stem().unwrap_or_default().to_string_lossy().into(), template))
}

fn in_file(file: &Path, why: &SandboxError) -> Failure {
    Failure::unexpected(format!("{}: {why}", file.display()))
}

fn read(file: &Path) -> Result<String, Failure> {
    let (name, mut bytes) = (file.display(), Vec::new());
    File::open(file)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|why| Failure::new(format!("could not read {name}: {why}"), "check the path"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Failure::new(format!("{name} is longer than 1 MiB"), "check the path"));
    }
    // UTF-16 without a byte order mark can be valid UTF-8, with null bytes.
    let text = String::from_utf8(bytes).ok().filter(|text| !text.contains('\0'));
    let text =
        text.ok_or_else(|| Failure::new(format!("{name} is not UTF-8 text"), "save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').into())
}
