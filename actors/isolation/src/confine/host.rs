//! The machine on which isolated processes start.

use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::{env, io, thread};

use tokio::sync::watch;

use crate::confine::cgroup::Cgroup;
use crate::confine::error::{Fault, Lack, Unstarted};
use crate::confine::keeper::{self, Order, Task};
use crate::confine::leftovers::{self, Record};
use crate::confine::{
    Binary, Isolation, IsolationLayers, Medium, Process, Role, Spec, StartError, Started, disk, sys,
};

/// The options for the isolation of processes on this machine.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HostOptions {
    /// The layers to use. Default: the strongest that the host permits.
    pub isolation: Isolation,
    /// The directory for temporary files and images. It should be on a disk. Default: `/var/tmp`.
    pub directory: PathBuf,
    /// A cgroup of version 2 that is delegated to the application, and has no other process.
    /// If the application is in it, the application moves into the child group `application`.
    /// Default: the application's own group.
    pub cgroup: Option<PathBuf>,
    /// The part of the machine's memory for all processes together. Needs a cgroup. Default: 0.8.
    pub memory_share: f64,
}

impl Default for HostOptions {
    fn default() -> Self {
        Self {
            isolation: Isolation::Strongest,
            directory: "/var/tmp".into(),
            cgroup: None,
            memory_share: 0.8,
        }
    }
}

impl HostOptions {
    /// Reads `UMBEL_ISOLATION`, `UMBEL_SANDBOX_DIR` and `UMBEL_CGROUP`.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] for an unknown isolation.
    pub fn from_env() -> Result<Self, StartError> {
        let get = |name| env::var_os(name).filter(|value| !value.is_empty());
        let isolation = get("UMBEL_ISOLATION").unwrap_or_default().to_string_lossy().to_lowercase();
        let isolation = match isolation.trim() {
            "" | "strongest" => Isolation::Strongest,
            "full" => Isolation::Full,
            "reduced" => Isolation::Reduced,
            _ => {
                return Err(StartError::Invalid(
                    "set UMBEL_ISOLATION to strongest, full or reduced".into(),
                ));
            }
        };
        let default = Self::default();
        let directory = get("UMBEL_SANDBOX_DIR").map_or(default.directory, PathBuf::from);
        Ok(Self { isolation, directory, cgroup: get("UMBEL_CGROUP").map(PathBuf::from), ..default })
    }
}

/// A starter of isolated processes for one [`Task`]. Cheap to clone.
///
/// Dropping the last clone and the last process blocks until their resources are removed.
#[derive(Clone, Debug)]
pub struct Host {
    pub(crate) task: Task,
    layers: IsolationLayers,
    cgroup: Option<Cgroup>,
    resources: Arc<Resources>,
}

impl Host {
    /// Removes the leftovers of dead applications, and finds the layers by starting a process.
    ///
    /// # Errors
    /// Returns [`StartError::NoIsolation`] if the host lacks Landlock or seccomp.
    pub async fn open(task: Task, options: HostOptions) -> Result<Self, StartError> {
        // A worker that has reached this point would start workers without end.
        if env::var_os(keeper::VARIABLE).is_some() {
            return Err(StartError::WorkerMissing(task.module));
        }
        if !(options.memory_share > 0.0 && options.memory_share <= 1.0) {
            return Err(StartError::Invalid("memory_share must be above 0, and at most 1".into()));
        }
        let isolation = options.isolation;
        let host = tokio::task::spawn_blocking(move || Self::prepare(task, &options));
        let mut host = host.await.map_err(io::Error::other)??;
        host.probe().await?;
        if isolation == Isolation::Full && !host.layers.missing.is_empty() {
            let missing = host.layers.missing.join("; ");
            return Err(StartError::Invalid(format!(
                "full isolation is required, but there is {missing}"
            )));
        }
        if host.layers.namespaces || isolation == Isolation::Reduced {
            tracing::debug!(layers = %host.layers, "isolation of untrusted code");
        } else {
            tracing::warn!(layers = %host.layers, "untrusted code runs with reduced isolation");
        }
        Ok(host)
    }

    fn prepare(task: Task, options: &HostOptions) -> Result<Self, StartError> {
        let landlock = sys::landlock_version()
            .map_err(|why| StartError::NoIsolation(format!("Landlock: {why}")))?;
        leftovers::sweep(&options.directory);
        let record = Record::create(&options.directory).map_err(|why| {
            let directory = options.directory.display();
            StartError::Invalid(format!(
                "cannot write to {directory}: {why}; set UMBEL_SANDBOX_DIR"
            ))
        })?;
        let namespaces = options.isolation != Isolation::Reduced;
        let mut layers =
            IsolationLayers { namespaces, cgroup: None, landlock, missing: Vec::new() };
        let create = || {
            let parent = options.cgroup.as_deref().map_or_else(Cgroup::own, Cgroup::delegated)?;
            let (group, machine) = (record.add(&parent)?, rustix::system::sysinfo());
            let bytes =
                machine.totalram as f64 * f64::from(machine.mem_unit) * options.memory_share;
            group.create_parent(bytes as u64).map(|()| group)
        };
        let cgroup = match namespaces.then(create).transpose() {
            Ok(cgroup) => cgroup,
            Err(why) if options.cgroup.is_some() => {
                return Err(StartError::Invalid(format!(
                    "cannot use the cgroup: {why}; name a delegated group of version 2 without other processes"
                )));
            }
            Err(why) => {
                layers.missing.push(format!("no cgroup: {why}"));
                None
            }
        };
        Ok(Self { task, layers, cgroup, resources: Arc::new(Resources::new(record)?) })
    }

