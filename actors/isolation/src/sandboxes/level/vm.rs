//! The level `vm`: QEMU boots a distribution's kernel, and shares the read-only root over 9P.

use std::io::{Read, Seek};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use serde::{Deserialize, Serialize};

use super::find_program;
use super::launcher::{Input, Launch};
use crate::confine::{Medium, Spec, Task};
use crate::sandboxes::SandboxesOptions;
use crate::sandboxes::init::TASK;

/// The guest's memory for its kernel, and the host's memory for QEMU, in addition to the sandbox's limit.
const KERNEL_BYTES: u64 = 96 << 20;
const QEMU_BYTES: u64 = 256 << 20;

/// The drivers in the order of their dependencies. A kernel may have some of them built in.
const MODULES: [&str; 11] = [
    "drivers/virtio/virtio_ring",
    "drivers/virtio/virtio",
    "drivers/virtio/virtio_pci_modern_dev",
    "drivers/virtio/virtio_pci_legacy_dev",
    "drivers/virtio/virtio_pci",
    "drivers/char/virtio_console",
    "fs/netfs/netfs",
    "fs/fscache/fscache",
    "net/9p/9pnet",
    "net/9p/9pnet_virtio",
    "fs/9p/9p",
];

/// The further drivers of a machine with a disk.
const DISK_MODULES: [&str; 7] = [
    "drivers/block/virtio_blk",
    "lib/crc16",
    "lib/crc/crc16",
    "crypto/crc32c_generic",
    "fs/mbcache",
    "fs/jbd2/jbd2",
    "fs/ext4/ext4",
];

/// The disk bypasses the host's cache, so that QEMU's cgroup is charged for each access.
const DRIVE: &str =
    " -drive file=disk,format=raw,if=virtio,cache.direct=on,cache.no-flush=on,werror=report";

/// The machine has no network card. Its standard streams are the link to the application.
const DEVICES: &str = "-nodefaults -no-user-config -no-reboot -display none \
    -kernel kernel -initrd initramfs -sandbox on,obsolete=deny,spawn=deny -serial file:/dev/stderr \
    -chardev stdio,id=link,signal=off -device virtio-serial-pci,max_ports=2 -device virtserialport,chardev=link \
    -virtfs local,path=root,mount_tag=root,security_model=none,readonly=on,multidevs=remap";

/// The settings that shorten the start of an emulated machine.
///
/// An emulated processor does not speculate, and switches page tables slowly. The skipped steps
/// prepare tracing, statistics and a congestion control, which a guest without a network never uses.
const EMULATED: &str = "nopti noreplace-smp initcall_blacklist=trace_eval_init,tracer_init_tracefs,\
    init_blk_tracer,init_kprobe_trace,ftrace_check_for_weak_functions,slab_sysfs_init,cubictcp_register";

/// The unpacked kernel in the host's directory, which all its machines share.
const UNPACKED: &str = "../kernel";

#[derive(Clone, Debug)]
pub(super) struct Qemu {
    program: String,
    kernel: PathBuf,
    busybox: PathBuf,
    /// The directory of the kernel's modules.
    modules: PathBuf,
    uses_kvm: bool,
}

impl Qemu {
    pub(super) fn find(options: &SandboxesOptions) -> Result<Self, String> {
        if std::env::consts::ARCH != "x86_64" {
            return Err("an x86-64 host: use level container".into());
        }
        let files = options.vm_files.canonicalize().unwrap_or_else(|_| options.vm_files.clone());
        let busybox = Some(files.join("bin/busybox")).filter(|path| is_static(path));
        match (find_program("qemu-system-x86_64"), find_kernel(&files), busybox) {
            (Some(program), Some((kernel, modules)), Some(busybox)) => Ok(Self {
                program,
                kernel,
                busybox,
                modules,
                uses_kvm: options.vm_uses_kvm && has_kvm(),
            }),
            (program, kernel, busybox) => {
                let packages = [
                    (program.is_none(), " qemu-system-x86"),
                    (kernel.is_none(), " linux-image-amd64"),
                    (busybox.is_none(), " busybox-static"),
                ];
                let missing: String = packages
                    .iter()
                    .filter(|(is_missing, _)| *is_missing)
                    .map(|(_, name)| *name)
                    .collect();
                Err(format!("QEMU, a kernel and BusyBox: apt-get install{missing}"))
            }
        }
    }

    /// Returns whether the guest's kernel can mount a disk, by a module or by itself.
    pub(super) fn has_ext4(&self) -> bool {
        find_module(&self.modules, "fs/ext4/ext4").is_some()
            || read_config(&self.kernel).is_some_and(|config| config.contains("CONFIG_EXT4_FS=y"))
    }

    pub(super) fn launch(self, spec: &mut Spec, init: &[String]) -> Launch {
        let quota = spec.quota;
        let guest_bytes = quota.memory_bytes + quota.memory_bytes / 32 + KERNEL_BYTES;
        let mut flags = format!("{DEVICES} -m {}M -smp {}", guest_bytes >> 20, quota.cpu.ceil());
        let has_kvm = self.uses_kvm;
        flags += if has_kvm {
            " -accel kvm -cpu host"
        } else {
            " -accel tcg,tb-size=128 -cpu Nehalem,+rdrand"
        };
        let mut modules = MODULES.to_vec();
        let has_disk = spec.medium == Medium::Disk;
        if has_disk {
            spec.medium = Medium::Device;
            flags += DRIVE;
            modules.extend(DISK_MODULES);
        }
        // The kernel passes settings that it does not know to the script, as environment variables.
        let settings = format!(
            "console=ttyS0 loglevel=1 panic=-1 no_timer_check cryptomgr.notests {} NAME={} DISK={} INIT=\"{}\" {}={}",
            if has_kvm { "" } else { EMULATED },
            spec.hostname,
            if has_disk { "vda".into() } else { quota.disk_bytes.to_string() },
            init.join(" "),
            Task::GUEST_VARIABLE,
            TASK.name,
        );
        (spec.quota.memory_bytes, spec.quota.processes) = (guest_bytes + QEMU_BYTES, 512);
        Launch {
            program: self.program,
            flags: flags.split(' ').map(String::from).collect(),
            start: vec!["-append".into(), settings],
            input: Input::Boot(Boot {
                kernel: self.kernel,
                xz: find_program("xz").filter(|_| !has_kvm),
                busybox: self.busybox,
                modules: modules.iter().filter_map(|it| find_module(&self.modules, it)).collect(),
            }),
        }
    }
}

