//! Isolation levels, and the host's support for them.

mod container;
pub(crate) mod launcher;
mod runc;
pub(crate) mod tar;
mod vm;

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt};

use serde::{Deserialize, Serialize};

use self::container::Runsc;
use self::launcher::Launch;
use self::runc::Runc;
use self::vm::Qemu;
use crate::confine::{Binary, Host, IsolationLayers, Role, Spec};
use crate::sandboxes::manager::Shared;
use crate::sandboxes::template::tools::NEED_A_CGROUP;
use crate::sandboxes::{Keep, Network, SandboxError, SandboxesOptions, Template};

/// The path of the application's binary in a container or virtual machine.
const INIT: &str = "/.umbel/init";
/// The directory with its shared libraries, if the guest has other files than the host.
const LIBRARIES: &str = "/.umbel/lib";

/// The boundary between a sandbox and its host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// Isolated processes on the host's kernel.
    #[default]
    Process,
    /// A container. It runs on gVisor's kernel, unless another [`ContainerRuntime`] is chosen.
    Container,
    /// A virtual machine in QEMU.
    Vm,
}

impl Level {
    /// Returns the time that a start may take. An emulated machine is slow on a busy host.
    pub(crate) fn start_within(self) -> Duration {
        Duration::from_secs(if self == Self::Vm { 180 } else { 60 })
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// The program that runs a sandbox of the level `container`. A missing one is never replaced by another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "http", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ContainerRuntime {
    /// gVisor's `runsc`, which has a kernel of its own. Its containers can hibernate with their memory.
    #[default]
    Gvisor,
    /// The runtime below Docker. Its containers share the host's kernel.
    Runc,
    /// The runtime below Podman. Its containers share the host's kernel.
    Crun,
}

impl fmt::Display for ContainerRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Template {
    /// Returns whether commands run on the host's kernel: at the level `process`, and on `runc` or `crun`.
    #[must_use]
    pub fn shares_kernel(&self) -> bool {
        self.isolation != Level::Vm && !self.is_on_gvisor()
    }

    /// Returns the runtime in effect, which only a container has.
    pub(crate) fn container_runtime(&self) -> Option<ContainerRuntime> {
        (self.isolation == Level::Container).then(|| self.runtime.unwrap_or_default())
    }

    pub(crate) fn is_on_gvisor(&self) -> bool {
        self.container_runtime() == Some(ContainerRuntime::Gvisor)
    }

    /// Returns the most that a hibernation can keep.
    pub(crate) fn keeps(&self) -> Keep {
        // A checkpoint does not contain a disk.
        if self.is_on_gvisor() && !self.bandwidth.has_disk() { Keep::Memory } else { Keep::Files }
    }
}

/// The levels that a host has. It prints one line for each, with the way to get a missing one.
#[derive(Clone, Debug)]
pub struct HostSupport {
    layers: IsolationLayers,
    container: Result<Runsc, SandboxError>,
    runc: Result<Runc, SandboxError>,
    crun: Result<Runc, SandboxError>,
    vm: Result<Qemu, SandboxError>,
    disks: Result<(), SandboxError>,
}

impl HostSupport {
    pub(crate) async fn find(host: &Host, options: &SandboxesOptions) -> Self {
        let layers = host.layers();
        let needs = |level: Level| {
            move |what| SandboxError::Unsupported(format!("level {level} needs {what}"))
        };
        let base = if layers.namespaces {
            Ok(())
        } else {
            Err("namespaces: run as root, or permit user namespaces".to_owned())
        };
        let container = async {
            base.clone()?;
            Runsc::find(layers).await
        };
        let find = |runtime| {
            base.clone().and_then(|()| Runc::find(runtime, layers)).map_err(needs(Level::Container))
        };
        let other = [ContainerRuntime::Runc, ContainerRuntime::Crun]
            .into_iter()
            .find(|runtime| find(*runtime).is_ok());
        let container = container.await.map_err(|what| match other {
            Some(other) => format!("{what}, or set runtime = \"{other}\", which isolates less"),
            None => what,
        });
        Self {
            layers: layers.clone(),
            container: container.map_err(needs(Level::Container)),
            runc: find(ContainerRuntime::Runc),
            crun: find(ContainerRuntime::Crun),
            vm: base.and_then(|()| Qemu::find(options)).map_err(needs(Level::Vm)),
            disks: host.check_disks().map_err(|why| SandboxError::Unsupported(why.to_string())),
        }
    }

    /// Returns the layers of the level `process`.
    #[must_use]
    pub fn layers(&self) -> &IsolationLayers {
        &self.layers
    }

    /// Returns the names of a level's layers. For `container`, they are those of gVisor.
    ///
    /// # Errors
    /// Returns [`SandboxError::Unsupported`] if the host lacks the level.
    pub fn level(&self, level: Level) -> Result<Vec<String>, SandboxError> {
        match level {
            Level::Process => Ok(self.layers.names()),
            Level::Container => self.runtime(ContainerRuntime::Gvisor),
            Level::Vm => self.vm.clone().map(|_| self.around("QEMU")),
        }
    }

