use super::{Access, DatabaseKind, DatabaseUrl, Mode, Tls, UrlError, postgres};

fn parse(text: &str) -> Result<DatabaseUrl, UrlError> {
    text.parse()
}

fn parse_in(text: &str, environment: &[(&str, &str)]) -> Result<DatabaseUrl, String> {
    let all = [environment, &[("HOME", "/nowhere")]].concat();
    postgres::parse(text, |name| all.iter().find(|it| it.0 == name).map(|it| it.1.to_owned()))
}

/// Returns the value of an option that the driver gets in this environment.
fn given(text: &str, environment: &[(&str, &str)], key: &str) -> Option<String> {
    let url = parse_in(text, environment).expect(text).connect().unwrap().database_url;
    let values: Vec<_> = url.query_pairs().filter(|(it, _)| it == key).collect();
    assert!(values.len() < 2, "{values:?}");
    values.first().map(|(_, value)| value.to_string())
}

fn tls(text: &str, environment: &[(&str, &str)]) -> Tls {
    parse_in(text, environment).expect(text).server().unwrap().tls.clone()
}

fn mode(text: &str) -> &'static str {
    tls(text, &[]).mode.name()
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
        ("postgres://shop:/secret@host/shop", "%2F"),
        ("postgres://shop:?secret@host/shop", "%3F"),
        ("postgres://shop:]/secret?host=/run", "a port is no number"),
        ("postgres://shop%3Asecret@host/shop", "must not be escaped"),
        ("postgres://host/shop?user=shop;password=secret", "separators"),
        ("postgres://host/shop?password=a&secret=b", "an option is unknown"),
        ("postgres://host/shop?host=u:secret@host", "host must be a name"),
        ("postgres://host/shop?password=a%00secret", "NUL"),
        ("host=db password='secret", "not closed"),
        ("host=db password=a secret", "single quotes"),
        ("postgres://host/shop?sslmode=verify-ca", "needs sslrootcert"),
        ("postgres://host/shop?sslcert=client.pem", "sslkey"),
        ("postgres://host/shop?sslmode=disable&sslnegotiation=direct", "needs TLS"),
        ("postgres://host/shop?ssl_max_protocol_version=TLSv1.1", "at least TLSv1.2"),
        ("postgres://host/shop?require_auth=scram-sha-256", "use sslmode=verify-full"),
        ("postgres://host/shop?service=shop", "file of services"),
        ("postgres://a,b/shop?hostaddr=127.0.0.1", "one address for each host"),
        ("postgres://u:p@host:port/shop", "as in %2F"),
        ("postgres://host/shop?sslmode=maybe", "verify-full"),
        ("postgres://host/shop?sslmode=require&sslrootcert=system", "needs sslmode=verify-full"),
        ("postgres://host/shop?sslmode=allow&sslrootcert=system", "needs sslmode=verify-full"),
        ("postgres://host/shop?sslmode=disable&channel_binding=require", "needs TLS"),
        ("postgres://host/shop?channel_binding=secret", "disable, prefer, require"),
        ("postgres://host/shop?gssencmode=require", "no GSSAPI"),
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
fn a_password_behind_a_wrong_separator_is_refused_and_not_shown() {
    for url in [
        "postgres://shop;hush@db/shop",
        "postgres://shop@hush@db/shop",
        "postgres://shop@db/shop;pwd=hush",
        "sqlite:postgres://shop:hush@db/shop",
    ] {
        assert!(!parse(url).unwrap_err().to_string().contains("hush"), "{url}");
    }
    parse("postgres://shop@server:hush@db/shop").unwrap();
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
    for host in ["localhost", "127.0.0.1", "[::1]"] {
        assert_eq!(mode(&format!("postgres://{host}/shop")), "prefer");
    }
    assert_eq!(mode("postgres://%2Frun%2Fpostgresql/shop"), "disable");
    assert_eq!(mode("postgres:///shop?host=/run/postgresql&sslmode=require"), "disable");
    let elsewhere = tls("postgres://localhost/shop", &[("PGHOSTADDR", "10.0.0.1")]);
    assert_eq!(elsewhere.mode, Mode::VerifyFull);
}