/// Returns the flags by which QEMU gives up root. Newer versions have replaced the older flag.
pub(super) fn user_flags(program: &str) -> io::Result<Vec<String>> {
    if !rustix::process::geteuid().is_root() {
        return Ok(Vec::new());
    }
    let help = Command::new(program).arg("-help").output()?.stdout;
    let flags = match String::from_utf8_lossy(&help).contains("\n-runas ") {
        true => ["-runas", "65534:65534"],
        false => ["-run-with", "user=65534:65534"],
    };
    Ok(flags.map(String::from).into())
}

/// Returns whether KVM is usable. Some guests have the device without the processor's support.
fn has_kvm() -> bool {
    let processor = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    processor.split_whitespace().any(|flag| flag == "vmx" || flag == "svm")
        && fs::File::options().read(true).write(true).open("/dev/kvm").is_ok()
}

/// Returns the newest readable kernel that has a module for 9P, and the directory of its modules.
fn find_kernel(files: &Path) -> Option<(PathBuf, PathBuf)> {
    let kernels = fs::read_dir(files.join("lib/modules")).ok()?.flatten().filter_map(|version| {
        find_module(&version.path(), "fs/9p/9p")?;
        let kernel = files.join(format!("boot/vmlinuz-{}", version.file_name().display()));
        let built = fs::File::open(&kernel).ok()?.metadata().ok()?.modified().ok()?;
        Some((built, (kernel, version.path())))
    });
    kernels.max().map(|(_, found)| found)
}

fn find_module(modules: &Path, name: &str) -> Option<PathBuf> {
    let paths = ["ko", "ko.xz"].map(|end| modules.join(format!("kernel/{name}.{end}")));
    paths.into_iter().find(|path| path.exists())
}

fn read_config(kernel: &Path) -> Option<String> {
    let name = kernel.file_name()?.to_str()?.replacen("vmlinuz", "config", 1);
    fs::read_to_string(kernel.with_file_name(name)).ok()
}

/// Returns whether a program names no dynamic loader in its first page.
fn is_static(program: &Path) -> bool {
    let mut page = [0; 4096];
    let read = fs::File::open(program).and_then(|mut file| file.read_exact(&mut page));
    read.is_ok() && !page.windows(4).any(|bytes| bytes == b"/ld-")
}

/// The files with which the guest boots.
#[derive(Serialize, Deserialize)]
pub(super) struct Boot {
    kernel: PathBuf,
    /// The program that unpacks the kernel, which takes several times as long under emulation.
    xz: Option<String>,
    busybox: PathBuf,
    modules: Vec<PathBuf>,
}

impl Boot {
    /// Creates `kernel` and `initramfs` in the working directory.
    pub(super) fn write(&self) -> io::Result<()> {
        let is_unpacked = Path::new(UNPACKED).exists() || self.unpack_kernel().is_some();
        std::os::unix::fs::symlink(
            if is_unpacked { Path::new(UNPACKED) } else { &self.kernel },
            "kernel",
        )?;
        fs::write("initramfs", self.archive()?)
    }

    /// Unpacks the kernel, if it is packed by xz and can boot in this form.
    fn unpack_kernel(&self) -> Option<()> {
        let mut xz = Command::new(self.xz.as_ref()?);
        read_config(&self.kernel)?.find("CONFIG_PVH=y")?;
        let start =
            fs::read(&self.kernel).ok()?.windows(6).position(|bytes| bytes == b"\xfd7zXZ\0")?;
        let mut packed = fs::File::open(&self.kernel).ok()?;
        packed.seek_relative(start as i64).ok()?;
        xz.args(["--decompress", "--single-stream"])
            .stdin(packed)
            .stdout(fs::File::create("unpacking").ok()?);
        xz.status().ok()?.success().then(|| fs::rename("unpacking", UNPACKED).ok())?
    }

    /// Returns the initramfs, in the `newc` format of cpio.
    fn archive(&self) -> io::Result<Vec<u8>> {
        let mut archive = Vec::new();
        let mut add = |name: &str, content: &[u8]| {
            let fields = [0, 0o100_755, 0, 0, 1, 0, content.len(), 0, 0, 0, 0, name.len() + 1, 0];
            let header =
                format!("070701{}{name}\0", fields.map(|field| format!("{field:08x}")).concat());
            for part in [header.as_bytes(), content] {
                archive.extend_from_slice(part);
                archive.resize(archive.len().next_multiple_of(4), 0);
            }
        };
        add("init", include_bytes!("boot.sh"));
        add("busybox", &fs::read(&self.busybox)?);
        for (index, module) in self.modules.iter().enumerate() {
            add(
                &format!("module-{index:02}-{}", module.file_name().unwrap_or_default().display()),
                &fs::read(module)?,
            );
        }
        add("TRAILER!!!", &[]);
        Ok(archive)
    }
}
