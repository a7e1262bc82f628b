//! Fixtures.

use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fs};

use tempfile::TempDir;
use umbel_actors::System;
use umbel_isolation::sandboxes::{
    Command, ContainerRuntime, Create, Done, Exit, Isolation, Level, SandboxError, SandboxRef,
    Sandboxes, SandboxesOptions, State, Template,
};
use umbel_testkit::skip;

/// A time that only a hanging operation reaches.
pub(crate) const LONG: Duration = Duration::from_secs(180);

/// The variable that marks the second run of the tests, which root starts as an ordinary user.
pub(crate) const AS_USER: &str = "TEST_AS_USER";

/// Sandboxes of one level, with their own directory and the template `small`.
pub(crate) struct Place {
    pub(crate) sandboxes: Sandboxes,
    pub(crate) level: Level,
    /// The runtime of a container, unless it is gVisor.
    pub(crate) runtime: Option<ContainerRuntime>,
    pub(crate) directory: PathBuf,
}

impl Place {
    pub(crate) async fn new(change: impl FnOnce(&mut SandboxesOptions)) -> Self {
        let mut options = SandboxesOptions::from_env().unwrap();
        // Emulation behaves the same on every machine, unlike nested KVM.
        options.vm_uses_kvm = env::var_os("TEST_KVM").is_some();
        change(&mut options);
        let directory = options.host.directory.clone();
        let sandboxes = Sandboxes::start(&System::new("test"), options).await.unwrap();
        let small = "resources = { memory_gb = 0.125, disk_gb = 0.015625, processes = 16 }";
        sandboxes.templates().register("small", Template::from_toml(small).unwrap()).unwrap();
        Self { sandboxes, level: Level::Process, runtime: None, directory }
    }

    /// Returns a place of a level. A missing level is a skip, or a failure if `TEST_LEVELS` lists it.
    pub(crate) async fn at(
        level: Level,
        change: impl FnOnce(&mut SandboxesOptions),
    ) -> Option<Self> {
        Self::find(level, None, change).await
    }

    /// Returns a place of containers on `runc` or `crun`, which `TEST_LEVELS` lists like levels.
    pub(crate) async fn on(
        runtime: ContainerRuntime,
        change: impl FnOnce(&mut SandboxesOptions),
    ) -> Option<Self> {
        Self::find(Level::Container, Some(runtime), change).await
    }

    async fn find(
        level: Level,
        runtime: Option<ContainerRuntime>,
        change: impl FnOnce(&mut SandboxesOptions),
    ) -> Option<Self> {
        // That run is only about the level `process`. Root's own run has the others.
        if level != Level::Process && env::var_os(AS_USER).is_some() {
            return None;
        }
        let need = runtime.map_or(level.to_string(), |runtime| runtime.to_string());
        let wanted = env::var("TEST_LEVELS").ok();
        if wanted.as_ref().is_some_and(|wanted| !wanted.contains(&need)) {
            skip(&need, "add this level to TEST_LEVELS");
            return None;
        }
        let place = Self { level, runtime, ..Self::new(change).await };
        if let Err(why) = place.layers() {
            assert!(wanted.is_none(), "{why}");
            skip(&need, &why.to_string());
            return None;
        }
        Some(place)
    }

    /// Returns a place with reduced isolation, and one for each level.
    pub(crate) async fn all() -> Vec<Self> {
        let mut places =
            vec![Self::new(|options| options.host.isolation = Isolation::Reduced).await];
        places.extend(Self::with_namespaces().await);
        places
    }

    /// Returns a place for each level and runtime.
    pub(crate) async fn with_namespaces() -> Vec<Self> {
        let places = Self::without_vm().await.into_iter().chain(Self::at(Level::Vm, |_| {}).await);
        places.filter(Self::has_namespaces_or_skips).collect()
    }

