//! Loopback ports that lead other programs to the in-memory servers of a test.

use std::error::Error;
use std::io::read_to_string;
use std::sync::Arc;

use flate2::read::GzDecoder;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::header::{CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue, TRANSFER_ENCODING};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;

use coffer_sdk::external::{ConnectionStream, Connector, ExternalRequest, TlsTrust, call_once};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Authority = CertifiedIssuer<'static, KeyPair>;

/// Serves connections to a free port until the test's runtime stops. Returns the port.
pub async fn listen<F: Future<Output: Send> + Send + 'static>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    port
}

/// Starts a proxy that terminates TLS and reaches only the servers of `connector`. Returns its port and its CA certificate.
pub async fn start(connector: Arc<dyn Connector>) -> (u16, String) {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Test CA");
    let authority = Arc::new(Authority::self_signed(params, KeyPair::generate().unwrap()).unwrap());
    let certificate = authority.pem();
    (listen(move |stream| accept(stream, connector.clone(), authority.clone())).await, certificate)
}

async fn accept(client: TcpStream, connector: Arc<dyn Connector>, authority: Arc<Authority>) -> Result<()> {
    let (mut client, mut head) = (BufReader::new(client), String::new());
    if !client.fill_buf().await?.starts_with(b"CONNECT") {
        return serve(client, "", &*connector).await;
    }
    while client.read_line(&mut head).await? > "\r\n".len() {}
    let (host, port) = head.split(' ').nth(1).and_then(|target| target.split_once(':')).unwrap();
    client.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;

    let key = KeyPair::generate()?;
    let certificate = CertificateParams::new([host.to_owned()])?.signed_by(&key, &authority)?;
    let config = ServerConfig::builder_with_provider(default_provider().into()).with_safe_default_protocol_versions()?;
    let config = config.with_no_client_auth().with_single_cert(vec![certificate.into()], key.serialize_der().try_into()?)?;
    let client = TlsAcceptor::from(Arc::new(config)).accept(client).await?;
    serve(client, &format!("https://{host}:{port}"), &*connector).await
}

async fn serve(client: impl ConnectionStream, origin: &str, connector: &dyn Connector) -> Result<()> {
    let service = service_fn(|request| forward(request, origin, connector));
    Ok(http1::Builder::new().serve_connection(TokioIo::new(client), service).await?)
}

/// Also decompresses the request and sets the response's media type, which the in-memory servers don't.
async fn forward(request: Request<Incoming>, origin: &str, connector: &dyn Connector) -> Result<Response<Full<Bytes>>> {
    let (mut head, body) = request.into_parts();
    let (url, mut body) = (format!("{origin}{}", head.uri), body.collect().await?.to_bytes());
    let [encoding, ..] = [CONTENT_ENCODING, CONTENT_LENGTH, TRANSFER_ENCODING].map(|name| head.headers.remove(name));
    if encoding.is_some() {
        body = read_to_string(GzDecoder::new(&*body))?.into();
    }
    println!("{} {url}", head.method);
    let headers = head.headers.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
    let request = ExternalRequest { method: head.method, url, headers, body, ..ExternalRequest::default() };
    let mut upstream = call_once(connector, request, &TlsTrust::default()).await?;
    let media_type = if upstream.body.starts_with(b"<") { "text/xml" } else { "application/json" };
    upstream.headers.entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(media_type));
    let mut response = Response::builder().status(upstream.status).body(Full::new(upstream.body))?;
    *response.headers_mut() = upstream.headers;
    Ok(response)
}