#[test]
fn tls_options_work_as_in_libpq() {
    for (query, environment, expected) in [
        ("", &[("PGSSLMODE", "require")][..], "require"),
        ("", &[("PGSSLMODE", "allow")], "prefer"),
        ("", &[("PGSSLMODE", "")], "verify-full"),
        ("sslmode=require", &[("PGSSLMODE", "disable")], "require"),
        ("ssl=true", &[], "verify-full"),
        ("ssl=false", &[], "disable"),
        ("ssl=true&sslmode=prefer&sslrootcert=ca.pem", &[], "verify-ca"),
        ("sslmode=no-verify&sslrootcert=ca.pem", &[], "require"),
        ("sslmode=prefer&sslnegotiation=direct", &[], "require"),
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
        assert_eq!(tls(&url, environment).mode.name(), expected, "{query}");
    }
    let near = given("postgres://localhost/shop", &[("PGSSLMODE", "require")], "sslmode");
    assert_eq!(near.as_deref(), Some("require"), "the variable also applies to local servers");
    for variable in ["PGSSLMODE", "PGREQUIREAUTH"] {
        let wrong = parse_in("postgres://host/shop", &[(variable, "maybe")]).unwrap_err();
        assert!(wrong.contains(variable), "{wrong}");
    }
}

#[test]
fn only_a_url_that_the_driver_cannot_honour_has_a_tunnel() {
    for (query, needs_tunnel) in [
        ("", false),
        ("sslmode=require", false),
        ("sslmode=prefer&sslrootcert=ca.pem", false),
        ("sslmode=disable&sslcert=a&sslkey=b", false),
        ("sslrootcert=ca.pem", true),
        ("sslrootcert=system", true),
        ("sslrootcert=ca.pem&sslmode=no-verify&channel_binding=require", true),
        ("sslmode=prefer&sslcert=a&sslkey=b", true),
        ("sslcrl=crl.pem", true),
        ("sslsni=0", true),
        ("ssl_min_protocol_version=TLSv1.3", true),
    ] {
        assert_eq!(tls(&format!("postgres://db/shop?{query}"), &[]).needs_tunnel, needs_tunnel);
    }
}

#[test]
fn each_form_of_libpq_gives_its_parts() {
    for (text, password, shown) in [
        ("postgres://u:k@a#b@db/shop", "k@a#b", "u@db/shop"),
        ("postgres://u:100%@db:/shop", "100%", "u@db/shop"),
        ("postgres://db/shop?user=u@tenant&password=a+b@c", "a+b@c", "u@tenant@db/shop"),
        ("postgresql://u:p@/shop?host=/cloudsql/a:b:c", "p", "/shop?host=/cloudsql/a:b:c&user=u"),
        (r"host = db  password='a \' b' user=u dbname=''", "a ' b", "u@db/"),
        ("password=a://b host=db", "a://b", "db/"),
    ] {
        assert_eq!(given(text, &[], "password").as_deref(), Some(password), "{text}");
        assert_eq!(parse(text).unwrap().to_string(), format!("postgres://{shown}"));
    }
    let host = given("postgres:///shop", &[], "host").unwrap();
    assert_eq!(host.starts_with('/'), cfg!(unix), "{host}");
}

#[test]
fn system_authorities_are_a_file_and_need_verify_full() {
    let url = "postgres://localhost/shop?sslrootcert=system";
    let file = tls(url, &[]).authorities.unwrap();
    assert!(std::path::Path::new(&file).is_absolute(), "{file}");
    assert_eq!(mode(url), "verify-full");
    let by_environment = [("PGSSLROOTCERT", "system")];
    assert_eq!(tls("postgres://host/shop", &by_environment).authorities, Some(file));
}

#[test]
fn the_driver_gets_an_ipv6_address_without_brackets() {
    for (url, host, shown) in [
        ("postgres://[::1]/shop", "::1", "postgres://[::1]/shop"),
        ("postgres://[2001:db8::1]:5433/shop", "2001:db8::1", "postgres://[2001:db8::1]:5433/shop"),
        ("postgres:///shop?hostaddr=::1", "::1", "postgres://[::1]/shop"),
    ] {
        assert_eq!(given(url, &[], "host").as_deref(), Some(host));
        assert_eq!(parse(url).unwrap().to_string(), shown);
    }
}

#[test]
fn the_driver_dials_hostaddr_and_verifies_host() {
    for (url, dialled, verified) in [
        ("postgres://name/shop?hostaddr=10.0.0.1", Some("10.0.0.1"), "name"),
        ("postgres:///shop?hostaddr=10.0.0.1", Some("10.0.0.1"), "10.0.0.1"),
        ("postgres://10.0.0.1/shop", Some("10.0.0.1"), "10.0.0.1"),
        ("postgres://name/shop", None, "name"),
    ] {
        assert_eq!(given(url, &[], "hostaddr").as_deref(), dialled, "{url}");
        assert_eq!(given(url, &[], "host").as_deref(), Some(verified), "{url}");
    }
}

#[test]
fn options_without_an_effect_are_accepted_and_not_passed_to_the_driver() {
    let url = "postgres://host/shop?connect_timeout=10&target_session_attrs=any&keepalives=1\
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
