use std::collections::BTreeMap;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTracePartialSuccess;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::{RootCertStore, ServerConfig};

use super::*;
use crate::certificates::CertificateFiles;
use crate::environment::Environment;

#[test]
fn rejected_spans_are_read_from_the_response() {
    let answer = |rejected_spans| {
        let error_message = "too old".into();
        let partial_success = Some(ExportTracePartialSuccess { rejected_spans, error_message });
        ExportTraceServiceResponse { partial_success }.encode_to_vec()
    };
    let protobuf = b"application/x-protobuf";
    let some = rejected(protobuf, &answer(3)).unwrap();
    assert_eq!((some.spans, &*some.why), (3, "the collector rejected 3 spans: too old"));
    for (kind, none) in [(&protobuf[..], answer(0)), (protobuf, Vec::new()), (b"", b"{}".to_vec())]
    {
        assert_eq!(rejected(kind, &none), None);
    }
    assert_eq!(rejected(b"text/html; charset=utf-8", b"<html>").unwrap().spans, usize::MAX);
}

#[tokio::test]
async fn certificate_variables_allow_mutual_tls_with_a_private_authority() {
    let server = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let program = rcgen::generate_simple_self_signed(["program".to_owned()]).unwrap();
    let provider = Arc::new(default_provider());
    let mut programs = RootCertStore::empty();
    programs.add(program.cert.der().clone()).unwrap();
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(programs), provider.clone());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(
            vec![server.cert.der().clone()],
            PrivateKeyDer::try_from(server.signing_key.serialize_der()).unwrap(),
        )
        .unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}/v1/traces", listener.local_addr().unwrap());
    let collector = tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let accepted = TlsAcceptor::from(Arc::new(config.clone())).accept(stream).await;
            let Ok(mut stream) = accepted else { continue };
            if stream.read(&mut [0; 1024]).await.is_ok_and(|bytes| bytes > 0) {
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n";
                stream.write_all(answer).await.unwrap();
            }
        }
    });

    let directory = tempfile::tempdir().unwrap();
    let file = |name: &'static str, content: String| {
        let path = directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        (name, path.to_str().unwrap().to_owned())
    };
    let variables = BTreeMap::from([
        file("OTEL_EXPORTER_OTLP_CERTIFICATE", server.cert.pem()),
        file("OTEL_EXPORTER_OTLP_CLIENT_KEY", program.signing_key.serialize_pem()),
        file("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", program.cert.pem()),
    ]);
    let files = Environment::read(|name| variables.get(name).cloned()).unwrap().certificates;
    let send = async |files: &CertificateFiles| {
        let mut ignored = Vec::new();
        let certificates = files.read(&mut ignored);
        let client = Client::new(certificates, Arc::default()).unwrap();
        let request = Request::post(url.as_str()).body(Bytes::new()).unwrap();
        let sent = tokio::task::spawn_blocking(move || client.send(request).is_ok());
        (sent.await.unwrap(), ignored)
    };
    assert_eq!(send(&files).await, (true, Vec::new()));
    assert!(
        !send(&CertificateFiles::default()).await.0,
        "an unknown certificate authority is refused"
    );
    let missing = Some(("authorities", "secret".to_owned()));
    let (is_sent, ignored) = send(&CertificateFiles { authorities: missing, ..files }).await;
    assert!(
        !is_sent && ignored[0].starts_with("authorities: ") && !ignored[0].contains("secret"),
        "{ignored:?}"
    );
    collector.abort();
}
