//! The builds of the reader's package.
//!
//! With `TEST_TUTORIAL_GIT`, the real cargo builds it, with the newest allowed versions and only the features that the
//! pages add. Otherwise nothing is compiled: the reader gets the program of this package that has the same sources.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: &str = env!("CARGO_BIN_EXE_tutorial");

pub(crate) struct Cargo {
    folder: PathBuf,
    /// The URL of Umbel's repository.
    git: Option<String>,
}

impl Cargo {
    pub(crate) fn init(folder: &Path) -> Self {
        let cargo = Self { folder: folder.into(), git: std::env::var("TEST_TUTORIAL_GIT").ok() };
        if cargo.git.is_some() {
            cargo.run("cargo", &["init", "--name=jukebox", "--vcs=none"]);
        }
        cargo
    }

    /// Runs `cargo add`, with the git URL in place of a path.
    pub(crate) fn add(&self, arguments: &str) {
        let Some(git) = &self.git else { return };
        let mut words: Vec<_> = ["add"].into_iter().chain(arguments.split(' ')).collect();
        if let Some(at) = words.iter().position(|word| *word == "--path") {
            words[at..at + 2].copy_from_slice(&["--git", git]);
        }
        self.run("cargo", &words);
    }

    /// Builds `program` from `src/lib.rs` and `main`, and returns its path in the reader's folder.
    pub(crate) fn build(&self, main: &str, program: &str) -> String {
        let path = format!("target/debug/{program}");
        // `install` writes the program. A child of another test could inherit it from this process, open for writing.
        if self.git.is_some() {
            // All tests share this folder, so that it has the libraries. But their programs have one name.
            let target = built().with_file_name("user");
            let lock = File::create(target.with_extension("lock")).unwrap();
            lock.lock().unwrap();
            let target = target.to_str().unwrap();
            let kind = if main.starts_with("examples/") { "--examples" } else { "--bins" };
            // Cargo takes a source for unchanged if it is older than another test's build.
            self.run("touch", &["src/lib.rs", main]);
            self.run(
                "cargo",
                &["build", kind, "--config=profile.dev.debug=false", "--target-dir", target],
            );
            self.run("install", &[&format!("{target}/debug/{program}"), &path]);
        } else {
            let script = format!(
                "#!/bin/sh\nexport PROGRAM={}\nexec '{PROGRAMS}' \"$@\"\n",
                self.find(main)
            );
            fs::write(self.folder.join("target/script"), script).unwrap();
            self.run("install", &["target/script", &path]);
        }
        path
    }

    /// Returns the name of the program whose sources are the reader's, byte for byte.
    fn find(&self, main: &str) -> String {
        let written =
            ["src/lib.rs", main].map(|it| fs::read_to_string(self.folder.join(it)).unwrap());
        let roots = Path::new(env!("CARGO_MANIFEST_DIR")).join("programs");
        let root = roots.read_dir().unwrap().map(|it| it.unwrap().path()).find(|root| {
            // The only texts in quotes are the paths of its two sources.
            let root = fs::read_to_string(root).unwrap();
            let sources = root.split('"').skip(1).step_by(2);
            sources.map(|it| fs::read_to_string(roots.join(it)).unwrap()).eq(written.clone())
        });
        let root =
            root.unwrap_or_else(|| panic!("no program has this code:\n{}", written.concat()));
        root.file_stem().unwrap().display().to_string()
    }

    fn run(&self, program: &str, arguments: &[&str]) {
        let output =
            Command::new(program).args(arguments).current_dir(&self.folder).output().unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{program} {arguments:?}\n{errors}");
    }
}

/// Returns the folder in which cargo has put the programs of the workspace.
pub(crate) fn built() -> &'static Path {
    Path::new(PROGRAMS).parent().unwrap()
}
