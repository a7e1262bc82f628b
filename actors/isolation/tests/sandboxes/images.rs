//! Sandboxes whose files come from an OCI image, which `umoci` builds and unpacks.

use std::os::unix::fs::symlink;
use std::{env, fs};

use tempfile::TempDir;
use umbel_isolation::sandboxes::{Create, Keep, Level};

use crate::support::{Place, has_tools_or_skips, shell};

/// The image has only a static BusyBox, so it has neither the host's C library nor GNU tar.
const BUILD: &str = r#"umoci init --layout layout
umoci new --image layout:1
umoci unpack --rootless --image layout:1 first
(
    cd first/rootfs
    mkdir -p bin etc opt/tea/bin
    cp "$BUSYBOX" bin/busybox
    for name in sh cat ls sleep touch; do ln -s busybox bin/$name; done
    echo green >etc/tea.conf
    ln -s /etc/tea.conf etc/link
    ln -s "$PWD/../../secret" etc/outside
    printf '#!/bin/sh\necho "$DRINK $CUPS $(cat /etc/link)"\n' >opt/tea/bin/brew
    chmod -R a+rX . && chmod a+x opt/tea/bin/brew
)
echo secret >secret
umoci repack --image layout:1 first
umoci config --image layout:1 --config.env PATH=/opt/tea/bin:/bin --config.env DRINK=tea --config.env CUPS=1
umoci unpack --rootless --image layout:1 bundle"#;

/// Returns a directory with `bundle`, or reports a skip.
fn unpacked() -> Option<TempDir> {
    let directory = tempfile::tempdir().unwrap();
    let busybox = env::var("UMBEL_VM_FILES").unwrap_or_default() + "/bin/busybox";
    if !has_tools_or_skips(&["umoci", &busybox]) {
        return None;
    }
    let mut build = std::process::Command::new("sh");
    build.args(["-ec", BUILD]).env("BUSYBOX", busybox).current_dir(&directory);
    let output = build.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(directory)
}

#[tokio::test]
async fn an_image_brings_its_tools_settings_and_environment_at_every_level() {
    let Some(directory) = unpacked() else { return };
    let template = format!(
        "image = {:?}\ntools = ['brew']\nenv.CUPS = '2'\nresources.memory_gb = 0.125",
        directory.path().join("bundle")
    );
    for place in Place::with_namespaces().await {
        place.register("tea", &template);
        let sandbox = place.create("tea").await;
        assert_eq!(shell(&sandbox, "brew >cup; cat cup; echo $HOME").await, "tea 2 green\n/tmp");
        let hidden = "test ! -e /usr; test ! -e /etc/outside; ! touch /opt/new /etc/tea.conf";
        shell(&sandbox, hidden).await;
        // A second boot would only cost time.
        if place.level != Level::Vm {
            sandbox.hibernate(Keep::Files).await.unwrap();
            assert_eq!(shell(&sandbox, "cat cup").await, "tea 2 green");
        }
        if place.is_gvisor() {
            let pid = shell(&sandbox, "sleep 900 & echo $!").await;
            sandbox.hibernate(Keep::Memory).await.unwrap();
            shell(&sandbox, &format!("kill {pid}")).await;
        }
    }
}

#[tokio::test]
async fn a_bad_image_is_refused_and_changes_nothing_on_the_host() {
    let (place, bundle) = (Place::new(|_| {}).await, tempfile::tempdir().unwrap());
    if !place.has_namespaces_or_skips() {
        return;
    }
    let outside = tempfile::tempdir().unwrap();
    place.register("bad", &format!("image = {:?}\nreadable = ['/usr/share']", bundle.path()));
    let refusal = async || {
        place.sandboxes.create(Create::new("ada").template("bad")).await.unwrap_err().to_string()
    };
    assert!(refusal().await.contains("umoci unpack"));
    fs::write(bundle.path().join("config.json"), r#"{"process": 1}"#).unwrap();
    assert!(refusal().await.contains("config.json"));

    fs::write(bundle.path().join("config.json"), "{}").unwrap();
    fs::create_dir(bundle.path().join("rootfs")).unwrap();
    symlink(outside.path(), bundle.path().join("rootfs/usr")).unwrap();
    assert!(refusal().await.contains("symbolic link"));
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
}
