//! Builds `src/sandboxes/level/preload.rs`, a small shared library that containers load.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

const SOURCE: &str = "src/sandboxes/level/preload.rs";
const FLAGS: &str = "--edition=2024 --crate-type=cdylib -Copt-level=s -Cpanic=abort \
    -Cstrip=symbols -Clink-arg=-nostdlib";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    assert!(Path::new(SOURCE).exists(), "{SOURCE} is part of this package");
    let get = |name| env::var(name).expect("Cargo sets this variable");
    if get("CARGO_CFG_TARGET_OS") != "linux" {
        return;
    }
    let library = PathBuf::from(get("OUT_DIR")).join("preload.so");
    let mut rustc = Command::new(get("RUSTC"));
    rustc.args(FLAGS.split(' ')).args(["--target", &get("TARGET"), SOURCE, "-o"]).arg(&library);
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    // A static target has no shared libraries. The level `container` then warns at its start.
    if !(rustc.status().is_ok_and(|status| status.success()) && library.exists()) {
        println!("cargo::warning=cannot build {SOURCE}: with an old runsc, ls -l will fail");
        fs::write(library, []).expect("the directory for outputs is writable");
    }
}
