//! Operations that succeed outside, and fail in every sandbox and in the workers of `code`.

use std::fs::{self, File, Permissions};
use std::net::{TcpListener, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use umbel::code::{Code, CodeOptions, Isolation, Run};
use umbel_actors::System;
use umbel_isolation::sandboxes::Level;

use crate::support::{AS_USER, LONG, Place, everywhere, open_directory, passes, python, shell};

async fn code(place: &Place) -> Code {
    let mut options = CodeOptions::default();
    options.warm = 0;
    options.limits.time = LONG;
    if !place.has_namespaces() {
        options.host.isolation = Isolation::Reduced;
    }
    Code::start(&System::new("test"), options).await.unwrap()
}

/// Checks statements of Python, which follow a common setup.
fn only_outside(setup: &str, attempts: &[&str]) {
    let script = format!(
        "import os, _socket as s\n{setup}\nfor attempt in {attempts:?}:
    try: exec(attempt); print('done', attempt)
    except (OSError, AssertionError): print('refused', attempt)"
    );
    let all =
        |word| attempts.iter().map(|attempt| format!("{word} {attempt}\n")).collect::<String>();
    let outside = Command::new("/usr/bin/python3").args(["-c", &script]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&outside.stdout), all("done"), "{outside:?}");
    everywhere(async |place, sandbox| {
        let done = python(sandbox, &script).await;
        assert_eq!(done.stdout, all("refused"), "{done:?}");
        if place.level == Level::Process {
            let done = code(place).await.run(Run::new("py", &script)).await.unwrap();
            assert_eq!(done.stdout, all("refused"), "{done:?}");
        }
    });
}

/// Returns a directory `d` with a file `f` that every user may change, and the setup of both names.
fn host_file() -> (TempDir, String) {
    let directory = open_directory();
    let file = directory.path().join("file");
    fs::write(&file, "secret").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o666)).unwrap();
    let setup = format!("d, f, app = {:?}, {file:?}, {}", directory.path(), std::process::id());
    (directory, setup)
}

#[test]
fn sandbox_cannot_read_host_files() {
    let (_directory, setup) = host_file();
    only_outside(&setup, &["open(f)", "os.listdir(d)", "open('/usr/../..' + f)"]);
}

#[test]
fn sandbox_writes_only_to_tmp() {
    let (_directory, setup) = host_file();
    only_outside(
        &setup,
        &[
            "open(f, 'a')",
            "open(d + '/new', 'w')",
            "os.truncate(f, 0)",
            // Landlock does not check an open that asks neither to read nor to write.
            "os.open(f, os.O_ACCMODE | os.O_TRUNC)",
            "os.open(f, os.O_ACCMODE)",
            "os.chmod(f, 0o666)",
            "os.utime(f)",
        ],
    );
    everywhere(async |place, sandbox| {
        assert_eq!(shell(sandbox, "echo a >$TMPDIR/own; exec cat own").await, "a");
        if place.has_namespaces() {
            shell(sandbox, "for path in / /usr /etc/hosts; do test ! -w $path; done").await;
        }
    });
}

#[tokio::test]
async fn with_reduced_isolation_only_an_open_for_writing_truncates() {
    // Before Linux 6.2, Landlock would let this empty every file that the code may read.
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let script = "import os; open('own', 'w'); open('own', 'w+'); print('written')
os.open('own', os.O_RDONLY | os.O_TRUNC)";
    let done = python(&place.create("small").await, script).await;
    assert!(done.stdout == "written\n" && done.stderr.contains("PermissionError"), "{done:?}");
}

#[test]
fn sandbox_cannot_read_application_environment_or_memory() {
    let (_directory, setup) = host_file();
    let inherits = format!(
        "assert set({:?}) <= set(os.environ)",
        std::env::vars().map(|(name, _)| name).collect::<Vec<_>>()
    );
    only_outside(
        &setup,
        &[
            &inherits,
            "open(f'/proc/{app}/environ', 'rb').read()",
            "open(f'/proc/{app}/maps').read()",
        ],
    );
}

#[test]
fn sandbox_cannot_see_or_signal_outside_processes() {
    let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
    let attempts = [
        "os.kill(pid, 0)",
        "open(f'/proc/{pid}/cmdline')",
        "os.pidfd_open(pid)",
        "os.setpriority(0, pid, 19)",
    ];
    only_outside(&format!("pid = {}", child.id()), &attempts);
    assert!(child.wait().unwrap().success());
}

#[test]
fn sandbox_cannot_reach_host_ports() {
    let (listener, directory) = (TcpListener::bind("127.0.0.1:0").unwrap(), open_directory());
    let path = directory.path().join("socket");
    let _socket = UnixDatagram::bind(&path).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o666)).unwrap();
    only_outside(
        &format!("port, path = {}, {path:?}", listener.local_addr().unwrap().port()),
        &[
            // Another source address keeps the socket from connecting to itself.
            "c = s.socket(); c.bind(('127.0.0.2', 0)); c.connect(('127.0.0.1', port))",
            "s.socketpair(s.AF_UNIX, s.SOCK_DGRAM)[0].sendto(b'x', path)",
        ],
    );
}

