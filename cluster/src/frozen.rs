//! A check that the bytes between nodes change only with the protocol version.

/// Encoded values, each with its name and the bytes that the protocol has for it.
pub(crate) type Frozen<'a> = [(&'a str, Vec<u8>, &'a str)];

/// Checks that other nodes of this protocol version can still read these bytes.
#[track_caller]
pub(crate) fn assert_frozen(encoded: &Frozen<'_>) {
    let changed = encoded.iter().filter_map(|(name, bytes, frozen)| {
        let bytes = bytes.escape_ascii().to_string();
        (bytes != *frozen).then(|| format!("{name}\n  was {frozen}\n  is  {bytes}\n"))
    });
    let changed: String = changed.collect();
    assert!(
        changed.is_empty(),
        "other nodes of this version would refuse these bytes. Keep the encoding, and send additions only \
         over links whose protocol version has them:\n{changed}"
    );
}
