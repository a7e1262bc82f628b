use super::*;

fn read(variables: &[(&str, &str)]) -> Environment {
    refused(variables).unwrap()
}

fn refused(variables: &[(&str, &str)]) -> Result<Environment, TelemetryError> {
    Environment::read(|name| {
        variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    })
}

#[test]
fn unset_and_empty_variables_have_no_effect() {
    assert_eq!(read(&[]), Environment::default());
    let empty = [("OTEL_TRACES_SAMPLER", ""), ("OTEL_EXPORTER_OTLP_ENDPOINT", " ")];
    assert_eq!(read(&empty), Environment::default());
}

#[test]
fn each_standard_sampler_is_supported() {
    let sampling = |name, argument| {
        let variables = [("OTEL_TRACES_SAMPLER", name), ("OTEL_TRACES_SAMPLER_ARG", argument)];
        read(&variables).sampling.map(|it| (it.ratio, it.is_parent_based)).unwrap()
    };
    assert_eq!(sampling("always_on", ""), (1.0, false));
    assert_eq!(sampling("always_off", "0.5"), (0.0, false));
    assert_eq!(sampling("traceidratio", "0.25"), (0.25, false));
    assert_eq!(sampling("parentbased_always_on", ""), (1.0, true));
    assert_eq!(sampling("ParentBased_Always_Off", ""), (0.0, true));
    assert_eq!(sampling("parentbased_traceidratio", ""), (1.0, true));
}

#[test]
fn the_endpoint_for_traces_takes_precedence_over_the_general_one() {
    let all = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://all:4318/");
    let endpoint = |variables: &[_]| read(variables).endpoint.unwrap().to_string();
    assert_eq!(endpoint(&[all]), "http://all:4318/v1/traces");
    let traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "https://traces/mine");
    assert_eq!(endpoint(&[all, traces]), "https://traces/mine");
}

#[test]
fn invalid_values_are_ignored_with_a_warning() {
    for (name, value) in [
        ("OTEL_SDK_DISABLED", "1"),
        ("OTEL_TRACES_SAMPLER", "xray"),
        ("OTEL_TRACES_SAMPLER", "parentbased_jaeger_remote"),
        ("OTEL_TRACES_EXPORTER", "zipkin"),
        ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/json"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
        ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
        ("OTEL_BSP_MAX_QUEUE_SIZE", "0"),
        ("OTEL_RESOURCE_ATTRIBUTES", "shop"),
    ] {
        let mut environment = read(&[(name, value)]);
        let ignored = std::mem::take(&mut environment.ignored);
        assert!(ignored[0].starts_with(&format!("{name}={value}: expected ")), "{ignored:?}");
        assert_eq!((ignored.len(), environment), (1, Environment::default()));
    }
    for ratio in ["1.5", "-0.1", "NaN", "half"] {
        let variables =
            [("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", ratio)];
        let environment = read(&variables);
        assert_eq!(
            environment.sampling,
            Some(Sampling { ratio: 1.0, is_parent_based: false }),
            "{ratio}"
        );
        assert_eq!(environment.ignored.len(), 1);
    }
}

#[test]
fn an_endpoint_that_is_not_a_url_is_an_error_that_names_the_variable() {
    let why = refused(&[("OTEL_EXPORTER_OTLP_ENDPOINT", "localhost")]).unwrap_err().to_string();
    assert!(why.starts_with("OTEL_EXPORTER_OTLP_ENDPOINT: expected "), "{why}");
}

#[test]
fn a_timeout_of_zero_means_no_limit() {
    let zero = read(&[("OTEL_EXPORTER_OTLP_TIMEOUT", "0")]);
    assert_eq!((zero.export_within, zero.ignored.len()), (Some(UNLIMITED), 0));
}

#[test]
fn when_telemetry_is_off_other_variables_are_not_read() {
    let odd = [("OTEL_EXPORTER_OTLP_ENDPOINT", "?"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")];
    for off in [("OTEL_SDK_DISABLED", "TRUE"), ("OTEL_TRACES_EXPORTER", "none")] {
        let wanted = Environment { is_disabled: true, ..Environment::default() };
        assert_eq!(read(&[off, odd[0], odd[1]]), wanted);
    }
}

#[test]
fn the_service_name_variable_overrides_the_resource_attribute() {
    let variables = [
        ("OTEL_RESOURCE_ATTRIBUTES", "host.name=a, service.name=one,note=1%2C2"),
        ("OTEL_SERVICE_NAME", "two"),
    ];
    let wanted =
        [("host.name", "a"), ("service.name", "one"), ("note", "1,2"), ("service.name", "two")];
    let wanted = wanted.map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(read(&variables).attributes, wanted);
}
