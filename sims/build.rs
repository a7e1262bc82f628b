//! Compiles the library that a simulated PostgreSQL loads.

use std::env::{var, var_os};
use std::path::PathBuf;
use std::process::Command;

const SOURCES: [&str; 2] = ["src/postgres/shim.rs", "src/postgres/control.rs"];

fn main() {
    for source in SOURCES {
        println!("cargo::rerun-if-changed={source}");
    }
    let target = |key| var(format!("CARGO_CFG_TARGET_{key}")).unwrap_or_default();
    if (target("OS"), target("ENV"), target("POINTER_WIDTH"))
        != ("linux".into(), "gnu".into(), "64".into())
    {
        return;
    }
    let cargo = |name| var_os(name).expect("cargo sets this variable");
    let mut rustc = Command::new(cargo("RUSTC"));
    rustc.args([SOURCES[0], "--edition=2024", "--crate-type=cdylib", "--cap-lints=allow"]);
    rustc
        .args(["-Copt-level=1", "-Cpanic=abort", "-Cstrip=symbols", "--target"])
        .arg(cargo("TARGET"));
    rustc.args(var("RUSTC_LINKER").map(|it| format!("-Clinker={it}")));
    let library = PathBuf::from(cargo("OUT_DIR")).join("shim.so");
    // A check for another machine may have no linker, and most tests need no PostgreSQL. Its start reports the empty file.
    if !rustc.arg("-o").arg(&library).status().is_ok_and(|it| it.success()) {
        std::fs::write(library, []).expect("cargo's folder is writable");
    }
}
