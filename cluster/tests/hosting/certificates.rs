//! Certificates and revocation lists that change in a volume.

use std::fs::{self, File};
use std::io::Write;
use std::process::Command;
use std::time::Duration;

use umbel::cluster::rustls::pki_types::UnixTime;
use umbel::cluster::{CertificateView, CertsError, IssueOptions};
use umbel::hosting::{CertificateWatch, Host, HostError};

use crate::volume::{Volume, authority, issue};
use crate::{DEADLINE, node, until};

#[tokio::test]
async fn a_host_uses_the_certificate_and_the_revocation_list_of_a_swapped_volume() {
    let authority = authority();
    let list =
        |serials: &[String]| authority.revocation_list(serials, &IssueOptions::new()).unwrap();
    let volume = Volume::new(&issue(&authority, "a"), &list(&[]));
    let files = volume.files().revocation_lists(volume.path("revoked.pem"));
    let host = Host::builder(node()).certificates(files.reread_every(Duration::from_millis(20)));
    let host = host.start().await.unwrap();
    let (a, theirs) = (host.node(), Volume::new(&issue(&authority, "b"), ""));
    let b = node().credentials(theirs.files().load().unwrap()).join(a.address());
    let _b = b.start().await.unwrap();
    assert!(a.wait_for_peers(1, DEADLINE).await);

    let renewed = issue(&authority, "a");
    volume.update(&renewed, &list(&[]));
    until("the renewal", async || a.credentials().unwrap().key_pem() == renewed.key_pem()).await;

    let serial = CertificateView::read(theirs.path("tls.crt")).unwrap().remove(0).serial;
    volume.update(&renewed, &list(&[serial]));
    until("the end of the link", async || a.linked().is_empty()).await;
}

#[tokio::test]
async fn unusable_files_change_nothing_and_are_news_only_once() {
    let authority = authority();
    let first = issue(&authority, "a");
    let volume = Volume::new(&first, "");
    let node = node().credentials(volume.files().load().unwrap()).start().await.unwrap();
    let mut watch = CertificateWatch::new(&node, volume.files());
    let mut reread = async || {
        let reread = watch.reread().await;
        (reread.changed, reread.is_news)
    };
    assert!(matches!(reread().await, (Ok(false), false)));

    volume.update(&issue(&authority, "b"), "");
    let outcome = reread().await;
    assert!(matches!(outcome, (Err(HostError::Certs(CertsError::OtherIdentity { .. })), true)));
    assert!(matches!(reread().await, (Err(_), false)));

    let mut tomorrow = IssueOptions::new();
    let at = Duration::from_secs(UnixTime::now().as_secs() + 86_400);
    tomorrow.issued_at = Some(UnixTime::since_unix_epoch(at));
    volume.update(&authority.issue(&"a".parse().unwrap(), &tomorrow).unwrap(), "");
    assert!(matches!(reread().await, (Err(HostError::NotValidNow { .. }), true)));
    assert_eq!(node.credentials().as_ref(), Some(&first));

    volume.update(&first, "");
    assert!(matches!(reread().await, (Ok(false), true)));
    volume.update(&issue(&authority, "a"), "");
    assert!(matches!(reread().await, (Ok(true), true)));
}

#[test]
fn a_volume_that_is_swapped_between_the_certificate_and_the_key_is_read_again() {
    let authority = authority();
    let [old, new] = ["a"; 2].map(|name| issue(&authority, name));
    let volume = Volume::new(&old, "");
    // A pipe holds the reader in the old certificate until the swap is done.
    let pipe = volume.path("..data/tls.crt");
    fs::remove_file(&pipe).unwrap();
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let files = volume.files();
    let reader = std::thread::spawn(move || files.load());
    let mut pipe = File::options().write(true).open(pipe).unwrap();
    volume.update(&new, "");
    pipe.write_all(old.certificate_pem().as_bytes()).unwrap();
    drop(pipe);
    assert_eq!(reader.join().unwrap().unwrap(), new);
}

#[tokio::test]
async fn a_revocation_list_that_appears_after_the_start_is_used_and_outlasts_its_file() {
    let authority = authority();
    let volume = Volume::new(&issue(&authority, "a"), "");
    let file = volume.path("later.pem");
    let files = volume.files().later_revocation_lists(&file);
    let node = node().credentials(files.load().unwrap()).start().await.unwrap();
    let mut watch = CertificateWatch::new(&node, files);
    assert!(!watch.reread().await.changed.unwrap());

    let serials: &[String] = &[];
    fs::write(&file, authority.revocation_list(serials, &IssueOptions::new()).unwrap()).unwrap();
    let with_list = volume.files().revocation_lists(&file).load().unwrap();
    assert!(watch.reread().await.changed.unwrap());

    fs::remove_file(&file).unwrap();
    assert!(watch.reread().await.changed.is_err());
    assert_eq!(node.credentials(), Some(with_list));
}
