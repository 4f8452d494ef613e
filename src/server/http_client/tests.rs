//! The client beside servers on loopback that behave as some real ones do.

use std::io::Write as _;
use std::sync::atomic::{AtomicUsize, Ordering};

use flate2::write::GzEncoder;
use http::Method;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls_pki_types::PrivateKeyDer;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::server::connector::Network;
use coffer_sdk::external::{Connector, ExternalRequest, call_once};

/// Runs `serve` for each connection, with its number. Returns the address.
async fn start_server<F: Future<Output = ()> + Send + 'static>(serve: impl Fn(TcpStream, usize) -> F + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for number in 0..usize::MAX {
            let (stream, _) = listener.accept().await.unwrap();
            tokio::spawn(serve(stream, number));
        }
    });
    address
}

async fn has_request(stream: &mut (impl AsyncReadExt + Unpin)) -> bool {
    stream.read(&mut [0; 4096]).await.is_ok_and(|length| length > 0)
}

fn response_with(headers: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 200 OK\r\n{headers}content-length: {}\r\n\r\n", body.len()).as_bytes(), body].concat()
}

fn get(address: &str) -> ExternalRequest {
    ExternalRequest { url: format!("http://{address}/"), ..ExternalRequest::default() }
}

async fn body_of(connector: &dyn Connector, request: ExternalRequest, trust: &TlsTrust) -> Result<Bytes, String> {
    let response = call_once(connector, request, trust).await.map_err(|error| error.0)?;
    // The connection returns to the pool in a task of its own.
    tokio::time::sleep(Duration::from_millis(20)).await;
    Ok(response.body)
}

#[tokio::test]
async fn a_connection_is_reused_only_with_the_same_settings_and_without_a_pinned_address() {
    let address = start_server(async |mut stream, number| {
        while has_request(&mut stream).await {
            stream.write_all(&response_with("", number.to_string().as_bytes())).await.unwrap();
        }
    });
    let (network, address) = (Network::default(), address.await);
    let (usual, insecure) = (TlsTrust::default(), TlsTrust { insecure_skip_verify: true, ..TlsTrust::default() });
    assert_eq!(body_of(&network, get(&address), &usual).await.unwrap(), "0");
    assert_eq!(body_of(&network, get(&address), &usual).await.unwrap(), "0");
    assert_eq!(body_of(&network, get(&address), &insecure).await.unwrap(), "1");
    assert_eq!(body_of(&network, ExternalRequest { at: Some([127, 0, 0, 1].into()), ..get(&address) }, &usual).await.unwrap(), "2");
    let tenant = network.within(AllowedNetworks::Remote).unwrap();
    assert!(body_of(tenant.as_ref(), get(&address), &usual).await.unwrap_err().contains("may not connect"));
}

#[tokio::test]
async fn only_an_idempotent_request_is_repeated_after_the_server_has_closed_its_connection() {
    for (method, is_idempotent, expected) in [(Method::GET, false, 3), (Method::POST, true, 3), (Method::POST, false, 2)] {
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let address = start_server(move |mut stream, _| {
            let counter = counter.clone();
            async move {
                has_request(&mut stream).await;
                counter.fetch_add(1, Ordering::Relaxed);
                stream.write_all(&response_with("", b"ok")).await.unwrap();
                counter.fetch_add(usize::from(has_request(&mut stream).await), Ordering::Relaxed);
            }
        });
        let (network, request) = (Network::default(), ExternalRequest { method, is_idempotent, ..get(&address.await) });
        assert_eq!(body_of(&network, request.clone(), &TlsTrust::default()).await.unwrap(), "ok");
        let second = body_of(&network, request, &TlsTrust::default()).await;
        assert_eq!((second.is_ok(), requests.load(Ordering::Relaxed)), (expected == 3, expected), "{second:?}");
    }
}

#[tokio::test]
async fn gzip_and_many_headers_are_accepted_within_the_limit() {
    let gzip = |bytes: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(bytes).unwrap();
        response_with("content-encoding: gzip\r\n", &encoder.finish().unwrap())
    };
    for (response, expected) in [
        (gzip(b"keys"), Ok("keys")),
        (response_with(&"set-cookie: a=b\r\n".repeat(120), b"keys"), Ok("keys")),
        (gzip(&[0; 1001]), Err("the response has more than 1000 bytes")),
        (response_with("content-encoding: gzip\r\n", b"no gzip, but text"), Err("the response is not valid gzip")),
    ] {
        let address = start_server(move |mut stream, _| {
            let response = response.clone();
            async move {
                has_request(&mut stream).await;
                stream.write_all(&response).await.unwrap();
            }
        });
        let address = address.await;
        for is_direct in [false, true] {
            let request = ExternalRequest { longest: 1000, is_direct, ..get(&address) };
            match (body_of(&Network::default(), request, &TlsTrust::default()).await, expected) {
                (Ok(body), Ok(expected)) => assert_eq!(body, expected),
                (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
                (result, _) => panic!("{result:?} is not {expected:?}"),
            }
        }
    }
}

#[tokio::test]
async fn tls_may_end_without_its_alert_unless_the_body_is_shorter_than_declared() {
    // The certificate is an authority's, as that of `openssl req -x509`.
    let (key, mut params) = (KeyPair::generate().unwrap(), CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let config = rustls::ServerConfig::builder_with_provider(coffer_tls::PROVIDER.clone()).with_safe_default_protocol_versions().unwrap();
    let config = config.with_no_client_auth().with_single_cert(vec![certificate.der().clone()], PrivateKeyDer::from(key)).unwrap();
    let (acceptor, trust) = (TlsAcceptor::from(Arc::new(config)), TlsTrust { authorities: certificate.pem(), ..TlsTrust::default() });
    for (response, is_complete) in [("HTTP/1.1 200 OK\r\n\r\nkeys", true), ("HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nkeys", false)] {
        let acceptor = acceptor.clone();
        let address = start_server(move |stream, _| {
            let accepted = acceptor.accept(stream);
            async move {
                let mut stream = accepted.await.unwrap();
                has_request(&mut stream).await;
                stream.write_all(response.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
            }
        });
        let url = format!("https://{}/", address.await);
        for is_direct in [false, true] {
            let body =
                body_of(&Network::default(), ExternalRequest { url: url.clone(), is_direct, ..ExternalRequest::default() }, &trust).await;
            assert_eq!(body.as_deref().ok(), is_complete.then_some(b"keys".as_slice()), "{body:?}");
        }
    }
}
