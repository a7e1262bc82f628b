//! Errors of certificates, keys and their files.

use std::io;
use std::path::PathBuf;

use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::{ClusterName, Identity, NodeName};

/// Advice for file systems that give all files the mode of their mount.
const WITHOUT_CHMOD: &str =
    "if chmod has no effect, as on FAT, mount with umask=077 or use another file system";

/// An error while reading, creating or writing credentials or an authority.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum CertsError {
    /// A file could not be read.
    #[error("could not read {}: {source}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file could not be written. An existing file of that name is unchanged.
    #[error("could not write {}: {source}", file.display())]
    Write {
        /// The file or directory.
        file: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file already exists. It was not changed.
    #[error("{} exists already and was left as it is; write to another directory, or move it away first", file.display())]
    Exists {
        /// The file.
        file: PathBuf,
    },
    /// The contents of a file are invalid.
    #[error("{} is of no use: {reason}", file.display())]
    Unusable {
        /// The file.
        file: PathBuf,
        /// The problem.
        reason: String,
    },
    /// A file contains something else than expected, for example because two files were swapped.
    #[error("{} holds {found}, where {wanted} should be", file.display())]
    Misplaced {
        /// The file.
        file: PathBuf,
        /// The contents of the file.
        found: &'static str,
        /// The expected contents.
        wanted: &'static str,
    },
    /// Users other than the owner can access the file of a private key. Only read access for the
    /// owner's group is allowed.
    #[error("the private key {} is open to others (mode {mode:o}); run chmod 600 {}, or give a secret volume of Kubernetes defaultMode: 0440; {WITHOUT_CHMOD}", file.display(), file.display())]
    KeyExposed {
        /// The file.
        file: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// An authority's directory is writable by other users, who could replace the authority by
    /// their own.
    #[error("other users can write to {} (mode {mode:o}); run chmod 700 {}; {WITHOUT_CHMOD}", directory.display(), directory.display())]
    DirectoryExposed {
        /// The directory.
        directory: PathBuf,
        /// The directory's permission bits.
        mode: u32,
    },
    /// The private key does not match the certificate.
    #[error("the private key {} does not belong to the certificate {}", key.display(), certificate.display())]
    KeyMismatch {
        /// The file with the certificate.
        certificate: PathBuf,
        /// The file with the key.
        key: PathBuf,
    },
    /// The certificate does not name a node.
    #[error("the certificate {} does not name a node: {reason}; issue one with the subject alternative name umbel://<cluster>/<node> or spiffe://<domain>/umbel/<cluster>/node/<node>", file.display())]
    NoIdentity {
        /// The file with the certificate.
        file: PathBuf,
        /// The problem with the certificate's names.
        reason: String,
    },
    /// The certificate was not issued by the trusted authorities, or its issuer or contents are
    /// invalid.
    #[error("nodes that trust {} would refuse the certificate {}: {reason}", authorities.display(), certificate.display())]
    NotAccepted {
        /// The file with the certificate.
        certificate: PathBuf,
        /// The file with the authorities.
        authorities: PathBuf,
        /// The cause.
        reason: String,
    },
    /// The new credentials belong to another node. The current ones stay in use.
    #[error(
        "credentials of {theirs} cannot replace those of {ours}; load the ones that were issued to {ours}"
    )]
    OtherIdentity {
        /// The node whose credentials are in use.
        ours: Identity,
        /// The node that the new credentials belong to.
        theirs: Identity,
    },
    /// The new credentials name the node by another scheme, trust domain or path, so its peers would
    /// refuse it. The current ones stay in use.
    #[error(
        "a certificate for {theirs} cannot replace that for {ours}; to change these names, stop all nodes and start them with the new certificates"
    )]
    OtherUri {
        /// The URI in the certificate that is in use.
        ours: String,
        /// The URI in the new certificate.
        theirs: String,
    },
    /// The node's transport uses no certificates, because it is not TCP with TLS.
    #[error("this node's transport uses no certificates, so there are none to replace")]
    NotUsed,
    /// The authority belongs to another cluster.
    #[error("the authority in {} is for the cluster {found}, not for {wanted}; give the directory of the right one", directory.display())]
    OtherCluster {
        /// The authority's directory.
        directory: PathBuf,
        /// The cluster of the authority.
        found: ClusterName,
        /// The requested cluster.
        wanted: ClusterName,
    },
    /// The node cannot have this name, because its files would overwrite other files.
    #[error(
        "a node cannot be named {0}, because its files would overwrite those of the authority or of another node; choose a name that is not ca and does not end in -key"
    )]
    ReservedName(
        /// The name.
        NodeName,
    ),
    /// The authority has expired. No certificate was issued.
    #[error(
        "the authority of the cluster {0} has expired; check the clock, or create a new authority"
    )]
    AuthorityNotValid(
        /// The authority's cluster.
        ClusterName,
    ),
    /// The dates are impossible for a certificate.
    #[error(
        "invalid dates: a certificate must be valid for at least one second and expire before the year 10000"
    )]
    Dates,
    /// A certificate to revoke was not given by a valid serial number. No list was created.
    #[error(
        "invalid serial number {0:?}: write it in hexadecimal, as `umbel certs show` prints it"
    )]
    Serial(
        /// The invalid serial number.
        String,
    ),
    /// A key or certificate could not be created. Either there is no entropy, or the cryptographic
    /// library has a defect.
    #[error("could not create a key or certificate: {0}")]
    Making(
        /// The library's error.
        String,
    ),
    /// The development authority cannot be loaded or created.
    #[error("no development authority in {}: {source}{}", directory.display(), remedy(source))]
    Development {
        /// The authority's directory.
        directory: PathBuf,
        /// The cause.
        source: Box<CertsError>,
    },
    /// The directory for the development authority cannot be determined.
    #[error(
        "no directory for the development authority; set UMBEL_STATE_DIR, XDG_STATE_HOME or HOME"
    )]
    NoStateDirectory,
}

/// Returns what to do about a development authority that cannot be used.
fn remedy(why: &CertsError) -> &'static str {
    use io::ErrorKind::{DirectoryNotEmpty, NotADirectory, PermissionDenied};
    match why {
        // These errors end with the advice to use another file system.
        CertsError::KeyExposed { .. } | CertsError::DirectoryExposed { .. } => {
            " (set UMBEL_STATE_DIR)"
        }
        CertsError::Read { source, .. } if source.kind() == PermissionDenied => {
            "; set UMBEL_STATE_DIR to a directory of your own"
        }
        CertsError::Write { source, .. }
            if !matches!(source.kind(), DirectoryNotEmpty | NotADirectory) =>
        {
            "; set UMBEL_STATE_DIR to a directory that you may write to"
        }
        _ => {
            "; move that directory away, and the next start makes a new one (then restart all other \
             development nodes as well)"
        }
    }
}
