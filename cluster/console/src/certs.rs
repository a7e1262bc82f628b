//! `umbel certs`: an authority for a cluster, and certificates for its nodes.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use time::OffsetDateTime;
use umbel_actors::{Clock, WallClock};
use umbel_cluster::protocol::{ClusterName, NodeName};
use umbel_cluster::{
    Authority, CertificateView, CertsError, IssueOptions, Ledger, Overwrite, RevocationListView,
    Validity,
};

use crate::failure::Failure;

/// The file name of the revocation list in the authority's directory.
const LIST_FILE: &str = "revoked.pem";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The subcommands of `umbel certs`.
#[derive(Debug, Subcommand)]
pub(crate) enum CertsCommand {
    /// Make an authority, which admits nodes to one cluster
    NewCa {
        /// The cluster's name: a-z, 0-9 and inner hyphens
        #[arg(long)]
        cluster: ClusterName,
        /// The authority's directory, which is made if it does not exist. Keep its ca-key.pem secret
        #[arg(long)]
        dir: PathBuf,
    },
    /// Issue a certificate and a key to a node
    Issue {
        /// The authority's directory
        #[arg(long)]
        dir: PathBuf,
        /// The node's name, unique in its cluster: a-z, 0-9 and inner hyphens
        #[arg(long)]
        node: NodeName,
        /// Days until the certificate expires: 1 to 3650
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u64).range(1..=3650))]
        days: u64,
        /// The directory to write to [default: the authority's]
        #[arg(long)]
        out: Option<PathBuf>,
    },
    /// Make the list of certificates that nodes refuse, or add to it
    ///
    /// Without a certificate or a node the list is made anew with the certificates that it has, for
    /// another span of days.
    Revoke {
        /// The authority's directory
        #[arg(long)]
        dir: PathBuf,
        /// Files of the certificates to refuse
        certificates: Vec<PathBuf>,
        /// Refuse all certificates that the authority has issued to this node; may be repeated
        #[arg(long, value_name = "NAME")]
        node: Vec<NodeName>,
        /// Begin with an empty list: certificates that only the present one has are accepted again
        #[arg(long)]
        anew: bool,
        /// Days until the list expires
        #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3650))]
        days: u64,
        /// The file to write; an existing one is replaced
        #[arg(long)]
        out: Option<PathBuf>,
    },
    /// Show the contents of certificates and revocation lists
    Show {
        /// A file with certificates or revocation lists in PEM
        file: PathBuf,
    },
}

/// Runs a subcommand.
pub(crate) fn run(command: CertsCommand) -> Result<(), Failure> {
    match command {
        CertsCommand::NewCa { cluster, dir } => new_authority(cluster, &dir),
        CertsCommand::Issue { dir, node, days, out } => {
            issue(&dir, &node, days, out.as_deref().unwrap_or(&dir))
        }
        CertsCommand::Revoke { dir, certificates, node, anew, days, out } => {
            let list = out.unwrap_or_else(|| dir.join(LIST_FILE));
            Revocation { directory: &dir, certificates: &certificates, nodes: &node, anew, days }
                .write(&list)
        }
        CertsCommand::Show { file } => show(&file),
    }
}

fn new_authority(cluster: ClusterName, directory: &Path) -> Result<(), Failure> {
    // Also fail if only the revocation list exists. It may belong to an authority that was moved
    // away, and its nodes still need it.
    let mut files = ["ca.pem", LIST_FILE].map(|file| directory.join(file)).into_iter();
    if let Some(file) = files.find(|file| file.exists()) {
        return Err(CertsError::Exists { file }.into());
    }
    let authority = Authority::create(cluster.clone())?;
    authority.save(directory, Overwrite::Refuse)?;
    // Create an empty revocation list now. Nodes that have it in their configuration from the start
    // will apply the first revocation without a restart.
    let none: [&str; 0] = [];
    let lasts = authority.validity().not_after.as_secs() - WallClock.now().as_secs();
    let options = IssueOptions::new().valid_for(Duration::from_secs(lasts));
    replace(&directory.join(LIST_FILE), &authority.revocation_list(none, &options)?)?;
    let shown = directory.display();
    let mut out = io::stdout();
    writeln!(out, "the authority of cluster {cluster} is in {shown}")?;
    writeln!(out, "  ca.pem      goes to every node")?;
    writeln!(out, "  ca-key.pem  stays here: anyone who has it can admit nodes")?;
    writeln!(out, "  revoked.pem goes to every node: the certificates to refuse, none so far")?;
    writeln!(out, "next: umbel certs issue --dir {shown} --node NAME")?;
    Ok(())
}

