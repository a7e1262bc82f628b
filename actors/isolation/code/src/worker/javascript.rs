//! The JavaScript engine in a worker.

use std::io;
use std::rc::Rc;
use std::time::Duration;

use rquickjs::context::EvalOptions;
use rquickjs::{Context, Ctx, Function, Module, Object, Persistent, Promise, Runtime, Value};
use umbel_isolation::__private::{Inside, frame};

use super::{Job, Report, node};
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
        context.with(|ctx| node::prepare(&ctx, &inside).map(|hooks| Persistent::save(&ctx, hooks)));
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
    let refuse = |error| finish(&inside, &Report::Syntax(error));
    let source = translate(&job).unwrap_or_else(refuse);
    let compiled = context.with(|ctx| {
        node::declare_imports(&hooks.clone().restore(&ctx)?, &source.text)?;
        rquickjs::Result::Ok(compile(&ctx, &source))
    });
    if let Err(error) = compiled.map_err(io::Error::other)? {
        refuse(error);
    }
    frame::write(inside.channel()?, &Report::Parsed)?;
    if !job.executes {
        finish(&inside, &Report::Exit(0));
    }
    runtime.set_memory_limit(job.memory_bytes as usize);
    let thrown = context.with(|ctx| {
        let hooks = hooks.clone().restore(&ctx);
        if let Ok(status) = hooks.and_then(|hooks| execute(&hooks, &job, &source)) {
            finish(&inside, &Report::Exit(status));
        }
        Persistent::save(&ctx, ctx.catch())
    });
    // Describing the exception needs memory.
    runtime.set_memory_limit(0);
    let text = context.with(|ctx| {
        let describe: Function = hooks.clone().restore(&ctx)?.get("describe")?;
        describe.call((thrown.restore(&ctx)?,))
    });
    let text: String = text.unwrap_or_else(|_| "exception".into());
    // The engine throws null if it has no memory for an error.
    let is_full = inside.peak_memory_bytes() > job.memory_bytes / 2;
    if text.starts_with("InternalError: out of memory") || (text == "null" && is_full) {
        finish(&inside, &Report::OutOfMemory);
    }
    node::print(2, format!("Uncaught {text}\n").as_bytes());
    // The listeners for the exit are the code's own, so the limit applies again.
    runtime.set_memory_limit(job.memory_bytes as usize);
    let status = context.with(|ctx| hooks.restore(&ctx)?.get::<_, Function>("end")?.call((1,)));
    finish(&inside, &Report::Exit(status.unwrap_or(1)))
}

/// Sends the last report, and waits for the kill. Freeing the engine's memory would be wasted work.
pub(super) fn finish(inside: &Inside, report: &Report) -> ! {
    send(inside, report);
    loop {
        std::thread::park();
    }
}

pub(super) fn send(inside: &Inside, report: &Report) {
    // This fails only after the application has ended the run.
    let _ = inside.channel().and_then(|channel| frame::write(channel, report));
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

/// Runs the code, its promises and its timers, until nothing is left to wait for. Returns its status.
fn execute(hooks: &Object<'_>, job: &Job, source: &Source) -> rquickjs::Result<u8> {
    let ctx = hooks.ctx();
    let hook = |name| hooks.get::<_, Function>(name);
    let (origins, facts) = (source.origins.clone(), Object::new(ctx.clone())?);
    let locate =
        Function::new(ctx.clone(), move |line, column| origins.of([line, column]).to_vec())?;
    facts.set("name", &job.name)?;
    facts.set("input", &job.input)?;
    facts.set("isModule", source.is_module)?;
    facts.set("wantsFiles", job.wants_files)?;
    hook("begin")?.call::<_, ()>((facts, locate))?;
    let mut main = Some(match source.is_module {
        true => Module::evaluate(ctx.clone(), job.name.as_str(), source.text.as_str())?,
        false => evaluate(ctx, &job.name, &source.text)?,
    });
    // The failure of the main program is thrown only once, because the code may recover from it.
    let mut is_pending = || match main.as_ref().and_then(Promise::result::<Value>) {
        Some(result) => {
            main = None;
            result.map(|_| false)
        }
        None => Ok(main.is_some()),
    };
    let (tick, step) = (hook("tick")?, hook("step")?);
    let mut turn = || -> rquickjs::Result<Option<f64>> {
        is_pending()?;
        tick.call::<_, ()>(())?;
        if let Err(failed) = ctx.drain_jobs() {
            return Err(ctx.throw(failed.into_value(ctx)?));
        }
        step.call((is_pending()?,))
    };
    loop {
        match turn() {
            Ok(Some(millis)) => std::thread::park_timeout(
                Duration::try_from_secs_f64(millis / 1e3).unwrap_or_default(),
            ),
            Ok(None) => return hook("end")?.call(()),
            Err(_) => {
                let thrown = ctx.catch();
                hook("recover")?.call::<_, ()>((thrown,))?;
            }
        }
    }
}
