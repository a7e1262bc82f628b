use super::{Access, DatabaseKind, DatabaseUrl, Location, UrlError, postgres};

fn parse(text: &str) -> Result<DatabaseUrl, UrlError> {
    text.parse()
}

/// Returns the value of an option that the driver gets in this environment.
fn given(text: &str, environment: &[(&str, &str)], key: &str) -> Option<String> {
    let variable = |name: &str| {
        environment.iter().find(|(it, _)| *it == name).map(|(_, value)| (*value).to_owned())
    };
    let url = postgres::parse(text, variable).expect(text);
    let Location::Server(url) = url.location else { panic!("{text} is not the URL of a server") };
    let values: Vec<_> = url.query_pairs().filter(|(it, _)| it == key).collect();
    assert!(values.len() < 2, "{values:?}");
    values.first().map(|(_, value)| value.to_string())
}

fn mode(text: &str) -> String {
    given(text, &[], "sslmode").unwrap()
}

#[test]
fn a_file_url_may_have_slashes_or_none() {
    for (text, path) in [
        ("sqlite:shop.db", "shop.db"),
        ("sqlite://shop.db", "shop.db"),
        ("sqlite:./a/../shop.db", "./a/../shop.db"),
        ("sqlite:///var/lib/shop.db", "/var/lib/shop.db"),
        ("sqlite:/var/lib/shop.db", "/var/lib/shop.db"),
        ("SQLite:with%20space%3F.db", "with space?.db"),
    ] {
        let url = parse(text).unwrap();
        assert_eq!(url.path(), Some(path.as_ref()));
        assert_eq!(url.access(), Some(Access::Create));
        assert_eq!(url.to_string(), format!("sqlite:{path}"));
    }
    assert_eq!(parse("sqlite:shop.db?mode=ro").unwrap().access(), Some(Access::Read));
    assert_eq!(parse("sqlite:shop.db?mode=rw").unwrap().access(), Some(Access::Write));
    assert_eq!(parse("sqlite::memory:"), Ok(DatabaseUrl::memory()));
    assert_eq!(parse("sqlite://:memory:"), Ok(DatabaseUrl::memory()));
}

#[test]
fn an_invalid_url_is_refused_with_the_supported_forms() {
    for text in ["", "shop.db", "alice:secret@host/shop", "c:\\shop.db"] {
        assert_eq!(parse(text), Err(UrlError::NoScheme), "{text}");
    }
    let text = parse("mysql://u:secret@host/shop").unwrap_err().to_string();
    assert!(text.contains("unsupported database mysql"), "{text}");
    assert!(text.contains("sqlite:FILE") && text.contains("postgres://"), "{text}");
    assert!(!text.contains("secret"), "{text}");
}