fn authority(directory: &Path) -> Result<Authority, Failure> {
    let shown = directory.display();
    let advice = if directory.is_file() {
        "give the directory that the authority is in".to_owned()
    } else if directory.join("ca.pem").exists() {
        "issue certificates where the authority's ca-key.pem is: beside its ca.pem".to_owned()
    } else {
        format!("make an authority first, with `umbel certs new-ca --cluster NAME --dir {shown}`")
    };
    Authority::load(directory).map_err(|why| match why {
        CertsError::Read { ref source, .. } if source.kind() != io::ErrorKind::PermissionDenied => {
            Failure::new(why.to_string(), advice)
        }
        why => why.into(),
    })
}

fn lasting(days: u64) -> IssueOptions {
    IssueOptions::new().valid_for(DAY * u32::try_from(days).unwrap_or(u32::MAX))
}

fn issue(directory: &Path, node: &NodeName, days: u64, to: &Path) -> Result<(), Failure> {
    let credentials = authority(directory)?.issue(node, &lasting(days))?;
    match Ledger::in_directory(directory).record(&credentials) {
        // The directory may be mounted read-only, as Kubernetes secrets are.
        Err(why @ CertsError::Write { .. }) => tracing::warn!(
            target: "umbel",
            "no record is kept of this certificate, so keep its file to revoke it by: {why}"
        ),
        recorded => recorded?,
    }
    credentials.save(to, Overwrite::Refuse)?;
    let (identity, shown) = (credentials.identity(), to.display());
    let until = date(credentials.validity().not_after.as_secs());
    let mut out = io::stdout();
    writeln!(out, "{identity} is certified until {until}, in {shown}")?;
    writeln!(out, "  {node}.pem      its certificate")?;
    writeln!(out, "  {node}-key.pem  its key, for it alone")?;
    writeln!(out, "  ca.pem      the authority that it trusts")?;
    writeln!(out, "next: name the three in its configuration: umbel node --example-config")?;
    Ok(())
}

/// A change to an authority's revocation list.
struct Revocation<'a> {
    directory: &'a Path,
    certificates: &'a [PathBuf],
    nodes: &'a [NodeName],
    anew: bool,
    days: u64,
}

impl Revocation<'_> {
    fn write(&self, to: &Path) -> Result<(), Failure> {
        let authority = authority(self.directory)?;
        // Lock the directory, so that concurrent revocations do not overwrite each other's changes.
        // Continue without a lock on systems that cannot lock a directory.
        let directory = File::open(self.directory);
        let _lock = directory.and_then(|directory| directory.lock().map(|()| directory));
        let mut serials = BTreeSet::new();
        if !self.anew && to.exists() {
            serials.extend(self.listed(to)?);
        }
        for file in self.certificates {
            let read = CertificateView::read(file).map_err(|why| not_revoked(file, why))?;
            let first = read.into_iter().next();
            serials.extend(first.map(|certificate| certificate.serial.replace(':', "")));
        }
        if !self.nodes.is_empty() {
            serials.extend(self.issued()?);
        }
        replace(to, &authority.revocation_list(&serials, &lasting(self.days))?)?;
        let (count, cluster, shown) = (serials.len(), authority.cluster(), to.display());
        let mut out = io::stdout();
        writeln!(out, "{count} of cluster {cluster} refused by {shown}")?;
        writeln!(out, "next: give it to every node, as `revoked` in its configuration")?;
        Ok(())
    }

    /// Returns the serial numbers on the current list, which stay revoked.
    fn listed(&self, list: &Path) -> Result<Vec<String>, Failure> {
        let advice = "write another file with --out, or begin with an empty list by --anew";
        let failed = |why: String| Failure::new(why, advice);
        let lists = RevocationListView::read(list).map_err(|why| failed(why.to_string()))?;
        let issuer = CertificateView::read(self.directory.join("ca.pem"))?;
        let ours = |list: &RevocationListView| {
            issuer.first().is_some_and(|authority| authority.subject == list.issuer)
        };
        match lists.as_slice() {
            [one] if ours(one) => {
                Ok(one.serials.iter().map(|serial| serial.replace(':', "")).collect())
            }
            _ => Err(failed(format!(
                "{} is not one list of the authority in {}",
                list.display(),
                self.directory.display()
            ))),
        }
    }

    /// The certificates in force that were issued to the nodes.
    fn issued(&self) -> Result<Vec<String>, Failure> {
        let (issued, now) = (Ledger::in_directory(self.directory).read()?, WallClock.now());
        let mut serials = Vec::new();
        for node in self.nodes {
            let before = serials.len();
            let theirs = issued.iter().filter(|one| one.node == *node);
            serials.extend(
                theirs.filter(|one| one.until.as_secs() >= now.as_secs()).map(|one| &one.serial),
            );
            if serials.len() == before {
                return Err(Failure::new(
                    format!("there is no record of a certificate in force for node {node}"),
                    "give the certificate's file instead: a record is kept of those that `umbel certs \
                     issue` has made since this version",
                ));
            }
        }
        Ok(serials.into_iter().cloned().collect())
    }
}

