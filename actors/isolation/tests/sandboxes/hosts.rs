//! Hosts that differ from the usual one: in capabilities, cgroups, namespaces, or after an upgrade.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::{env, fs, thread};

use rustix::thread::{CapabilitySet, remove_capability_from_bounding_set};
use umbel::code::{Code, CodeOptions, Run};
use umbel_actors::System;
use umbel_isolation::sandboxes::{
    Command, Exit, Isolation, Keep, Level, Sandboxes, SandboxesOptions,
};
use umbel_testkit::skip;

use crate::support::{LONG, Place, command, own_process, passes, python, shell};

async fn reduced() -> Place {
    Place::new(|options| options.host.isolation = Isolation::Reduced).await
}

#[test]
fn root_without_a_capability_that_the_limits_need_is_refused_with_its_name() {
    if !rustix::process::geteuid().is_root() {
        return skip("root", "run the tests as root");
    }
    for (name, capability) in
        [("KILL", CapabilitySet::KILL), ("DAC_OVERRIDE", CapabilitySet::DAC_OVERRIDE)]
    {
        // Capabilities belong to a thread, and pass to the threads and processes that it starts.
        let start = move || {
            remove_capability_from_bounding_set(capability).unwrap();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let options = SandboxesOptions::from_env().unwrap();
                Sandboxes::start(&System::new("test"), options).await.map(drop)
            })
        };
        let error = thread::spawn(start).join().unwrap().unwrap_err().to_string();
        assert!(error.contains(&format!("root lacks the capabilities {name}:")), "{error}");
    }
}

#[tokio::test]
async fn commands_and_code_inherit_no_ignored_or_blocked_signals_of_the_application() {
    if let Some(alone) = own_process() {
        let mut test = tokio::process::Command::new("env");
        test.args(["--ignore-signal=HUP,INT,QUIT,TERM,RTMAX", "--block-signal=ALRM,TERM,RTMAX"]);
        test.arg(alone.as_std().get_program()).args(alone.as_std().get_args());
        test.env("TEST_ALONE", "1").kill_on_drop(true);
        return passes(test).await;
    }
    let list = ["env", "--list-signal-handling", "true"];
    let outside = std::process::Command::new(list[0]).args(&list[1..]).output().unwrap();
    assert!(String::from_utf8_lossy(&outside.stderr).contains("BLOCK,IGNORE"), "{outside:?}");
    for place in Place::all().await {
        let done = place.create("small").await.run(command(list)).await.unwrap();
        assert_eq!((done.exit, &*done.stderr), (Exit::Code(0), ""));
        place.sandboxes.shutdown().await;
    }
    // Python itself ignores two signals.
    let script = "from signal import *
print(*(s for s in valid_signals() - {SIGPIPE, SIGXFSZ} if getsignal(s) == SIG_IGN), *pthread_sigmask(SIG_BLOCK, []))";
    for isolation in [Isolation::Strongest, Isolation::Reduced] {
        let mut options = CodeOptions::from_env().unwrap();
        (options.warm, options.limits.time, options.host.isolation) = (0, LONG, isolation);
        let code = Code::start(&System::new("test"), options).await.unwrap();
        let done = code.run(Run::new("py", script)).await.unwrap();
        assert_eq!(done.stdout, "\n", "{done:?}");
    }
}

#[tokio::test]
async fn after_the_binary_is_replaced_containers_still_resume_and_start() {
    let binary = env::current_exe().unwrap();
    if let Some(original) = own_process() {
        let directory = tempfile::tempdir_in(binary.parent().unwrap()).unwrap();
        fs::hard_link(&binary, directory.path().join("application")).unwrap();
        let mut test = tokio::process::Command::new(directory.path().join("application"));
        test.args(original.as_std().get_args()).env("TEST_ALONE", "1").kill_on_drop(true);
        return passes(test).await;
    }
    let Some(place) = Place::at(Level::Container, |_| {}).await else { return };
    let sandbox = place.create("small").await;
    let pid = shell(&sandbox, "echo tea >notes; sleep 900 & echo $!").await;
    sandbox.hibernate(Keep::Memory).await.unwrap();
    fs::remove_file(&binary).unwrap();
    fs::write(&binary, "the next version").unwrap();
    assert_eq!(shell(&sandbox, &format!("kill {pid}; cat notes")).await, "tea");
    assert_eq!(shell(&place.create("small").await, "echo new").await, "new");
}

