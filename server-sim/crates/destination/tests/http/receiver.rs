//! An HTTP server on a loopback port that records requests and answers as its test says.

use axum::{
    Router,
    body::Bytes,
    http::{HeaderMap, Uri},
    response::Response,
    serve::Listener,
};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Instant,
};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ServerConfig, crypto::ring, pki_types::PrivatePkcs8KeyDer},
    server::TlsStream,
};

/// A request that has arrived.
#[derive(Debug, Clone)]
pub struct Post {
    /// The number of earlier requests.
    pub number: usize,
    pub at: Instant,
    pub uri: Uri,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Post {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }
}

pub struct Receiver {
    pub address: SocketAddr,
    posts: Arc<Mutex<Vec<Post>>>,
    _runtime: Runtime,
}

impl Receiver {
    /// Answers each request at once with a status.
    pub fn with_status(status: impl Fn(&Post) -> u16 + Clone + Send + Sync + 'static) -> Receiver {
        Receiver::start(move |post| std::future::ready(answer(status(&post))))
    }

    pub fn start<F: Future<Output = Response> + Send + 'static>(
        answer: impl Fn(Post) -> F + Clone + Send + Sync + 'static,
    ) -> Receiver {
        Receiver::listen(|socket| socket, answer)
    }

    /// Accepts every request over TLS. Also returns its self-signed certificate for `name`.
    pub fn with_tls(name: &str) -> (Receiver, String) {
        let certified = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certified.cert.der().clone()], key.into())
            .unwrap();
        let listener = |socket| Tls(socket, Arc::new(config).into());
        (Receiver::listen(listener, |_| std::future::ready(answer(204))), certified.cert.pem())
    }

    fn listen<L: Listener<Addr = SocketAddr>, F: Future<Output = Response> + Send + 'static>(
        listener: impl FnOnce(TcpListener) -> L,
        answer: impl Fn(Post) -> F + Clone + Send + Sync + 'static,
    ) -> Receiver {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let socket = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (address, posts) = (socket.local_addr().unwrap(), Arc::new(Mutex::new(Vec::new())));
        let seen = posts.clone();
        let router = Router::new().fallback(move |uri: Uri, headers: HeaderMap, body: Bytes| {
            let mut seen = seen.lock().unwrap();
            let post = Post { number: seen.len(), at: Instant::now(), uri, headers, body };
            seen.push(post.clone());
            answer(post)
        });
        runtime.spawn(axum::serve(listener(socket), router).into_future());
        Receiver { address, posts, _runtime: runtime }
    }

    pub fn url(&self) -> String {
        format!("http://{}/hooks/T0KEN-IN-PATH", self.address)
    }

    pub fn posts(&self) -> Vec<Post> {
        self.posts.lock().unwrap().clone()
    }

    pub fn bodies(&self) -> Vec<String> {
        self.posts().iter().map(|post| post.text().to_owned()).collect()
    }

    pub fn wait_for(&self, count: usize) {
        eventually_blocking("the requests arrive", HANG_TIMEOUT, || {
            self.posts.lock().unwrap().len() >= count
        });
    }
}

pub fn answer(status: u16) -> Response {
    Response::builder().status(status).body(Default::default()).unwrap()
}

struct Tls(TcpListener, TlsAcceptor);

impl Listener for Tls {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Self::Io, SocketAddr) {
        loop {
            let (socket, from) = self.0.accept().await.unwrap();
            if let Ok(stream) = self.1.accept(socket).await {
                return (stream, from);
            }
        }
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}