    /// Returns a place of processes, and one for each runtime of containers.
    pub(crate) async fn without_vm() -> Vec<Self> {
        let mut places = Vec::new();
        for level in [Level::Process, Level::Container] {
            places.extend(Self::at(level, |_| {}).await);
        }
        for runtime in [ContainerRuntime::Runc, ContainerRuntime::Crun] {
            places.extend(Self::on(runtime, |_| {}).await);
        }
        places
    }

    pub(crate) fn is_gvisor(&self) -> bool {
        self.level == Level::Container && self.runtime.is_none()
    }

    fn layers(&self) -> Result<Vec<String>, SandboxError> {
        let support = self.sandboxes.host_support();
        self.runtime.map_or(support.level(self.level), |runtime| support.runtime(runtime))
    }

    pub(crate) fn has_namespaces(&self) -> bool {
        self.sandboxes.host_support().layers().namespaces
    }

    /// Returns whether the host has namespaces, and reports a skip if it has none.
    pub(crate) fn has_namespaces_or_skips(&self) -> bool {
        if !self.has_namespaces() {
            skip("namespaces", "run as root, or permit user namespaces");
        }
        self.has_namespaces()
    }

    /// Returns whether the host has a cgroup, and reports a skip if it has none.
    pub(crate) fn has_cgroup_or_skips(&self) -> bool {
        let has_cgroup = self.sandboxes.host_support().layers().cgroup.is_some();
        if !has_cgroup {
            skip("cgroup", "run as root, or set UMBEL_CGROUP");
        }
        has_cgroup
    }

    /// Prints the place, so that a failure shows where it happened.
    pub(crate) fn announce(&self) {
        println!("level {}: {:?}", self.level, self.layers());
    }

    pub(crate) async fn create(&self, template: &str) -> SandboxRef {
        self.announce();
        let mut create = Create::new("ada").template(template).level(self.level);
        if let Some(runtime) = self.runtime {
            create = create.runtime(runtime);
        }
        self.sandboxes.create(create).await.unwrap()
    }

    /// Creates a sandbox, and checks that it finds no data of an earlier one.
    pub(crate) async fn create_after(&self, earlier: &SandboxRef, template: &str) -> SandboxRef {
        let file = shell(earlier, "echo a >earlier; echo $PWD/earlier").await;
        let next = self.create(template).await;
        let done = next.run(command(["cat", &file, "earlier"])).await.unwrap();
        assert_eq!((done.stdout.as_str(), done.exit), ("", Exit::Code(1)));
        next
    }

    pub(crate) fn register(&self, name: &str, toml: &str) {
        self.sandboxes.templates().register(name, Template::from_toml(toml).unwrap()).unwrap();
    }
}

/// Returns whether the host has these programs or Python modules, and reports a skip if it lacks one.
///
/// The host decides, because a fault of the isolation could hide a tool from a sandbox.
/// With `TEST_TEMPLATES`, all tools count as installed, so a missing one fails its test.
pub(crate) fn has_tools_or_skips(tools: &[&str]) -> bool {
    let search = "import importlib.util as u, shutil, sys
path = '/usr/local/bin:/usr/bin:/bin'
print(*(t for t in sys.argv[1:] if not (shutil.which(t, path=path) or t.isidentifier() and u.find_spec(t))), end='')";
    let mut python = std::process::Command::new("/usr/bin/python3");
    let output = python.args(["-I", "-c", search]).args(tools).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let missing = String::from_utf8_lossy(&output.stdout);
    if missing.is_empty() || env::var_os("TEST_TEMPLATES").is_some() {
        return true;
    }
    skip("templates", &format!("install {missing}, as .ci/sandboxes does"));
    false
}