#[tokio::test]
async fn an_application_in_its_delegated_cgroup_moves_into_a_child_of_it() {
    let own = || {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap();
        groups.lines().find_map(|line| line.strip_prefix("0::/")).map(String::from)
    };
    let Some(mut test) = own_process() else {
        let group = env::var_os("UMBEL_CGROUP").unwrap();
        fs::write(Path::new(&group).join("cgroup.procs"), "0").unwrap();
        let before = own().unwrap();
        // The start fails later on a host whose controllers are in version 1.
        let _ = Sandboxes::start(&System::new("test"), SandboxesOptions::from_env().unwrap()).await;
        return assert_eq!(own().unwrap(), format!("{before}/application"));
    };
    let mounts = ["/sys/fs/cgroup/unified", "/sys/fs/cgroup"].map(Path::new);
    let mount = mounts.into_iter().find(|path| path.join("cgroup.controllers").exists());
    let parent = mount.zip(own()).map(|(mount, own)| mount.join(own));
    let Some(Ok(group)) = parent.map(tempfile::tempdir_in) else {
        return skip("cgroup", "run as root, on a host with cgroups of version 2");
    };
    test.env("UMBEL_CGROUP", group.path()).env_remove("UMBEL_ISOLATION");
    passes(test).await;
    fs::remove_dir(group.path().join("application")).unwrap();
    fs::remove_dir(group.keep()).unwrap();
}

#[tokio::test]
async fn with_reduced_isolation_ordinary_commands_work_without_complaints() {
    let sandbox = reduced().await.create("small").await;
    let mut commands = vec!["touch new", "touch new", "ls -l", "bash -c true", "tar -cf all new"];
    // Only a user of its own keeps a sandbox from changing the modes of the application's files.
    if shell(&sandbox, "exec id -u").await.parse::<u32>().unwrap() >= 1_900_000_000 {
        commands.extend(["chmod 700 new", "tar -xf all", "git init -q -b main"]);
    } else {
        skip("root", "run the tests as root, outside of a user namespace");
    }
    for command in commands {
        let done = sandbox.run(Command::new(command.split(' ')).timeout(LONG)).await.unwrap();
        assert_eq!((done.exit, &*done.stderr), (Exit::Code(0), ""), "{command}");
    }
}

#[tokio::test]
async fn without_a_cgroup_the_stacks_of_32_threads_fit_into_the_address_space() {
    let place = reduced().await;
    place.register("threads", "resources.memory_gb = 0.25");
    let script = "import threading as t
all = t.Barrier(33)
for _ in range(32): t.Thread(target=all.wait, daemon=True).start()
all.wait()";
    let done = python(&place.create("threads").await, script).await;
    assert_eq!(done.exit, Exit::Code(0), "{done:?}");
}

#[tokio::test]
async fn a_directory_that_sandboxes_cannot_enter_is_named_and_costs_no_files() {
    if !rustix::process::geteuid().is_root() {
        return skip("root", "run the tests as root");
    }
    let folder = tempfile::tempdir().unwrap();
    let set_mode = |mode| fs::set_permissions(&folder, fs::Permissions::from_mode(mode)).unwrap();
    let remedy = format!("chmod o+x {},", folder.path().display());
    set_mode(0o700);
    let place = Place::new(|options| {
        options.host.isolation = Isolation::Reduced;
        options.host.directory = folder.path().join("sandboxes");
    })
    .await;
    assert!(place.sandboxes.check_host().await.to_string().contains(&remedy));
    let sandbox = place.create("small").await;
    assert!(sandbox.run(command(["true"])).await.unwrap().stderr.contains(&remedy));
    assert!(sandbox.hibernate(Keep::Files).await.unwrap_err().to_string().contains(&remedy));
    set_mode(0o711);
    shell(&sandbox, "echo tea >notes").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    set_mode(0o700);
    assert!(sandbox.resume().await.unwrap_err().to_string().contains(&remedy));
    set_mode(0o711);
    assert_eq!(shell(&sandbox, "exec cat notes").await, "tea");
}