    /// Tries the layers, and gives up only those that the kernel refuses.
    async fn probe(&mut self) -> Result<(), StartError> {
        loop {
            self.layers.cgroup = self.cgroup.as_ref().map(Cgroup::version);
            let spec = Spec::new(Role::Program);
            let order = Order { is_probe: true, ..self.order(spec) };
            match Process::start(self.clone(), order).await {
                Err(Unstarted::Reported(Fault { text, lack: Some(Lack::Cgroup) }))
                    if self.cgroup.is_some() =>
                {
                    self.cgroup = None;
                    self.layers.missing.push(text);
                }
                Err(Unstarted::Reported(Fault { text, lack: Some(Lack::Namespaces) }))
                    if self.layers.namespaces =>
                {
                    self.layers.namespaces = false;
                    self.layers.missing.push(text);
                }
                started => return started.map(drop).map_err(Unstarted::into_error),
            }
        }
    }

    fn order(&self, spec: Spec) -> Order {
        let name = self.resources.started.fetch_add(1, Ordering::Relaxed).to_string();
        let cgroup = self.cgroup.as_ref().map(|parent| parent.child(&name));
        let has_disk = spec.medium != Medium::Memory;
        let cgroup = if has_disk { cgroup } else { cgroup.map(Cgroup::without_blkio) };
        Order {
            cgroup: if spec.is_freezable { cgroup } else { cgroup.map(Cgroup::without_freezer) },
            directory: self.directory().join(name),
            namespaces: self.layers.namespaces,
            is_probe: false,
            spec,
        }
    }

    /// Starts a process, and returns when it is isolated.
    ///
    /// # Errors
    /// Returns an error if one of the host's layers fails. The process never starts with fewer.
    pub async fn start(&self, spec: Spec) -> Result<Started, StartError> {
        if !self.layers.namespaces && (spec.role == Role::Runtime || spec.root != Path::new("/")) {
            return Err(StartError::Invalid("another root directory needs namespaces".into()));
        }
        if spec.medium != Medium::Memory {
            self.check_disks()?;
        }
        Process::start(self.clone(), self.order(spec)).await.map_err(Unstarted::into_error)
    }

    /// Checks that a process can get [a disk of its own](Medium::Disk), with a limit of bandwidth.
    ///
    /// # Errors
    /// Returns [`StartError::Invalid`] with the thing that the host lacks.
    pub(crate) fn check_disks(&self) -> Result<(), StartError> {
        let found = if !self.layers.namespaces || !rustix::process::geteuid().is_root() {
            Err("root and namespaces: run as root, without reduced isolation")
        } else if self.cgroup.as_ref().and_then(Cgroup::of_disks).is_none() {
            Err("a cgroup with the controller io or blkio: delegate one, and set UMBEL_CGROUP")
        } else {
            disk::check()
        };
        found.map_err(|lack| StartError::Invalid(format!("a limit of disk bandwidth needs {lack}")))
    }

    /// Returns the layers around each process.
    #[must_use]
    pub fn layers(&self) -> &IsolationLayers {
        &self.layers
    }

    /// Returns a directory that is removed with the host. Names that are numbers are reserved.
    #[must_use]
    pub(crate) fn directory(&self) -> &Path {
        &self.resources.record.directory
    }

    /// Returns the files of the running program, even after an upgrade has replaced its file.
    ///
    /// # Errors
    /// Returns an error if a copy of the replaced file does not fit into [`Host::directory`].
    pub(crate) async fn binary(&self) -> Result<Binary, StartError> {
        let host = self.clone();
        let found = tokio::task::spawn_blocking(move || Binary::find(host.directory()));
        Ok(found.await.map_err(io::Error::other)??)
    }

    /// Waits until all clones and processes are dropped, and their resources are removed.
    pub fn removed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut present = self.resources.present.subscribe();
        async move { _ = present.changed().await }
    }

    /// Waits for a keeper in the background.
    pub(crate) fn reap(&self, keeper: Child, order: Order) {
        if let Some((keepers, _)) = &self.resources.reaper {
            let _ = keepers.send((keeper, order));
        }
    }
}

/// A keeper that is ending, and its order.
type Ending = (Child, Order);

#[derive(Debug)]
struct Resources {
    record: Record,
    started: AtomicU64,
    /// A thread instead of a task, because processes are also dropped when their runtime ends.
    reaper: Option<(mpsc::Sender<Ending>, thread::JoinHandle<()>)>,
    /// Declared last, so that it closes after the record has removed everything.
    present: watch::Sender<()>,
}

impl Resources {
    fn new(record: Record) -> io::Result<Self> {
        let (keepers, ending) = mpsc::channel::<Ending>();
        let thread = thread::Builder::new().name("umbel-reaper".into()).spawn(move || {
            for (mut keeper, order) in ending {
                if !keeper.wait().is_ok_and(|status| status.success()) {
                    order.remove_resources();
                }
            }
        })?;
        Ok(Self {
            record,
            started: AtomicU64::new(0),
            reaper: Some((keepers, thread)),
            present: watch::Sender::new(()),
        })
    }
}

impl Drop for Resources {
    fn drop(&mut self) {
        if let Some((keepers, thread)) = self.reaper.take() {
            drop(keepers);
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_that_never_enters_its_task_is_told_to() {
        let error = Host::open(
            Task { name: "absent", module: "absent", run: |_| Ok(()) },
            HostOptions::default(),
        )
        .await
        .unwrap_err();
        assert!(error.to_string().ends_with("call absent::enter() first in main"), "{error}");
    }
}
