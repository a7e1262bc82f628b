//! The JavaScript engine in a worker.

use std::io::{self, BufRead, Write};
use std::rc::Rc;
use std::time::Duration;

use rquickjs::context::EvalOptions;
use rquickjs::{Context, Ctx, Function, Module, Object, Persistent, Promise, Runtime, Value};
use umbel_confine::{Inside, frame};

use super::{Job, Report};
use crate::SyntaxError;

/// The engine's stack: half of the usual size of a main thread's.
const STACK_BYTES: usize = 4 << 20;

/// JavaScript that is ready to run.
pub(super) struct Source {
    pub(super) text: String,
    pub(super) is_module: bool,
    pub(super) origins: Origins,
}

/// A line and a column, counted from 1.
type Position = [u32; 2];

/// The ascending positions of translated code, each with its position in the user's text.
#[derive(Clone, Default)]
pub(super) struct Origins(pub(super) Rc<[(Position, Position)]>);

impl Origins {
    fn of(&self, position: Position) -> Position {
        let passed = self.0.partition_point(|(translated, _)| *translated <= position);
        // The engine may point at the indentation before a line's first token.
        let mut near = self.0.iter().skip(passed.saturating_sub(1)).take(2);
        let found = near.clone().find(|([line, _], _)| *line == position[0]).or(near.next());
        found.map_or(position, |(_, origin)| *origin)
    }
}

pub(super) fn work(inside: Inside) -> io::Result<()> {
    let inside = Rc::new(inside);
    let runtime = Runtime::new().map_err(io::Error::other)?;
    runtime.set_max_stack_size(STACK_BYTES);
    let context = Context::full(&runtime).map_err(io::Error::other)?;
    let hooks =
        context.with(|ctx| prepare(&ctx, &inside).map(|hooks| Persistent::save(&ctx, hooks)));
    let hooks = hooks.map_err(io::Error::other)?;
    let tracker = hooks.clone();
    runtime.set_host_promise_rejection_tracker(Some(Box::new(
        move |ctx, promise, reason, is_handled| {
            let track =
                tracker.clone().restore(&ctx).and_then(|hooks| hooks.get::<_, Function>("track"));
            let _ = track.and_then(|track| track.call::<_, ()>((promise, reason, is_handled)));
        },
    )));

    frame::write(inside.channel()?, &Report::Ready)?;
    let job: Job = frame::read(inside.channel()?)?;
    let source = translate(&job)
        .and_then(|source| context.with(|ctx| compile(&ctx, &source)).map(|()| source));
    let source = source.unwrap_or_else(|error| finish(&inside, &Report::Syntax(error)));
    frame::write(inside.channel()?, &Report::Parsed)?;
    if !job.executes {
        finish(&inside, &Report::Exit(0));
    }
    runtime.set_memory_limit(job.memory_bytes as usize);
    let thrown = context.with(|ctx| {
        if hooks.clone().restore(&ctx).and_then(|hooks| execute(&hooks, &job, &source)).is_ok() {
            finish(&inside, &Report::Exit(0));
        }
        Persistent::save(&ctx, ctx.catch())
    });
    // Describing the exception needs memory.
    runtime.set_memory_limit(0);
    let text = context.with(|ctx| {
        hooks.restore(&ctx)?.get::<_, Function>("describe")?.call((thrown.restore(&ctx)?,))
    });
    let text: String = text.unwrap_or_else(|_| "exception".into());
    // The engine throws null if it has no memory for an error.
    let is_full = inside.peak_memory_bytes() > job.memory_bytes / 2;
    if text.starts_with("InternalError: out of memory") || (text == "null" && is_full) {
        finish(&inside, &Report::OutOfMemory);
    }
    print(2, format!("Uncaught {text}\n"));
    finish(&inside, &Report::Exit(1))
}

/// Sends the last report, and waits for the kill. Freeing the engine's memory would be wasted work.
fn finish(inside: &Inside, report: &Report) -> ! {
    send(inside, report);
    loop {
        std::thread::park();
    }
}

fn send(inside: &Inside, report: &Report) {
    // This fails only after the application has ended the run.
    let _ = inside.channel().and_then(|channel| frame::write(channel, report));
}

