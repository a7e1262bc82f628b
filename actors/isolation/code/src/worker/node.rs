//! The part of Node's API that a script has, and the native functions below it.

use std::io::{self, BufRead, Write};
use std::rc::Rc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use rquickjs::context::EvalOptions;
use rquickjs::{Ctx, Exception, Function, Module, Object, Promise, Value};
use umbel_isolation::__private::Inside;

use super::javascript::{finish, send};
use super::{FILE_PIECE_BYTES, Report};

/// Defines the globals, and returns the hooks of the prelude.
pub(super) fn prepare<'js>(ctx: &Ctx<'js>, inside: &Rc<Inside>) -> rquickjs::Result<Object<'js>> {
    let host = Object::new(ctx.clone())?;
    let [for_values, for_files, for_exit] = [(); 3].map(|()| inside.clone());
    let send_value = move |value| send(&for_values, &Report::Value(value));
    let send_file = move |name: String, base64: String| send_file(&for_files, &name, &base64);
    let exit = move |status| -> u8 { finish(&for_exit, &Report::Exit(status)) };
    let print_text = |descriptor, text: String| print(descriptor, text.as_bytes());
    let print_base64 = |descriptor, base64: String| print(descriptor, &bytes(&base64));
    let encode = |text: String| BASE64_STANDARD.encode(text);
    let decode = |base64: String| String::from_utf8_lossy(&bytes(&base64)).into_owned();
    for (name, function) in [
        ("load", Function::new(ctx.clone(), load)),
        ("settled", Function::new(ctx.clone(), settled)),
        ("print", Function::new(ctx.clone(), print_text)),
        ("printBase64", Function::new(ctx.clone(), print_base64)),
        ("readLine", Function::new(ctx.clone(), read_line)),
        ("readBase64", Function::new(ctx.clone(), read_base64)),
        ("encode", Function::new(ctx.clone(), encode)),
        ("decode", Function::new(ctx.clone(), decode)),
        ("sendValue", Function::new(ctx.clone(), send_value)),
        ("sendFile", Function::new(ctx.clone(), send_file)),
        ("exit", Function::new(ctx.clone(), exit)),
    ] {
        host.set(name, function?)?;
    }
    evaluate(ctx, include_str!("prelude.js"))?.call((host,))
}

/// Declares the built-in modules that some code names, because the engine has no loader.
pub(super) fn declare_imports(hooks: &Object<'_>, code: &str) -> rquickjs::Result<()> {
    if !code.contains("import") {
        return Ok(());
    }
    let modules: Vec<Vec<String>> = hooks.get::<_, Function>("imports")?.call((code,))?;
    for module in &modules {
        if let [name, text] = module.as_slice() {
            Module::declare(hooks.ctx().clone(), name.as_str(), text.as_str())?;
        }
    }
    Ok(())
}

fn load(ctx: Ctx<'_>, name: String) -> rquickjs::Result<Function<'_>> {
    let text = match name.as_str() {
        "assert" => include_str!("node/assert.js"),
        "buffer" => include_str!("node/buffer.js"),
        "clone" => include_str!("node/clone.js"),
        "console" => include_str!("node/console.js"),
        "equal" => include_str!("node/equal.js"),
        "events" => include_str!("node/events.js"),
        "fs" => include_str!("node/fs.js"),
        "inspect" => include_str!("node/inspect.js"),
        "locale" => include_str!("node/locale.js"),
        "modules" => include_str!("node/modules.js"),
        "path" => include_str!("node/path.js"),
        "process" => include_str!("node/process.js"),
        "readline" => include_str!("node/readline.js"),
        "stdin" => include_str!("node/stdin.js"),
        _ => return Err(Exception::throw_internal(&ctx, "the prelude has no such part")),
    };
    evaluate(&ctx, text)
}

/// Evaluates one of our files, under the name that traces leave out.
fn evaluate<'js>(ctx: &Ctx<'js>, text: &str) -> rquickjs::Result<Function<'js>> {
    let mut options = EvalOptions::default();
    options.filename = Some("<prelude>".into());
    ctx.eval_with_options(text, options)
}

/// Returns a list that has the value of a promise or is empty. Throws the reason of a rejection.
fn settled(promise: Promise<'_>) -> rquickjs::Result<Vec<Value<'_>>> {
    promise.result().into_iter().collect()
}

fn bytes(base64: &str) -> Vec<u8> {
    BASE64_STANDARD.decode(base64).unwrap_or_default()
}

pub(super) fn print(descriptor: u8, bytes: &[u8]) {
    let _ = match descriptor {
        1 => io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()),
        _ => io::stderr().write_all(bytes),
    };
}

fn read_line() -> Option<String> {
    let line = io::stdin().lock().split(b'\n').next()?.ok()?;
    Some(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(&line)).into_owned())
}

/// Returns the next piece of the standard input, which is empty at the end.
fn read_base64() -> String {
    let mut stdin = io::stdin().lock();
    let piece = stdin.fill_buf().unwrap_or_default();
    let (text, length) = (BASE64_STANDARD.encode(piece), piece.len());
    stdin.consume(length);
    text
}

fn send_file(inside: &Inside, name: &str, base64: &str) {
    for piece in bytes(base64).chunks(FILE_PIECE_BYTES) {
        send(inside, &Report::Piece(BASE64_STANDARD.encode(piece)));
    }
    send(inside, &Report::File(name.into()));
}