#[test]
fn an_invalid_option_is_refused_with_the_expected_form() {
    for (text, expected) in [
        ("sqlite:", "name a file"),
        ("sqlite:a%00b", "name a file"),
        ("sqlite:%ff", "UTF-8"),
        ("sqlite:a?mode=often", "ro, rw or rwc"),
        ("sqlite:a?cache=shared", "only option is mode"),
        ("sqlite::memory:?mode=ro", "takes no options"),
        ("postgres:shop", "must begin with postgres://"),
        ("postgres:///shop", "needs a host"),
        ("postgres://u:p@host:port/shop", "as in %2F"),
        ("postgres://host/shop?sslmode=maybe", "verify-full"),
        ("postgres://host/shop?sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
        ("postgres://host/shop?sslmode=allow&sslrootcert=system", "needs sslmode=verify-full"),
        ("postgres://host/shop?sslmode=disable&channel_binding=require", "needs TLS"),
        ("postgres://host/shop?channel_binding=secret", "disable, prefer or require"),
        ("postgres://host/shop?gssencmode=require", "unsupported option gssencmode"),
        ("postgres://host/shop?statement-cache-capacity=secret", "0 to 65535"),
        ("postgres://u:secret@a:5432,b:x/shop", "HOST:PORT,HOST:PORT"),
        ("postgres:///shop?password=secret&host=a,b&port=1,2,3", "one for each"),
        ("postgres://host/shop?port=x", "port"),
        ("postgres://host/shop?port=0", "1 to 65535"),
        ("postgres://host/shop?hostaddr=x", "address"),
        ("postgres://host/shop?passwd=secret", "unsupported option passwd"),
    ] {
        let error = parse(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
        assert!(!error.contains("secret"), "{text}: {error}");
    }
}

#[test]
fn a_password_is_not_shown() {
    for text in [
        "postgres://shop:s%40cret@db.example.org:5433/shop",
        "postgresql://shop@db.example.org:5433/shop?password=s%40cret",
        "postgres://x@y:1/z?user=shop&host=db.example.org&port=5433&dbname=shop&password=s%40cret",
    ] {
        let url = parse(text).unwrap();
        assert_eq!(url.kind(), DatabaseKind::Postgres);
        assert_eq!(url.to_string(), "postgres://shop@db.example.org:5433/shop");
        assert_eq!(format!("{url:?}"), "DatabaseUrl(\"postgres://shop@db.example.org:5433/shop\")");
    }
    let socket = "postgres:///shop?password=secret&user=shop&host=/run/postgresql&port=1";
    let shown = "postgres:///shop?host=/run/postgresql&port=1&user=shop";
    assert_eq!(parse(socket).unwrap().to_string(), shown);
    for text in ["postgres://u:secret@host:x/", "postgres://u:secret/y@host/z", "u:secret@host"] {
        let error = format!("{0} {0:?}", parse(text).unwrap_err());
        assert!(!error.contains("secret"), "{error}");
    }
}

#[test]
fn a_remote_server_is_verified_unless_the_url_disables_it() {
    assert_eq!(mode("postgres://db.example.org/shop"), "verify-full");
    assert_eq!(mode("postgres://10.0.0.1/shop"), "verify-full");
    assert_eq!(mode("postgres://localhost/shop?host=10.0.0.1"), "verify-full");
    assert_eq!(mode("postgres://db.example.org/shop?sslmode=disable"), "disable");
    for host in ["localhost", "127.0.0.1", "[::1]", "%2Frun%2Fpostgresql"] {
        assert_eq!(mode(&format!("postgres://{host}/shop")), "prefer");
    }
    assert_eq!(mode("postgres:///shop?host=/run/postgresql"), "prefer");
}

#[test]
fn tls_options_work_as_in_libpq() {
    for (query, environment, expected) in [
        ("", &[("PGSSLMODE", "require")][..], "require"),
        ("", &[("PGSSLMODE", "allow")], "prefer"),
        ("", &[("PGSSLMODE", "")], "verify-full"),
        ("sslmode=verify-ca", &[("PGSSLMODE", "disable")], "verify-ca"),
        ("sslmode=allow", &[], "prefer"),
        ("sslmode=", &[], "verify-full"),
        ("sslmode=require", &[], "require"),
        ("sslmode=require&sslrootcert=ca.pem", &[], "verify-ca"),
        ("sslmode=require", &[("PGSSLROOTCERT", "ca.pem")], "verify-ca"),
        ("sslmode=prefer&sslrootcert=ca.pem", &[], "prefer"),
        // The form that Neon uses.
        ("sslmode=require&channel_binding=require", &[], "verify-full"),
        ("sslmode=require&channel_binding=prefer", &[], "require"),
    ] {
        let url = format!("postgres://db.example.org/shop?{query}");
        assert_eq!(given(&url, environment, "sslmode").as_deref(), Some(expected), "{query}");
    }
    let near = given("postgres://localhost/shop", &[("PGSSLMODE", "require")], "sslmode");
    assert_eq!(near.as_deref(), Some("require"), "the variable also applies to local servers");
    let wrong = postgres::parse("postgres://host/shop", |_| Some("maybe".into())).unwrap_err();
    assert!(wrong.contains("PGSSLMODE"), "{wrong}");
}

#[test]
fn system_authorities_are_a_file_and_need_verify_full() {
    let url = "postgres://localhost/shop?sslrootcert=system";
    let file = given(url, &[], "sslrootcert").unwrap();
    assert!(std::path::Path::new(&file).is_absolute(), "{file}");
    assert_eq!(mode(url), "verify-full");
    let by_environment = [("PGSSLROOTCERT", "system")];
    assert_eq!(given("postgres://host/shop", &by_environment, "sslrootcert"), Some(file));
}

#[test]
fn the_driver_gets_an_ipv6_address_without_brackets() {
    for (url, host, shown) in [
        ("postgres://[::1]/shop", "::1", "postgres://[::1]/shop"),
        ("postgres://[2001:db8::1]:5433/shop", "2001:db8::1", "postgres://[2001:db8::1]:5433/shop"),
        ("postgres://host/shop?hostaddr=::1", "::1", "postgres://[::1]/shop"),
    ] {
        assert_eq!(given(url, &[], "host").as_deref(), Some(host));
        assert_eq!(parse(url).unwrap().to_string(), shown);
    }
}

#[test]
fn the_driver_gets_the_same_address_to_dial_and_to_verify() {
    for (url, host) in [
        ("postgres://ignored/shop?hostaddr=10.0.0.1", "10.0.0.1"),
        ("postgres:///shop?hostaddr=10.0.0.1", "10.0.0.1"),
        ("postgres://ignored/shop?hostaddr=::1", "::1"),
    ] {
        assert_eq!(given(url, &[], "hostaddr").as_deref(), Some(host), "{url}");
        assert_eq!(given(url, &[], "host").as_deref(), Some(host), "{url}");
    }
    assert_eq!(given("postgres://10.0.0.1/shop", &[], "hostaddr").as_deref(), Some("10.0.0.1"));
    assert_eq!(given("postgres:///shop?hostaddr=10.0.0.1&host=name", &[], "hostaddr"), None);
}

#[test]
fn options_without_an_effect_are_accepted_and_not_passed_to_the_driver() {
    let url = "postgres://host/shop?connect_timeout=10&target_session_attrs=read-write&keepalives=1\
               &client_encoding=utf8&gssencmode=disable&statement-cache-capacity=0";
    for key in
        ["connect_timeout", "target_session_attrs", "keepalives", "client_encoding", "gssencmode"]
    {
        assert_eq!(given(url, &[], key), None, "{key}");
    }
    let capacity = given(url, &[], "statement-cache-capacity");
    assert_eq!(capacity.as_deref(), Some("1"), "with 0 the driver would never release a statement");
}

#[test]
fn a_deserialization_error_does_not_repeat_the_password() {
    let url: DatabaseUrl = serde_json::from_str("\"sqlite:shop.db\"").unwrap();
    assert_eq!(url.path(), Some("shop.db".as_ref()));
    let wrong = "\"postgres://u:secret@host:x/shop\"";
    let text = serde_json::from_str::<DatabaseUrl>(wrong).unwrap_err().to_string();
    assert!(text.contains("PostgreSQL") && !text.contains("secret"), "{text}");
}

#[test]
fn the_network_hosts_of_a_url_are_those_that_the_driver_dials() {
    for (url, hosts) in [
        ("postgres://shop@db.example.org:6432/shop", &["db.example.org"][..]),
        ("postgres://[fd00::1]/shop", &["fd00::1"]),
        ("postgres://ignored/shop?hostaddr=10.0.0.1", &["10.0.0.1"]),
        ("postgres:///shop?host=ignored&hostaddr=10.0.0.1", &["10.0.0.1"]),
        ("postgres://one:5432,two:5433/shop", &["one", "two"]),
        ("postgres:///shop?hostaddr=10.0.0.1,10.0.0.2", &["10.0.0.1", "10.0.0.2"]),
        ("postgres:///shop?host=/run/postgresql", &[]),
        ("postgres://%2Frun%2Fpostgresql/shop", &[]),
        ("sqlite:shop.db", &[]),
    ] {
        assert_eq!(super::network_hosts(&url.parse().unwrap()), hosts, "{url}");
    }
}
