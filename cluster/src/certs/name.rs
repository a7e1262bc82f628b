//! The URI by which a certificate names its node: one of Umbel's own, or a SPIFFE ID.

use rustls::pki_types::CertificateDer;
use thiserror::Error;
use x509_parser::extensions::GeneralName;

use crate::protocol::{Identity, IdentityError};

/// Maximum length of a SPIFFE ID, which its standard sets.
const SPIFFE_BYTES_MAX: usize = 2048;

/// The node that a certificate names, with the URI that names it.
///
/// The URI is `umbel://<cluster>/<node>`, or `spiffe://<domain>/<path>/umbel/<cluster>/node/<node>`
/// with a path that may be absent. The two fixed words keep the IDs of other workloads from naming
/// a node, even in a namespace that is called `umbel`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CertifiedName {
    pub(crate) identity: Identity,
    pub(crate) uri: String,
}

impl CertifiedName {
    /// Reads the subject alternative names of a certificate.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Result<Self, NoName> {
        let uris = uris_of(certificate)?;
        Self::among(&uris.iter().map(String::as_str).collect::<Vec<_>>())
    }

    /// Chooses the only URI with the scheme `umbel`. Without one, the certificate must be an SVID,
    /// which has exactly one URI.
    fn among(uris: &[&str]) -> Result<Self, NoName> {
        let mut ours = uris.iter().filter(|uri| uri.starts_with("umbel:"));
        let (uri, identity) = match (ours.next(), ours.next(), uris) {
            (Some(uri), None, _) => (uri, Identity::from_uri(uri)?),
            (Some(_), Some(_), _) => return Err(NoName::Several),
            (None, _, [uri]) if uri.starts_with("spiffe:") => (uri, spiffe_identity(uri)?),
            (None, _, _) => return Err(NoName::None),
        };
        Ok(Self { identity, uri: (*uri).to_owned() })
    }

    /// Returns whether the two URIs differ in the node's name at most.
    ///
    /// A cluster therefore has exactly one URI for each name. No other trust domain, path or scheme
    /// can yield a second node of that name.
    pub(crate) fn is_of_the_cluster_of(&self, other: &Self) -> bool {
        self.prefix() == other.prefix()
    }

    /// Returns the SPIFFE ID of an authority, if this name is a SPIFFE ID of another trust domain.
    pub(super) fn foreign_id(&self, authority: &CertificateDer<'_>) -> Option<String> {
        let own = trust_domain(&self.uri)?;
        let uris = uris_of(authority).ok()?;
        uris.into_iter().find(|uri| trust_domain(uri).is_some_and(|domain| domain != own))
    }

    fn prefix(&self) -> &str {
        &self.uri[..self.uri.len() - self.identity.node.as_str().len()]
    }
}

fn uris_of(certificate: &CertificateDer<'_>) -> Result<Vec<String>, NoName> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(certificate).map_err(|_| NoName::Unreadable)?;
    let names = certificate.subject_alternative_name().map_err(|_| NoName::Unreadable)?;
    let names = names.iter().flat_map(|names| &names.value.general_names);
    let uris = names.filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    Ok(uris.map(str::to_owned).collect())
}

fn trust_domain(uri: &str) -> Option<&str> {
    uri.strip_prefix("spiffe://")?.split('/').next()
}

fn spiffe_identity(uri: &str) -> Result<Identity, NoName> {
    let is_segment = |text: &&str| {
        !matches!(*text, "" | "." | "..")
            && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"._-".contains(&it))
    };
    let rest = uri.strip_prefix("spiffe://").filter(|_| uri.len() <= SPIFFE_BYTES_MAX);
    let segments: Vec<_> = rest.unwrap_or_default().split('/').collect();
    match segments[..] {
        [_domain, .., "umbel", cluster, "node", node] if segments.iter().all(is_segment) => {
            Ok(Identity::new(cluster.parse()?, node.parse()?))
        }
        _ => Err(NoName::OtherWorkload(uri.chars().take(256).collect())),
    }
}

/// The reason why a certificate does not identify a node.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum NoName {
    #[error("no umbel:// URI among its names, and no SPIFFE ID as its only URI")]
    None,
    #[error("more than one umbel:// URI among its names")]
    Several,
    #[error("{0:?} is not a SPIFFE ID that ends in /umbel/<cluster>/node/<node>")]
    OtherWorkload(String),
    #[error(transparent)]
    Malformed(#[from] IdentityError),
    #[error("its names cannot be read")]
    Unreadable,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spiffe_id_names_a_node_by_its_last_four_segments() {
        for uri in [
            "spiffe://acme.example/umbel/shop/node/a",
            "spiffe://acme.example/ns/Prod_1/sa/shop/umbel/shop/node/a",
            "spiffe://acme.example/umbel/bank/node/b/umbel/shop/node/a",
        ] {
            assert_eq!(CertifiedName::among(&[uri]).unwrap().identity.to_string(), "shop/a");
        }
    }

    #[test]
    fn an_id_of_another_form_names_no_node() {
        let long = format!("spiffe://acme/{}/umbel/shop/node/a", "x".repeat(SPIFFE_BYTES_MAX));
        for uri in [
            "spiffe:",
            "spiffe://acme/ns/umbel/sa/web",
            "spiffe://umbel/shop/node/a",
            "spiffe:///umbel/shop/node/a",
            "spiffe://acme/umbel/shop/node/a/",
            "spiffe://acme/umbel/shop/node/a/sidecar",
            "spiffe://acme/umbel/shop/node/A",
            "spiffe://acme/umbel/shop/node/%61",
            "spiffe://acme/x/../umbel/shop/node/a",
            "spiffe://acme/web?/umbel/shop/node/a",
            "spiffe://user@acme:1/umbel/shop/node/a",
            &long,
        ] {
            assert!(CertifiedName::among(&[uri]).is_err(), "{uri}");
        }
    }

    #[test]
    fn a_spiffe_id_counts_only_as_the_single_uri() {
        let id = "spiffe://acme/umbel/shop/node/a";
        assert_eq!(CertifiedName::among(&[id, "https://acme"]), Err(NoName::None));
        assert_eq!(CertifiedName::among(&[id, "umbel://shop/b"]).unwrap().uri, "umbel://shop/b");
    }
}
