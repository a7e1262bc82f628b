//! The parts of a system that ordinary programs expect in a sandbox.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;

use umbel_isolation::sandboxes::{Create, Exit, Isolation};
use umbel_testkit::log::Warnings;

use crate::support::{Place, everywhere, python, shell};

#[test]
fn programs_find_their_files_of_etc_but_no_settings_with_credentials() {
    everywhere(async |_, sandbox| {
        let script = "import _socket, os
assert _socket.getservbyname('http') == 80 and 'ID=' in open('/etc/os-release').read()
for name in 'shadow', 'pip.conf', 'gitconfig', 'npmrc', 'maven/settings.xml':
    try: open('/etc/' + name); print(name)
    except OSError: pass";
        let done = python(sandbox, script).await;
        assert_eq!((done.exit, &*done.stdout), (Exit::Code(0), ""), "{done:?}");
    });
}

#[test]
fn a_sandbox_has_terminals_of_its_own() {
    everywhere(async |place, sandbox| {
        if place.has_namespaces() {
            let script = "import os, termios
outer, inner = os.openpty()
termios.tcsetattr(inner, termios.TCSANOW, termios.tcgetattr(inner))
os.write(outer, b'tea\\n')
print(os.read(inner, 9), len(os.listdir('/dev/pts')))";
            let done = python(sandbox, script).await;
            assert_eq!(done.stdout, "b'tea\\n' 2\n", "{done:?}");
        }
    });
}

#[tokio::test]
async fn a_template_shares_further_paths_for_reading_only() {
    let directory = tempfile::tempdir_in("/var/tmp").unwrap();
    fs::set_permissions(&directory, Permissions::from_mode(0o777)).unwrap();
    let file = directory.path().join("data");
    fs::write(&file, "tea").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o666)).unwrap();
    let mut places = vec![Place::new(|options| options.host.isolation = Isolation::Reduced).await];
    places.extend(Place::without_vm().await);
    for place in places {
        place.register("data", &format!("readable = [{:?}, '/etc/ssl']", directory.path()));
        let sandbox = place.create("data").await;
        let script = format!("print(open({file:?}).read()); open({file:?}, 'w')");
        let done = python(&sandbox, &script).await;
        assert_eq!((&*done.stdout, done.exit), ("tea\n", Exit::Code(1)), "{done:?}");

        place.register("absent", "readable = ['/no/such/path']");
        let absent = place.sandboxes.create(Create::new("ada").template("absent")).await;
        assert!(absent.unwrap_err().to_string().starts_with("readable /no/such/path: "));
    }
}

#[tokio::test]
async fn numerical_libraries_get_no_more_threads_than_the_limits_allow() {
    let place = Place::new(|_| {}).await;
    for (name, template, threads) in [
        ("few-cores", "resources.cpu = 0.5", "1"),
        ("few-processes", "resources = { cpu = 2, processes = 3 }", "1"),
        ("chosen", "env.OMP_NUM_THREADS = '7'", "7"),
    ] {
        place.register(name, template);
        assert_eq!(shell(&place.create(name).await, "echo $OMP_NUM_THREADS").await, threads);
    }
}

#[test]
fn ls_stat_and_shared_memory_work() {
    everywhere(async |place, sandbox| {
        if place.has_namespaces() {
            let script = "echo tea >listed; ls -l /tmp >/dev/null; env -i stat -c %s listed";
            assert_eq!(shell(sandbox, script).await, "4");
            let done = python(sandbox, "import multiprocessing as m; m.Lock()").await;
            assert_eq!(done.exit, Exit::Code(0), "{done:?}");
        }
    });
}

#[test]
fn a_container_reports_its_own_memory_instead_of_the_hosts() {
    everywhere(async |place, sandbox| {
        if place.is_gvisor() {
            let total = shell(sandbox, "grep MemTotal /proc/meminfo | tr -dc 0-9").await;
            assert!((128 << 10..=256 << 10).contains(&total.parse().unwrap()), "{total}");
        }
    });
}

#[tokio::test]
async fn a_template_that_shares_a_unix_socket_logs_a_warning() {
    let place = Place::new(|_| {}).await;
    let directory = tempfile::tempdir_in("/var/tmp").unwrap();
    let template = format!("readable = [{:?}]", directory.path());
    let warnings = Warnings::record();
    place.register("files", &template);
    assert_eq!(warnings.text(), "");

    let _listener = UnixListener::bind(directory.path().join("admin.sock")).unwrap();
    place.register("socket", &template);
    assert!(warnings.text().contains("admin.sock"), "{}", warnings.text());
}