/// Explains `--node` if the file does not exist and its path is the name of a node.
fn not_revoked(file: &Path, why: CertsError) -> Failure {
    match file.to_str().and_then(|name| name.parse::<NodeName>().ok()) {
        Some(node) if !file.exists() => Failure::new(
            why.to_string(),
            format!("check the path, or write --node {node} to revoke a node by its name"),
        ),
        _ => why.into(),
    }
}

/// Replaces a file atomically, since a node may read it at any time.
fn replace(file: &Path, text: &str) -> Result<(), Failure> {
    let beside = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let mut draft = tempfile::NamedTempFile::new_in(beside.unwrap_or(Path::new(".")))?;
    draft.write_all(text.as_bytes())?;
    #[cfg(unix)]
    {
        use std::os::unix::fs::PermissionsExt;
        draft.as_file().set_permissions(std::fs::Permissions::from_mode(0o644))?;
    }
    draft.persist(file).map_err(|why| why.error)?;
    Ok(())
}

fn show(file: &Path) -> Result<(), Failure> {
    let mut out = io::stdout();
    let lists = RevocationListView::read(file).unwrap_or_default();
    for list in &lists {
        writeln!(out, "a revocation list")?;
        writeln!(out, "  issuer   {}", list.issuer)?;
        writeln!(out, "  from     {}", date(list.issued_at.as_secs()))?;
        if let Some(next) = list.next_at {
            let dates = Validity { not_before: list.issued_at, not_after: next };
            let status = standing(&dates, WallClock.now().as_secs());
            writeln!(out, "  until    {}{status}", date(next.as_secs()))?;
        }
        writeln!(out, "  revokes  {}", list.serials.len())?;
        for serial in &list.serials {
            writeln!(out, "  serial   {serial}")?;
        }
    }
    let certificates = CertificateView::read(file);
    if !lists.is_empty() && certificates.is_err() {
        return Ok(());
    }
    let certificates = certificates.map_err(|why| match why {
        CertsError::Misplaced { .. } => {
            Failure::new(why.to_string(), "give the certificate of NAME-key.pem, which is NAME.pem")
        }
        why => why.into(),
    })?;
    for certificate in certificates {
        match &certificate.node {
            Some(node) => writeln!(out, "node {node}")?,
            None if certificate.is_authority => writeln!(out, "an authority")?,
            None => writeln!(out, "a certificate without the name of an umbel node")?,
        }
        writeln!(out, "  subject  {}", certificate.subject)?;
        writeln!(out, "  issuer   {}", certificate.issuer)?;
        writeln!(out, "  serial   {}", certificate.serial)?;
        for uri in &certificate.uris {
            writeln!(out, "  uri      {uri}")?;
        }
        let Validity { not_before, not_after } = certificate.validity;
        writeln!(out, "  from     {}", date(not_before.as_secs()))?;
        let status = standing(&certificate.validity, WallClock.now().as_secs());
        writeln!(out, "  until    {}{status}", date(not_after.as_secs()))?;
    }
    Ok(())
}

/// Describes whether a certificate is valid now, and for how long, as a suffix for its end date.
pub(crate) fn standing(validity: &Validity, now: u64) -> String {
    let (from, until) = (validity.not_before.as_secs(), validity.not_after.as_secs());
    if now < from {
        return " (not valid yet)".to_owned();
    }
    match until.checked_sub(now) {
        None => " (expired)".to_owned(),
        Some(left) => days_left(left),
    }
}

/// Describes the remaining time in days, rounded up: a certificate for 30 days still has 30 days
/// left one second after it was issued.
fn days_left(seconds: u64) -> String {
    match seconds.div_ceil(DAY.as_secs()) {
        _ if seconds < DAY.as_secs() => " (less than a day left)".to_owned(),
        1 => " (1 day left)".to_owned(),
        days => format!(" ({days} days left)"),
    }
}

/// Formats a time since 1970 in UTC.
pub(crate) fn date(seconds: u64) -> String {
    let time = i64::try_from(seconds).ok();
    let Some(time) = time.and_then(|time| OffsetDateTime::from_unix_timestamp(time).ok()) else {
        return format!("{seconds} s after 1970");
    };
    let (date, hour, minute) = (time.date(), time.hour(), time.minute());
    format!("{date} {hour:02}:{minute:02} UTC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remaining_days_are_rounded_up_except_for_the_last_one() {
        let day = DAY.as_secs();
        for (left, said) in [
            (30 * day, " (30 days left)"),
            (30 * day - 1, " (30 days left)"),
            (29 * day, " (29 days left)"),
            (day, " (1 day left)"),
            (day - 1, " (less than a day left)"),
            (0, " (less than a day left)"),
        ] {
            assert_eq!(days_left(left), said);
        }
    }

    #[test]
    fn dates_are_formatted_in_sortable_order() {
        assert_eq!(date(0), "1970-01-01 00:00 UTC");
        assert_eq!(date(1_795_323_600), "2026-11-22 05:00 UTC");
        assert_eq!(date(u64::MAX), "18446744073709551615 s after 1970");
    }
}
