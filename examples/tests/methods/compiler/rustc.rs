//! The compiler, with the very libraries of this test program.
//!
//! A build by Cargo in another directory would check all dependencies again. The target directory can hold
//! many builds of a library, so this module follows Cargo's fingerprints to the right one.

use std::env::consts::{DLL_PREFIX, DLL_SUFFIX};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

pub(super) struct Rustc {
    /// Holds the crates that were checked. A later one can depend on them.
    output: TempDir,
    dependencies: Vec<Unit>,
    /// The path of `umbel`.
    umbel: PathBuf,
    /// The name by which programs know `umbel`.
    name: &'static str,
    edition: &'static str,
}

/// One build of a crate.
struct Unit {
    name: String,
    /// Cargo's description of it, in `<hash of the build>/fingerprint`.
    fingerprint: PathBuf,
}

impl Rustc {
    /// Returns a compiler for programs that depend on `umbel` and `serde`.
    pub(super) fn new() -> Self {
        let dependencies = Unit::of_this_test().dependencies(&["umbel", "serde"]);
        let umbel = dependencies[0].library();
        Self {
            output: TempDir::new().unwrap(),
            dependencies,
            umbel,
            name: "umbel",
            edition: "2024",
        }
    }

    /// Returns a compiler for programs that depend on `umbel` without its features. That crate is little
    /// more than a list of names, so it is quick to check.
    pub(super) fn without_features() -> Self {
        let mut rustc = Self::new();
        let mut command =
            rustc.command(concat!(env!("CARGO_MANIFEST_DIR"), "/../actors/umbel/src/lib.rs"));
        let dependencies = rustc.dependencies[0].dependencies(&[
            "metrics",
            "tokio",
            "umbel_actors",
            "umbel_derive",
        ]);
        command.args(dependencies.iter().map(|it| external(&it.name, &it.library())));
        let output = command.arg("--crate-name=umbel").output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        rustc.umbel = rustc.output.path().join("libumbel.rmeta");
        rustc
    }

    pub(super) fn renamed(self, name: &'static str) -> Self {
        Self { name, ..self }
    }

    pub(super) fn edition(self, edition: &'static str) -> Self {
        Self { edition, ..self }
    }

    /// Checks a file as a library, and returns the diagnostics in their order.
    pub(super) fn check(&self, file: &str, options: &[&str]) -> Vec<Value> {
        let mut command = self.command(file);
        command.arg(external(self.name, &self.umbel));
        command.arg(external("serde", &self.dependencies[1].library()));
        let output = command.args(options).arg("--error-format=json").output().unwrap();
        let text = String::from_utf8(output.stderr).unwrap();
        assert!(matches!(output.status.code(), Some(0 | 1)), "{}: {text}", output.status);
        text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    fn command(&self, file: &str) -> Command {
        let mut command = Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
        // The compiler quotes the lines of Umbel only if it finds them by their relative paths.
        command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
        command.args([file, "--crate-type=lib", "--emit=metadata", "--edition", self.edition]);
        command.args(builds().map(|it| format!("-Ldependency={}", it.join("out").display())));
        command.arg("-L").arg(self.output.path()).arg("--out-dir").arg(self.output.path());
        command
    }
}

impl Unit {
    fn of_this_test() -> Self {
        let name = env!("CARGO_CRATE_NAME");
        let fingerprint =
            own_build().join(format!("fingerprint/test-integration-test-{name}.json"));
        Self { name: name.into(), fingerprint }
    }

    /// Returns the builds of some dependencies. The description has the fingerprint of each.
    fn dependencies(&self, names: &[&str]) -> Vec<Self> {
        let text =
            fs::read(&self.fingerprint).expect("Cargo describes each build in `fingerprint`");
        let description: Value = serde_json::from_slice(&text).unwrap();
        let find = |name: &&str| {
            let entry = description["deps"].as_array().unwrap().iter().find(|it| it[1] == *name);
            let wanted = format!("{:016x}", entry.unwrap()[3].as_u64().unwrap().swap_bytes());
            let mut files = builds().map(|it| it.join(format!("fingerprint/lib-{name}")));
            let build = files.find(|file| fs::read_to_string(file).is_ok_and(|it| it == wanted));
            let build =
                build.unwrap_or_else(|| panic!("`{name}` was built again: run `cargo test` again"));
            Self { name: (*name).into(), fingerprint: build.with_extension("json") }
        };
        names.iter().map(find).collect()
    }

    /// Returns the path of the metadata, or that of a crate with macros.
    fn library(&self) -> PathBuf {
        let build = self.fingerprint.ancestors().nth(2).unwrap();
        let stem = format!("{}-{}", self.name, build.file_name().unwrap().display());
        let macros = build.join(format!("out/{DLL_PREFIX}{stem}{DLL_SUFFIX}"));
        if macros.exists() { macros } else { build.join(format!("out/lib{stem}.rmeta")) }
    }
}

fn external(name: &str, library: &Path) -> String {
    format!("--extern={name}={}", library.display())
}

/// Returns the directory of this test's build. The program is in `build/<package>/<hash>/out`.
fn own_build() -> PathBuf {
    std::env::current_exe().unwrap().ancestors().nth(2).unwrap().to_owned()
}

/// Returns the directory of each build of each package.
fn builds() -> impl Iterator<Item = PathBuf> {
    let list = |it: PathBuf| fs::read_dir(it).into_iter().flatten().map(|it| it.unwrap().path());
    list(own_build().ancestors().nth(2).unwrap().to_owned()).flat_map(list)
}