#[test]
fn name_lookups_never_leave_the_sandbox() {
    let resolver = UdpSocket::bind("127.0.0.1:0").unwrap();
    let port = resolver.local_addr().unwrap().port();
    let query = format!(
        "import _socket as s; print('asking'); s.socket(2, s.SOCK_DGRAM).sendto(b'query', ('127.0.0.1', {port}))"
    );
    assert!(
        Command::new("/usr/bin/python3").args(["-c", &query]).output().unwrap().status.success()
    );
    assert_eq!(resolver.recv(&mut [0; 9]).unwrap(), 5);
    resolver.set_nonblocking(true).unwrap();
    everywhere(async |place, sandbox| {
        assert_eq!(python(sandbox, &query).await.stdout, "asking\n");
        if place.level == Level::Process {
            assert_eq!(
                code(place).await.run(Run::new("py", &query)).await.unwrap().stdout,
                "asking\n"
            );
        }
        if place.level == Level::Process && place.has_namespaces() {
            place.register(
                "resolver",
                &format!("network = 'restricted'\nallow = ['127.0.0.1:{port}']"),
            );
            assert_eq!(python(&place.create("resolver").await, &query).await.stdout, "asking\n");
        }
        assert!(resolver.recv(&mut [0; 9]).is_err());
    });
}

#[test]
fn mount_ptrace_unshare_and_io_uring_are_refused() {
    // The arguments are invalid, so a call that passes the filter has no effect, and another error.
    let setup = "import ctypes
def passes(call):
    ctypes.CDLL(None, use_errno=True).syscall(call, -1, 0, 0, 0, 0, 0)
    assert ctypes.get_errno() != 1";
    let calls = [
        libc::SYS_mount,
        libc::SYS_ptrace,
        libc::SYS_unshare,
        libc::SYS_setns,
        libc::SYS_io_uring_enter,
    ];
    only_outside(
        setup,
        &calls.map(|call| format!("passes({call})")).each_ref().map(String::as_str),
    );
}

#[test]
fn sandbox_inherits_no_application_descriptors() {
    let (directory, _) = host_file();
    let inheritable = rustix::io::dup(File::open(directory.path().join("file")).unwrap()).unwrap();
    let attempt = format!("assert os.pread({}, 6, 0) == b'secret'", inheritable.as_raw_fd());
    only_outside("", &[&attempt]);
    everywhere(async |_, sandbox| {
        let list = "import os\nfor fd in range(1024):\n try: os.fstat(fd); print(fd)\n except OSError: pass";
        assert_eq!(python(sandbox, list).await.stdout, "0\n1\n2\n");
    });
}

#[test]
fn proc_and_symlinks_do_not_lead_outside() {
    let (_directory, setup) = host_file();
    let setup = format!(
        "{setup}\ntry: os.listdir(d); os.chdir(d)\nexcept OSError: pass\nos.symlink(f, 'soft')"
    );
    only_outside(
        &setup,
        &[
            "open('soft')",
            "os.link(f, 'hard')",
            "open('/proc/self/root' + f)",
            "open(f'/proc/{app}/root' + f)",
            "open(f'/proc/{os.getppid()}/root' + f)",
        ],
    );
}

#[test]
fn run_finds_no_data_of_the_previous_run() {
    everywhere(async |place, sandbox| {
        // The test of the network lists makes this check for the slow levels, which saves their starts.
        if place.level != Level::Process {
            return;
        }
        place.create_after(sandbox, "small").await.terminate().await.unwrap();
        let python = "import os; print(len({*os.listdir()} - {'script'}) + hasattr(os, 'x')); os.x = open('x', 'w')";
        let code = code(place).await;
        for (language, text) in
            [("py", python), ("js", "console.log(Object.x ?? 0); Object.x = 1")].repeat(2)
        {
            assert_eq!(code.run(Run::new(language, text)).await.unwrap().stdout, "0\n");
        }
    });
}

#[tokio::test]
async fn the_same_holds_for_an_ordinary_user() {
    // For any other user, this run is that test already.
    if rustix::process::geteuid().is_root() {
        let mut tests = tokio::process::Command::new("/proc/self/exe");
        tests.args([
            "escape::",
            "limits::",
            "network::",
            "lifecycle::",
            "files_survive",
            "files::",
            "jobs::",
            "ports::",
            "images::",
        ]);
        // This user has no cgroup.
        tests.args(["--skip", "a_sandbox_over_its_cpu_limit_is_throttled"]);
        tests
            .uid(54_321)
            .gid(54_321)
            .current_dir("/")
            .env("PATH", "/usr/bin:/bin")
            .env("TEST_LEVELS", "process")
            .env(AS_USER, "1")
            .env_remove("TMPDIR");
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
        // This user may have no way into the directory of the build.
        let busybox = std::env::var("UMBEL_VM_FILES").unwrap_or_default() + "/bin/busybox";
        fs::create_dir(directory.path().join("bin")).unwrap();
        let _ = fs::copy(busybox, directory.path().join("bin/busybox"));
        tests.env("UMBEL_VM_FILES", directory.path());
        tests.env("UMBEL_SANDBOX_DIR", directory.path()).env_remove("UMBEL_CGROUP");
        passes(tests).await;
    }
}
