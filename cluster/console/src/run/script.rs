//! The part of `umbel run` that needs the feature `run`.

use std::fs::{self, File};
use std::io::{self, BufRead, Read, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;
use umbel_actors::{Signal, System};
use umbel_code::{
    CODE_BYTES_MAX, Code, CodeOptions, Done, Ended, Files, Limits, Output, Run, RunError,
    ServeError, ServeOptions, Streams,
};

use super::RunArgs;
use crate::failure::Failure;

/// The time that running requests get at the end of the server, and then the removal of workers.
const GRACE: Duration = Duration::from_secs(5);

impl From<RunError> for Failure {
    fn from(why: RunError) -> Self {
        Self::unexpected(why)
    }
}

pub(crate) async fn run(args: RunArgs) -> Result<ExitCode, Failure> {
    let limits = Limits {
        memory_bytes: args.memory,
        time: args.timeout,
        output_bytes: args.max_output as usize,
    };
    let mut options = CodeOptions::from_env()?.limits(limits);
    let system = System::new("run");
    let Some(file) = &args.file else {
        return serve(&system, options, &args).await;
    };
    let (language, text) = read(file, args.language.as_deref())?;
    options.warm = 0;
    let code = Code::start(&system, options).await?;
    if args.check {
        let error = code.validate(&language, &text).await?;
        if args.json {
            writeln!(
                io::stdout(),
                "{}",
                json!({ "valid": error.is_none(), "syntax_error": error })
            )?;
        } else if let Some(error) = &error {
            writeln!(
                io::stderr(),
                "{}:{}:{}: {}",
                file.display(),
                error.line,
                error.column,
                error.message
            )?;
        }
        return Ok(u8::from(error.is_some()).into());
    }
    args.files.as_deref().map(prepare_directory).transpose()?;
    let run = Run::new(language, text).file_name(file.to_string_lossy()).input(args.input.clone());
    let (output, pieces) = mpsc::unbounded_channel();
    let streams = Streams { stdin: Some(stdin()), output: (!args.json).then_some(output) };
    // On its own thread, a reader that has stopped cannot delay the time limit.
    let printing = tokio::task::spawn_blocking(move || print(pieces));
    let running = async {
        Ok(match args.files {
            Some(_) => code.run_for_files(run, streams).await?,
            None => (code.run_with(run, streams).await?, Files::new()),
        })
    };
    let both = async {
        tokio::try_join!(running, async {
            printing.await.map_err(Failure::unexpected)?.map_err(Failure::from)
        })
    };
    let ((done, files), ()) = tokio::select! {
        both = both => both?,
        Ok(signal) = Signal::next() => return Err(Failure::Ended(signal.exit_status())),
    };
    report(&done, &code, &args)?;
    args.files.as_deref().map(|directory| save(directory, &files)).transpose()?;
    Ok(u8::try_from(done.exit_code).unwrap_or(1).into())
}

async fn serve(
    system: &System,
    from_env: CodeOptions,
    args: &RunArgs,
) -> Result<ExitCode, Failure> {
    // The FaaS URLs of the environment are left out, because they may lead to this very server.
    let mut options = CodeOptions::default().limits(from_env.limits);
    (options.host, options.python) = (from_env.host, from_env.python);
    options.runs_max = args.runs_max.unwrap_or(options.runs_max);
    options.queue = args.queue.unwrap_or(options.queue);
    options.warm = args.warm.unwrap_or(options.warm);
    let code = Code::start(system, options).await?;
    let listen = args.serve.clone().unwrap_or_default();
    let serving = ServeOptions { listen, token: from_env.faas_token, metrics: None };
    let server = if args.private_network {
        code.serve_private_network(serving).await
    } else {
        code.serve(serving).await
    };
    let server = server.map_err(|why| match why {
        ServeError::NoToken(_) => Failure::new(
            why.to_string(),
            "the token is read from UMBEL_FAAS_TOKEN; --private-network needs none",
        ),
        why => Failure::unexpected(why),
    })?;
    for address in server.addresses() {
        writeln!(io::stdout(), "serving http://{address}/run_code")?;
    }
    Signal::next().await.map_err(Failure::unexpected)?;
    server.shutdown(GRACE).await;
    let _ = tokio::time::timeout(GRACE, code.shutdown()).await;
    Ok(ExitCode::SUCCESS)
}

/// Creates the directory for files. It must be empty, because the script chooses their names.
fn prepare_directory(directory: &Path) -> Result<(), Failure> {
    let entries = fs::create_dir_all(directory).and_then(|()| fs::read_dir(directory));
    let why = match entries.map(|mut entries| entries.next()) {
        Ok(None) => return Ok(()),
        Ok(Some(_)) => "it is not empty".into(),
        Err(why) => why.to_string(),
    };
    let problem = format!("cannot save files in {}: {why}", directory.display());
    Err(Failure::new(problem, "name a new directory"))
}

fn save(directory: &Path, files: &Files) -> Result<(), Failure> {
    for (name, bytes) in files {
        let path = directory.join(name);
        let created = fs::create_dir_all(path.parent().unwrap_or(directory));
        created.and_then(|()| File::create_new(&path)?.write_all(bytes)).map_err(|why| {
            Failure::new(format!("could not save {name:?}: {why}"), "check the name and the disk")
        })?;
    }
    Ok(())
}

/// Returns the language and the text of a script.
fn read(file: &Path, language: Option<&str>) -> Result<(String, String), Failure> {
    let (name, mut bytes) = (file.display(), Vec::new());
    let mut fill =
        |from: &mut dyn Read| from.take(CODE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
    let read = if file == "-" {
        fill(&mut io::stdin())
    } else {
        File::open(file).and_then(|mut file| fill(&mut file))
    };
    if read
        .map_err(|why| Failure::new(format!("could not read {name}: {why}"), "check the path"))?
        > CODE_BYTES_MAX
    {
        return Err(RunError::TooLong("script").into());
    }
    let text = String::from_utf8(bytes)
        .map_err(|_| Failure::new(format!("{name} is not UTF-8 text"), "save it as UTF-8"))?;
    let extension = file.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let interpreter = text.lines().next().filter(|line| line.starts_with("#!")).unwrap_or_default();
    let language = match (language, extension.as_str()) {
        (Some(language), _) => language,
        (_, "py") => "py",
        (_, "js" | "mjs" | "cjs") => "js",
        (_, "ts" | "mts" | "cts") => "ts",
        _ if interpreter.contains("python") => "py",
        _ if interpreter.contains("node") => "js",
        _ => {
            return Err(Failure::new(
                format!("the language of {name} is unknown"),
                "add --language py, js or ts",
            ));
        }
    };
    Ok((language.into(), text))
}

/// Reads the standard input on a thread that never delays the exit.
fn stdin() -> mpsc::Receiver<Vec<u8>> {
    let (pieces, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut stdin = io::stdin().lock();
        while let Ok(piece @ [_, ..]) = stdin.fill_buf()
            && pieces.blocking_send(piece.to_vec()).is_ok()
        {
            let length = piece.len();
            stdin.consume(length);
        }
    });
    receiver
}

fn print(mut pieces: mpsc::UnboundedReceiver<Output>) -> io::Result<()> {
    while let Some(piece) = pieces.blocking_recv() {
        match piece {
            Output::Stdout(bytes) => {
                io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush())?
            }
            Output::Stderr(bytes) => io::stderr().write_all(&bytes)?,
        }
    }
    Ok(())
}