    /// Returns the names of the layers of a container on a runtime.
    ///
    /// # Errors
    /// Returns [`SandboxError::Unsupported`] if the host lacks the runtime.
    pub fn runtime(&self, runtime: ContainerRuntime) -> Result<Vec<String>, SandboxError> {
        match runtime {
            ContainerRuntime::Gvisor => self.container.clone().map(|_| self.around("gVisor")),
            ContainerRuntime::Runc => self.runc.clone().map(|_| self.around("runc")),
            ContainerRuntime::Crun => self.crun.clone().map(|_| self.around("crun")),
        }
    }

    /// Returns the name of a program, and of the host's layers around it.
    fn around(&self, program: &str) -> Vec<String> {
        let outer = self.layers.names().into_iter().filter(|name| !name.starts_with("Landlock"));
        [program.to_owned()].into_iter().chain(outer).collect()
    }

    /// Returns the names of the layers of a template's level and runtime.
    pub(crate) fn layers_of(&self, template: &Template) -> Result<Vec<String>, SandboxError> {
        match template.container_runtime() {
            Some(runtime) => self.runtime(runtime),
            None => self.level(template.isolation),
        }
    }

    /// Refuses a template that the host cannot enforce. Returns the names of its layers.
    pub(crate) fn check(&self, template: &Template) -> Result<Vec<String>, SandboxError> {
        let names = self.layers_of(template)?;
        if template.bandwidth.has_disk() {
            self.disks.clone()?;
            if template.isolation == Level::Vm && !self.vm.as_ref().is_ok_and(Qemu::has_ext4) {
                let why = "a limit of disk bandwidth needs ext4 in the guest's kernel: install or unpack all its modules";
                return Err(SandboxError::Unsupported(why.into()));
            }
        }
        let has_root = template.root.is_some() || template.image.is_some();
        if !self.layers.namespaces && (template.network != Network::None || has_root) {
            let why = "`network`, `root` and `image` need namespaces: run as root, or permit user namespaces";
            return Err(SandboxError::Unsupported(why.into()));
        }
        match template.tools.iter().find(|tool| NEED_A_CGROUP.contains(&tool.as_str())) {
            Some(tool) if template.isolation == Level::Process && self.layers.cgroup.is_none() => {
                Err(SandboxError::Unsupported(format!(
                    "only a cgroup can limit the memory of {tool}: run as root, or set UMBEL_CGROUP"
                )))
            }
            _ => Ok(names),
        }
    }
}

impl Shared {
    /// Adapts a process to a level. Returns what its launcher starts, if the level has one.
    pub(crate) async fn launch(
        &self,
        template: &Template,
        spec: &mut Spec,
        image: Option<&Path>,
    ) -> Result<Option<Launch>, SandboxError> {
        if template.isolation == Level::Process {
            return Ok(None);
        }
        spec.role = Role::Runtime;
        let init = share_binary(self.host.binary().await?, spec);
        Ok(Some(match template.container_runtime() {
            None => self.support.vm.clone()?.launch(spec, &init),
            Some(ContainerRuntime::Runc) => self.support.runc.clone()?.launch(spec, &init),
            Some(ContainerRuntime::Crun) => self.support.crun.clone()?.launch(spec, &init),
            Some(ContainerRuntime::Gvisor) => {
                self.support.container.clone()?.launch(spec, &init, image)
            }
        }))
    }
}

/// Makes the application's binary readable in a guest, and returns the command that starts it there.
fn share_binary(binary: Binary, spec: &mut Spec) -> Vec<String> {
    spec.readable.push((binary.file, INIT.into()));
    let Some(loader) = binary.loader.filter(|_| spec.root != Path::new("/")) else {
        return vec![INIT.into()];
    };
    // Another root directory may have another C library, or none.
    let inside = |path: &Path| Path::new(LIBRARIES).join(path.file_name().unwrap_or_default());
    spec.readable.extend(binary.libraries.iter().map(|path| (path.clone(), inside(path))));
    let loader = inside(&loader).display().to_string();
    vec![loader, "--library-path".into(), LIBRARIES.into(), INIT.into()]
}

impl fmt::Display for HostSupport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "level process: {}", self.layers)?;
        [Level::Container, Level::Vm].into_iter().try_for_each(|level| match self.level(level) {
            Ok(names) => write!(f, "\nlevel {level}: {}", names.join(", ")),
            Err(why) => write!(f, "\n{why}"),
        })
    }
}

/// Returns whether root can give each sandbox its own user, which it cannot in a user namespace.
pub(crate) fn has_all_users() -> bool {
    std::fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.contains("4294967295"))
}

fn find_program(name: &str) -> Option<String> {
    let paths = env::var_os("PATH").unwrap_or("/usr/local/bin:/usr/bin".into());
    let found: PathBuf = env::split_paths(&paths)
        .map(|path| path.join(name))
        .find(|path| path.is_absolute() && path.is_file())?;
    found.into_os_string().into_string().ok()
}
