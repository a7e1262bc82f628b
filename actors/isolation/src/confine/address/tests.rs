use super::is_private;

#[test]
fn a_public_or_unspecified_address_is_not_private() {
    for address in ["0.0.0.0", "::", "203.0.113.7", "2001:db8::1"] {
        assert!(!is_private(address.parse().unwrap()), "{address}");
    }
    for address in ["127.0.0.1", "::1", "10.0.0.1", "100.64.0.1", "fd00::1", "::ffff:10.0.0.1"] {
        assert!(is_private(address.parse().unwrap()), "{address}");
    }
}