fn print(descriptor: u8, text: String) {
    let _ = match descriptor {
        1 => io::stdout().write_all(text.as_bytes()).and_then(|()| io::stdout().flush()),
        _ => io::stderr().write_all(text.as_bytes()),
    };
}

fn read_line() -> Option<String> {
    let line = io::stdin().lock().split(b'\n').next()?.ok()?;
    Some(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(&line)).into_owned())
}

/// Defines the global functions, and returns the hooks of the prelude.
fn prepare<'js>(ctx: &Ctx<'js>, inside: &Rc<Inside>) -> rquickjs::Result<Object<'js>> {
    let (for_values, for_exit) = (inside.clone(), inside.clone());
    let prelude: Function =
        ctx.eval_with_options(include_str!("prelude.js"), options("<prelude>"))?;
    prelude.call((
        Function::new(ctx.clone(), print)?,
        Function::new(ctx.clone(), read_line)?,
        Function::new(ctx.clone(), move |value| send(&for_values, &Report::Value(value)))?,
        Function::new(ctx.clone(), move |status| -> u8 {
            finish(&for_exit, &Report::Exit(status))
        })?,
    ))
}

fn options(name: &str) -> EvalOptions {
    let mut options = EvalOptions::default();
    options.filename = Some(name.into());
    options
}

/// Evaluates a script that may use `await` at its top level.
fn evaluate<'js>(ctx: &Ctx<'js>, name: &str, text: &str) -> rquickjs::Result<Promise<'js>> {
    let mut options = options(name);
    (options.strict, options.promise) = (false, true);
    ctx.eval_with_options(text, options)
}

#[cfg(feature = "typescript")]
use super::typescript::translate;

#[cfg(not(feature = "typescript"))]
fn translate(job: &Job) -> Result<Source, SyntaxError> {
    Ok(Source { text: job.code.clone(), is_module: false, origins: Origins::default() })
}

/// Lets the engine compile the code, without running it or declaring its variables.
fn compile(ctx: &Ctx<'_>, source: &Source) -> Result<(), SyntaxError> {
    let text = source
        .text
        .strip_prefix("#!")
        .map_or_else(|| source.text.clone(), |rest| format!("//{rest}"));
    // Both forms add one line. The `throw` stops even code that closes the function by itself.
    let compiled = match source.is_module {
        true => Module::declare(ctx.clone(), "<check>", format!("\n{text}")).map(drop),
        false => ctx.eval_with_options(format!("throw 0; async () => {{\n{text}\n}}"), {
            let mut options = options("<check>");
            options.strict = false;
            options
        }),
    };
    let error = match compiled {
        Ok(()) => None,
        Err(rquickjs::Error::Exception) => ctx.catch().into_exception(),
        Err(_) => return Err(SyntaxError::at_start("the code contains a null character")),
    };
    let Some(error) = error else { return Ok(()) };
    let stack = error.stack().unwrap_or_default();
    let mut numbers = stack.split([':', '\n', ')']).filter_map(|part| part.parse::<u32>().ok());
    let line = numbers.next().unwrap_or(0).saturating_sub(1).max(1);
    let [line, column] = source.origins.of([line, numbers.next().unwrap_or(1).max(1)]);
    Err(SyntaxError { line, column, message: error.message().unwrap_or_default() })
}

/// Runs the code, its promises and its timers, until nothing is left to wait for.
fn execute(hooks: &Object<'_>, job: &Job, source: &Source) -> rquickjs::Result<()> {
    let ctx = hooks.ctx();
    let origins = source.origins.clone();
    let locate =
        Function::new(ctx.clone(), move |line, column| origins.of([line, column]).to_vec())?;
    hooks.get::<_, Function>("begin")?.call::<_, ()>((&job.input, locate))?;
    let main = match source.is_module {
        true => Module::evaluate(ctx.clone(), job.name.as_str(), source.text.as_str())?,
        false => evaluate(ctx, &job.name, &source.text)?,
    };
    let step: Function = hooks.get("step")?;
    loop {
        if let Err(failed) = ctx.drain_jobs() {
            return Err(ctx.throw(failed.into_value(ctx)?));
        }
        let is_pending = main.result::<Value>().transpose()?.is_none();
        let Some(millis): Option<f64> = step.call((is_pending,))? else { return Ok(()) };
        std::thread::park_timeout(Duration::try_from_secs_f64(millis / 1e3).unwrap_or_default());
    }
}