/// Runs a test in one sandbox of each place. Tests take turns with them, because a boot takes seconds.
///
/// After a failure the next test gets new sandboxes, because the failed one has not ended its jobs.
pub(crate) fn everywhere(test: impl AsyncFn(&Place, &SandboxRef)) {
    type Common = (tokio::runtime::Runtime, Vec<(Place, SandboxRef)>);
    static COMMON: parking_lot::Mutex<Option<Common>> = parking_lot::Mutex::new(None);
    let mut common = COMMON.lock();
    let (runtime, places) = common.take().unwrap_or_else(|| {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let with_sandbox = |place: Place| {
            let sandbox = runtime.block_on(place.create("small"));
            (place, sandbox)
        };
        let places = runtime.block_on(Place::all()).into_iter().map(with_sandbox).collect();
        (runtime, places)
    });
    for (place, sandbox) in &places {
        place.announce();
        runtime.block_on(test(place, sandbox));
    }
    *common = Some((runtime, places));
}

/// Returns a command whose time limit a busy machine does not reach.
pub(crate) fn command<const N: usize>(arguments: [&str; N]) -> Command {
    Command::new(arguments).timeout(LONG)
}

pub(crate) async fn python(sandbox: &SandboxRef, code: &str) -> Done {
    sandbox.run(command(["/usr/bin/python3", "-S", "-c", code])).await.unwrap()
}

/// Returns the output of a script that must succeed.
pub(crate) async fn shell(sandbox: &SandboxRef, script: &str) -> String {
    let done = sandbox.run(command(["sh", "-ec", script])).await.unwrap();
    assert_eq!(done.exit, Exit::Code(0), "{script}: {done:?}");
    done.stdout.trim_end().into()
}

pub(crate) async fn state(sandbox: &SandboxRef) -> State {
    sandbox.view().await.map_or(State::Terminated, |view| view.status)
}

pub(crate) async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    umbel_testkit::until(LONG, what, holds).await;
}

/// Returns a directory that file permissions do not protect.
pub(crate) fn open_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
    directory
}

pub(crate) fn entries(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()).collect()
}

/// Returns the directories of all sandboxes and images below a base directory.
pub(crate) fn directories(base: &Path) -> Vec<PathBuf> {
    entries(base).into_iter().flat_map(entries).filter(|path| path.is_dir()).collect()
}

/// Returns the descendants of a process, zombies included, each after its parent.
pub(crate) fn descendants(pid: u32) -> Vec<u32> {
    let parent = |path: PathBuf| -> Option<(u32, u32)> {
        let pid = path.file_name()?.to_str()?.parse().ok()?;
        Some((
            pid,
            fs::read_to_string(path.join("stat"))
                .ok()?
                .rsplit_once(") ")?
                .1
                .split(' ')
                .nth(1)?
                .parse()
                .ok()?,
        ))
    };
    let all: Vec<_> = entries("/proc").into_iter().filter_map(parent).collect();
    let (mut found, mut next) = (vec![pid], 0);
    while let Some(&pid) = found.get(next) {
        found.extend(all.iter().filter(|(_, parent)| *parent == pid).map(|(child, _)| child));
        next += 1;
    }
    found.split_off(1)
}

/// Returns the command that runs the calling test in a process of its own, or `None` in that process.
pub(crate) fn own_process() -> Option<tokio::process::Command> {
    let mut command = tokio::process::Command::from(umbel_testkit::this_test());
    command.arg("--nocapture").env("TEST_ALONE", "1").kill_on_drop(true);
    env::var_os("TEST_ALONE").is_none().then_some(command)
}

/// Runs tests in another process, and passes on their notices of skips.
pub(crate) async fn passes(mut tests: tokio::process::Command) {
    let output = tests.output().await.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && !text.contains(" 0 passed"), "{text}");
    for notice in text.split_inclusive('\n').filter(|line| line.starts_with("SKIPPED")) {
        // The test harness would hide the output of `eprint!`.
        std::io::stderr().write_all(notice.as_bytes()).unwrap();
    }
}

/// Returns bytes of all values, in a pattern that does not repeat with the size of a chunk.
pub(crate) fn all_bytes(size: usize) -> Vec<u8> {
    (0..size).map(|index| (index + index / 251) as u8).collect()
}
