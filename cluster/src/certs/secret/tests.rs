use super::*;
use crate::tls::TlsConfigs;
use crate::transport::CertificateFault;

const OLD: &str = "0123456789abcdef0123456789abcdef";
const NEW: &str = "fedcba9876543210fedcba9876543210";
const NOW: Duration = Duration::from_secs(1_800_000_000);

fn derive(cluster: &str, secrets: &str) -> Result<SecretRoots, SecretError> {
    SecretRoots::derive(cluster.parse().unwrap(), secrets)
}

fn issue(cluster: &str, secrets: &[&str]) -> Credentials {
    derive(cluster, &secrets.join(",")).unwrap().issue(&"a".parse().unwrap(), NOW).unwrap()
}

fn judge(judge: &Credentials, peer: &Credentials, at: Duration) -> Result<(), CertificateFault> {
    let clock = std::sync::Arc::new(rustls::time_provider::DefaultTimeProvider);
    TlsConfigs::new(judge, clock).judge(&peer.certified_key.cert, UnixTime::since_unix_epoch(at))
}

#[test]
fn two_nodes_accept_each_other_only_if_they_have_a_secret_in_common() {
    let lists: [&[&str]; 4] = [&[OLD], &[OLD, NEW], &[NEW, OLD], &[NEW]];
    for ours in lists {
        for theirs in lists {
            let is_shared = ours.iter().any(|it| theirs.contains(it));
            let wanted = if is_shared { Ok(()) } else { Err(CertificateFault::ForeignAuthority) };
            let judged = judge(&issue("shop", ours), &issue("shop", theirs), NOW);
            assert_eq!(judged, wanted, "{ours:?} {theirs:?}");
        }
    }
}

#[test]
fn the_certificates_of_a_node_with_both_secrets_do_not_help_a_holder_of_the_old_one() {
    let mut old = issue("shop", &[OLD]);
    let mut chain = old.certified_key.cert.clone();
    chain.extend(issue("shop", &[OLD, NEW]).certified_key.cert.iter().cloned());
    std::sync::Arc::make_mut(&mut old.certified_key).cert = chain;
    assert_eq!(judge(&issue("shop", &[NEW]), &old, NOW), Err(CertificateFault::ForeignAuthority));
}

#[test]
fn one_secret_gives_two_clusters_different_roots() {
    let judged = judge(&issue("shop", &[OLD]), &issue("bank", &[OLD]), NOW);
    assert_eq!(judged, Err(CertificateFault::ForeignAuthority));
}

/// OpenSSL has made the fixture, from the description in `docs/reference/stored-formats.md`.
#[test]
fn the_root_of_version_1_accepts_the_certificate_of_today() {
    let issued = issue("shop", &[OLD]);
    let file = |text: &str| PemFile::parse("fixture", text.as_bytes()).unwrap();
    let root = file(include_str!("root-1.pem"));
    Credentials::read(file(issued.certificate_pem()), file(issued.key_pem()), root).unwrap();
}

#[test]
fn a_new_certificate_is_accepted_by_a_clock_that_is_a_day_slow_and_then_for_four_weeks() {
    let issued = issue("shop", &[OLD]);
    assert_eq!(judge(&issued, &issued, NOW.saturating_sub(DAY)), Ok(()));
    assert_eq!(judge(&issued, &issued, NOW + 28 * DAY), Ok(()));
    assert_eq!(judge(&issued, &issued, NOW + 30 * DAY), Err(CertificateFault::Expired));
}

#[test]
fn spaces_and_a_line_feed_around_a_secret_are_ignored() {
    let spaced = issue("shop", &[&format!(" {OLD}\n")]);
    assert_eq!(judge(&issue("shop", &[OLD]), &spaced, NOW), Ok(()));
}

#[test]
fn an_unusable_list_is_refused_with_advice_and_without_its_text() {
    assert!(derive("shop", &[OLD; SECRETS_MAX].join(",")).is_ok());
    for (secrets, advice) in [
        (String::new(), "openssl rand"),
        (OLD[1..].to_owned(), "openssl rand"),
        (format!("{OLD},"), "openssl rand"),
        (format!("{OLD} {NEW}"), "commas"),
        (format!("[{OLD},{NEW}]"), "commas"),
        (format!("'{OLD}'"), "quotes"),
        ([OLD; SECRETS_MAX + 1].join(","), "remove"),
    ] {
        let why = derive("shop", &secrets).err().expect(&secrets).to_string();
        assert!(why.contains(advice) && !why.contains(&OLD[1..9]), "{secrets}: {why}");
    }
}