fn report(done: &Done, code: &Code, args: &RunArgs) -> io::Result<()> {
    if args.json {
        let object = json!({
            "stdout": done.stdout,
            "stderr": done.stderr,
            "ret_val": done.ret_val,
            "ended": done.ended,
            "exit_code": done.exit_code,
            "seconds": done.duration.as_secs_f64(),
            "runtime": done.runtime,
            "isolation_layers": code.isolation().map(|layers| layers.names()),
        });
        return writeln!(io::stdout(), "{object}");
    }
    if let Some(value) = &done.ret_val {
        writeln!(io::stdout(), "{value}")?;
    }
    let reason = match done.ended {
        Ended::TimedOut => format!("was stopped after {:?}; --timeout allows more", args.timeout),
        Ended::OutOfMemory => {
            format!("needed more than {} MiB of memory; --memory allows more", args.memory >> 20)
        }
        Ended::OutputCut if args.files.is_some() => format!(
            "has more than 1000 files, or more than {} bytes of files and output; --max-output allows more bytes",
            args.max_output
        ),
        Ended::OutputCut => {
            format!("printed more than {} bytes; --max-output allows more", args.max_output)
        }
        Ended::Crashed => format!("crashed with status {}", done.exit_code),
        _ => return Ok(()),
    };
    let is_in_line =
        [&done.stdout, &done.stderr].iter().any(|text| !text.is_empty() && !text.ends_with('\n'));
    writeln!(io::stderr(), "{}umbel: the script {reason}", if is_in_line { "\n" } else { "" })
}
