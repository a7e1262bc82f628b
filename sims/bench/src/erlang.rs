//! Erlang systems, which run the modules in the folder `erlang` of this package.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::Process;
use crate::programs::output;

const FILES: [(&str, &str); 5] = [
    ("cluster.erl", include_str!("../erlang/cluster.erl")),
    ("local.erl", include_str!("../erlang/local.erl")),
    ("orders.erl", include_str!("../erlang/orders.erl")),
    ("ports.erl", include_str!("../erlang/ports.erl")),
    ("tls.config", include_str!("../erlang/tls.config")),
];

/// The flags of every system. Its log must not mix with its answers.
const FLAGS: &str = "+Bd -noshell -pa . -kernel logger_level error \
    -kernel logger [{handler,default,logger_std_h,#{config=>#{type=>standard_error}}}]";

/// The flags of a node. Three nodes share the cores, so their schedulers must not spin. The cookie
/// need not be secret, because a peer also needs the certificate of this run.
const NODE_FLAGS: &str = "+sbwt none +sbwtdcpu none +sbwtdio none -setcookie bench \
    -proto_dist inet_tls -ssl_dist_optfile tls.config \
    -start_epmd false -epmd_module ports -kernel inet_dist_use_interface {127,0,0,1}";

/// Returns the name of the installed release, or an error that says what to install.
pub(crate) fn version() -> Result<String> {
    let print =
        "ok = application:load(ssl), io:put_chars(erlang:system_info(otp_release)), halt().";
    let release = output(erl().args(["-eval", print]))
        .context("Erlang with `ssl` is missing; on Debian, install erlang-base and erlang-ssl")?;
    Ok(format!("Erlang/OTP {release}"))
}

/// Compiles the modules into a folder.
pub(crate) fn compile(folder: &Path) -> Result<()> {
    version()?;
    for (name, text) in FILES {
        std::fs::write(folder.join(name), text)?;
    }
    let modules = FILES.iter().map(|it| it.0).filter(|it| it.ends_with(".erl"));
    output(Command::new("erlc").args(modules).current_dir(folder)).map(drop)
}

/// Starts a system for the local workloads. `style` is `gen_server` or `process`.
pub(crate) fn local(folder: &Path, style: &str) -> Result<Process> {
    let arguments = ["-s", "local", "main", style];
    Process::spawn(format!("erl {style}"), erl().args(arguments).current_dir(folder))
}

/// Starts a node. The folder must have the certificates.
pub(crate) fn node(folder: &Path, name: &str) -> Result<Process> {
    let mut command = erl();
    command.args(NODE_FLAGS.split(' ')).current_dir(folder);
    command.args(["-sname", &format!("{name}@localhost"), "-s", "cluster", "main"]);
    Process::spawn(format!("erl {name}"), &mut command)
}

fn erl() -> Command {
    let mut command = Command::new("erl");
    command.args(FLAGS.split(' ')).env("ERL_CRASH_DUMP_SECONDS", "0");
    command
}
