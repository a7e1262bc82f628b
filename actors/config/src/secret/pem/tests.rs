use super::*;

/// The reader does not look into the bytes of a section, so these need not be a key.
const BODY: &str = "MIGHAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBG0wawIBAQQg/not/a/key/nnnnn\nrrrr+w==\n";

fn section(label: &str) -> String {
    format!("-----BEGIN {label}-----\n{BODY}-----END {label}-----\n")
}

fn parse(text: &str) -> Result<Pem, PemError> {
    Pem::parse(text.as_bytes())
}

#[test]
fn a_file_that_has_passed_through_an_editor_or_a_variable_is_read_as_the_clean_one() {
    let clean = section("CERTIFICATE") + &section("PRIVATE KEY") + &section("X509 CRL");
    let json = serde_json::to_string(&clean).unwrap();
    let texts = [
        clean.clone(),
        format!("\u{feff}{clean}"),
        format!("Bag Attributes\n    localKeyID: 01\n{clean}\nthe end"),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', "\n    "),
        clean.replace('\n', "\n\n"),
        clean.replace('\n', " "),
        clean.replace('\n', ""),
        clean.replace('\n', r"\r\n"),
        json.replace('/', r"\/"),
        serde_json::to_string(&json).unwrap(),
        json,
    ];
    for text in texts {
        let pem = parse(&text).unwrap();
        assert_eq!(pem.text(), clean, "{text}");
        assert_eq!(pem.certificates().unwrap().len(), 1);
        assert_eq!(pem.private_key().unwrap().secret_der().len(), 52);
        assert_eq!(pem.revocation_lists().len(), 1);
    }
    let marked = format!("\u{feff}{clean}");
    let utf16: Vec<_> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = [b"# Autorit\xe9\n", clean.as_bytes()].concat();
    for bytes in [utf16, latin1] {
        assert_eq!(Pem::parse(&bytes).unwrap().text(), clean);
    }
}

#[test]
fn a_certificate_that_is_commented_out_is_not_read() {
    let clean = section("CERTIFICATE");
    let each_line: String = clean.lines().map(|line| format!("# {line}\n")).collect();
    let two_on_a_line = format!("#{}\n", clean.repeat(2).replace('\n', " "));
    for comment in [format!("#{clean}"), each_line, two_on_a_line] {
        assert_eq!(parse(&format!("{comment}{clean}{comment}")).unwrap().text(), clean);
    }
}

#[test]
fn an_unusable_file_gets_an_error_that_names_the_cause() {
    let key = section("PRIVATE KEY");
    let refusal = |bytes: &[u8]| Pem::parse(bytes).and_then(|it| it.private_key()).unwrap_err();
    let header = "-----\nProc-Type: 4,ENCRYPTED\n";
    let cases = [
        (format!("\n\n{}", &key[..60]), "the section that begins on line 3 has no END"),
        (format!("{key}{}", key.replace("nnn", "n*n")), "line 5 is not Base64"),
        (key.replace(BODY, ""), "line 1 is not Base64"),
        (section("ENCRYPTED PRIVATE KEY"), "is encrypted"),
        (section("RSA PRIVATE KEY").replacen("-----\n", header, 1), "is encrypted"),
        (section("OPENSSH PRIVATE KEY"), "but a key in the format of OpenSSH"),
        (section("PUBLIC KEY"), "but a public key"),
        (BODY.to_owned(), "it has no `-----BEGIN`"),
        ("LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0tCg==".to_owned(), "base64 -d"),
    ];
    for (text, cause) in cases {
        let why = refusal(text.as_bytes()).to_string();
        assert!(why.contains(cause), "{why}");
    }
    assert_eq!(refusal(&[0x30, 0x82, 0x01, 0x0a]), PemError::Der);
}

#[test]
fn the_content_of_a_file_is_no_path() {
    let key = section("PRIVATE KEY");
    let damaged = format!("-----RIVATE KEY-----{}", &BODY[..20]);
    for content in [&key, &key.replace('\n', " "), BODY, &BODY.replace('\n', ""), &damaged] {
        assert_eq!(Pem::check_path(Path::new(content)), Err(PemError::NoPath));
    }
    assert_eq!(Pem::check_path(Path::new("/run/secrets/private key.pem")), Ok(()));
    assert_eq!(Pem::check_path(&std::env::temp_dir().join("missing".repeat(10))), Ok(()));
    assert_eq!(Pem::check_path(&std::env::temp_dir().join("a---key.pem")), Ok(()));
}
