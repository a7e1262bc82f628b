//! The choice of a container's runtime, and the differences of `runc` and `crun`.

use std::fs;

use umbel_isolation::sandboxes::ContainerRuntime::{Crun, Gvisor, Runc};
use umbel_isolation::sandboxes::{
    Create, Keep, Level, PoolOptions, SandboxError, SandboxRef, SandboxesOptions, Template,
};

use crate::support::{Place, open_directory, own_process, passes, shell, until};

const ON_RUNC: &str = "isolation = 'container'\nruntime = 'runc'";

async fn first_layer(sandbox: &SandboxRef) -> String {
    sandbox.view().await.unwrap().isolation_layers.remove(0)
}

#[tokio::test]
async fn a_runtime_at_another_level_is_refused() {
    for text in ["runtime = 'gvisor'", "isolation = 'vm'\nruntime = 'runc'", "runtime = 'docker'"] {
        assert!(matches!(Template::from_toml(text), Err(SandboxError::Invalid(_))), "{text}");
    }
    let Place { sandboxes, .. } = Place::new(|_| {}).await;
    sandboxes.pool("small", PoolOptions::min(1)).await.unwrap();
    let created = sandboxes.create(Create::new("ada").template("small").runtime(Gvisor)).await;
    assert!(matches!(created, Err(SandboxError::Invalid(_))));
    sandboxes.shutdown().await;
}

#[tokio::test]
async fn without_gvisor_only_a_container_that_asks_for_runc_starts() {
    if let Some(mut alone) = own_process() {
        let (programs, path) = (open_directory(), std::env::var_os("PATH").unwrap());
        let mut candidates = std::env::split_paths(&path).map(|path| path.join("runc"));
        if let Some(runc) = candidates.find(|path| path.is_file()) {
            std::os::unix::fs::symlink(runc, programs.path().join("runc")).unwrap();
        }
        alone.env("PATH", programs.path());
        return passes(alone).await;
    }
    let Some(place) = Place::on(Runc, |_| {}).await else { return };
    let create = Create::new("ada").template("small").level(Level::Container);
    let refusal = place.sandboxes.create(create).await.unwrap_err();
    assert!(refusal.to_string().contains("install runsc, or set runtime"), "{refusal}");
    assert_eq!(first_layer(&place.create("small").await).await, "runc");
}

#[tokio::test]
async fn a_pool_serves_only_its_own_runtime_and_the_audit_log_names_it() {
    let Some(_) = Place::at(Level::Container, |_| {}).await else { return };
    let Some(place) = Place::on(Runc, |_| {}).await else { return };
    place.register("warm", ON_RUNC);
    place.sandboxes.pool("warm", PoolOptions::min(1)).await.unwrap();
    let create = Create::new("ada").template("warm");
    for (create, operation, runtime) in [
        (create.clone().runtime(Gvisor), "create", Some(Gvisor)),
        (create.clone().level(Level::Process), "create", None),
        (create, "acquire", Some(Runc)),
    ] {
        let sandbox = place.sandboxes.create(create).await.unwrap();
        let records = place.sandboxes.audit(Default::default()).await.unwrap();
        let last = records.iter().rfind(|record| record.sandbox == sandbox.id()).unwrap();
        assert_eq!((&*last.operation, last.runtime), (operation, runtime));
    }
    place.sandboxes.shutdown().await;
}

#[tokio::test]
async fn a_container_on_runc_keeps_its_runtime_and_only_its_files_through_a_restart() {
    let root = open_directory();
    fs::create_dir(root.path().join("templates")).unwrap();
    let fixture = include_str!("fixtures/template-1-runc.txt");
    fs::write(root.path().join("templates/stored"), fixture).unwrap();
    let keep = |options: &mut SandboxesOptions| options.state_directory = Some(root.path().into());
    let Some(place) = Place::on(Runc, keep).await else { return };
    let sandbox = place.sandboxes.acquire("stored", "ada").await.unwrap();
    let refusal = sandbox.hibernate(Keep::Memory).await.unwrap_err();
    assert!(refusal.to_string().contains("runtime runc cannot hibernate"), "{refusal}");
    shell(&sandbox, "echo tea >notes").await;
    place.sandboxes.shutdown().await;

    let place = Place::new(keep).await;
    let sandbox = place.sandboxes.get(sandbox.id()).unwrap();
    assert_eq!(shell(&sandbox, "echo cup >>notes; cat notes").await, "tea\ncup");
    assert_eq!(first_layer(&sandbox).await, "runc");
    place.sandboxes.shutdown().await;
}

#[tokio::test]
async fn a_container_on_the_hosts_kernel_has_its_own_user_no_privileges_and_its_limits() {
    for runtime in [Runc, Crun] {
        let Some(place) = Place::on(runtime, |_| {}).await else { continue };
        place.register("least", "resources = { cpu = 0.2, memory_gb = 0.01, processes = 3 }");
        let (sandbox, least) = (place.create("small").await, place.create("least").await);
        assert_ne!(shell(&sandbox, "id -u").await, shell(&least, "id -u").await);
        for (script, wanted) in [
            ("id -un; ulimit -Hn; ulimit -Hc", "sandbox\n1024\n0"),
            ("grep ^Cap /proc/self/status | cut -f 2 | uniq", "0000000000000000"),
            ("grep -E '^(NoNewPrivs|Seccomp):' /proc/self/status | cut -f 2", "1\n2"),
            ("test -c /proc/interrupts; grep -c ' /proc/sys proc ro' /proc/mounts; ls /sys", "1"),
            ("cut -d : -f 3 /proc/self/cgroup | uniq", "/"),
        ] {
            assert_eq!(shell(&sandbox, script).await, wanted, "{script}");
        }
        let throttled = async || least.view().await.unwrap().throttled_seconds;
        shell(&least, "while :; do :; done &").await;
        let before = throttled().await;
        until("it is throttled", async || throttled().await > before + 0.1).await;
        place.sandboxes.shutdown().await;
    }
}
