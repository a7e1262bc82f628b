//! Concurrent first uses create the development authority only once.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Barrier;

use tempfile::TempDir;
use umbel_cluster::{Authority, CertsError, Credentials, Overwrite};

use super::authority;

/// If this variable is set in a process, `race_child` takes part in the race.
const CHILD: &str = "UMBEL_TEST_RACE_CHILD";

fn entries(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[test]
fn concurrent_threads_get_the_same_new_authority() {
    const THREADS: usize = 16;
    for _ in 0..20 {
        let state = TempDir::new().unwrap();
        let directory = state.path().join("dev");
        let start = Barrier::new(THREADS);
        let certificates: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..THREADS)
                .map(|_| {
                    scope.spawn(|| {
                        start.wait();
                        let cluster = "dev".parse().unwrap();
                        let authority = Authority::load_or_create(&directory, cluster).unwrap();
                        authority.certificate_pem().to_owned()
                    })
                })
                .collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(certificates.iter().all(|certificate| *certificate == certificates[0]));
        assert_eq!(entries(state.path()), ["dev"], "no temporary file is left");
    }
}

/// Runs in the child processes of the next test. It reports that it is ready, waits for the start
/// signal, and prints the authority that it got.
#[test]
fn race_child() {
    if std::env::var_os(CHILD).is_none() {
        return;
    }
    println!("\nup");
    std::io::stdout().flush().unwrap();
    std::io::stdin().read_exact(&mut [0]).unwrap();
    let authority = Authority::development().unwrap();
    let node = Credentials::development(&"a".parse().unwrap()).unwrap();
    assert_eq!(node.identity().to_uri(), "umbel://dev/a");
    assert_eq!(node.authorities_pem(), authority.certificate_pem());
    println!("\ngot {}", authority.certificate_pem().lines().collect::<String>());
}

fn child(state: &Path) -> Child {
    Command::new(std::env::current_exe().unwrap())
        .args(["--exact", "certs::races::race_child", "--nocapture"])
        .env(CHILD, "1")
        .env("UMBEL_STATE_DIR", state)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

#[test]
fn concurrent_processes_get_the_same_new_authority() {
    for _ in 0..umbel_testkit::size(1, 5) {
        let outer = TempDir::new().unwrap();
        let state = outer.path().join("not there yet");
        let mut children: Vec<_> = (0..8).map(|_| child(&state)).collect();
        let mut outputs: Vec<_> = children
            .iter_mut()
            .map(|child| BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap))
            .collect();
        for output in &mut outputs {
            assert!(output.any(|line| line == "up"));
        }
        for child in &mut children {
            child.stdin.take().unwrap().write_all(b"!").unwrap();
        }
        let got: Vec<_> = outputs
            .iter_mut()
            .map(|output| output.find(|line| line.starts_with("got ")).expect("it got one"))
            .collect();
        for mut child in children {
            assert!(child.wait().unwrap().success());
        }
        assert!(got.iter().all(|line| *line == got[0]), "the processes got different authorities");
        assert_eq!(entries(&state), ["dev"], "no temporary file is left");
    }
}

#[test]
fn an_existing_authority_is_reused() {
    let state = TempDir::new().unwrap();
    let directory = state.path().join("dev");
    let [first, second] =
        [(); 2].map(|()| Authority::load_or_create(&directory, "dev".parse().unwrap()).unwrap());
    assert_eq!(first.certificate_pem(), second.certificate_pem());
}

#[test]
fn an_empty_directory_is_used_and_a_directory_with_other_files_is_refused() {
    let state = TempDir::new().unwrap();
    let directory = state.path().join("dev");
    fs::create_dir(&directory).unwrap();
    assert!(Authority::load_or_create(&directory, "dev".parse().unwrap()).is_ok());

    let directory = state.path().join("taken");
    fs::create_dir(&directory).unwrap();
    fs::write(directory.join("diary"), "dear diary").unwrap();
    let error = Authority::load_or_create(&directory, "dev".parse().unwrap()).unwrap_err();
    assert!(matches!(&error, CertsError::Write { file, .. } if *file == directory), "{error}");
    assert_eq!(entries(&directory), ["diary"]);
    assert_eq!(entries(state.path()).len(), 2, "no temporary file is left");
}

#[test]
fn an_authority_of_another_cluster_is_refused() {
    let state = TempDir::new().unwrap();
    authority("shop").save(state.path().join("dev"), Overwrite::Refuse).unwrap();
    let error =
        Authority::load_or_create(state.path().join("dev"), "dev".parse().unwrap()).unwrap_err();
    assert!(matches!(error, CertsError::OtherCluster { .. }), "{error}");
}

#[test]
fn an_authority_without_its_key_is_an_error_that_names_the_file() {
    let state = TempDir::new().unwrap();
    let directory = state.path().join("dev");
    authority("dev").save(&directory, Overwrite::Refuse).unwrap();
    fs::remove_file(directory.join("ca-key.pem")).unwrap();
    let error = Authority::load_or_create(&directory, "dev".parse().unwrap()).unwrap_err();
    assert!(matches!(&error, CertsError::Read { file, .. } if file.ends_with("ca-key.pem")));
}
