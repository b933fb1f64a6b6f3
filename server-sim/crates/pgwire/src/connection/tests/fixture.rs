//! A scripted backend, and a client that summarizes responses.

use crate::types::{Base, PgType};
use crate::*;
use futures::future::{BoxFuture, pending};
use hstreamdb_proto::sql_value::Value;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

pub const MAX_MESSAGE_BYTES: usize = 200_000;

/// Knows `select`, whose rows never end, `follow`, which waits for rows, `insert`, which refuses 0, and
/// `write SECONDS`.
#[derive(Clone, Default)]
pub struct Server {
    /// The size of each batch.
    pub batches: Arc<Mutex<Vec<usize>>>,
    /// Each reservation and open result has a clone.
    held: Arc<Mutex<Arc<()>>>,
    pub draining: CancellationToken,
    pub revoked: CancellationToken,
}

impl Server {
    fn hold(&self) -> Memory {
        Box::new(Arc::clone(&self.held.lock()))
    }

    pub fn held(&self) -> usize {
        Arc::strong_count(&self.held.lock()) - 1
    }
}

impl Acceptor for Server {
    fn offers_tls(&self) -> bool {
        true
    }

    fn start_tls(&mut self, socket: Box<dyn Socket>) -> BoxFuture<'_, std::io::Result<Box<dyn Socket>>> {
        Box::pin(async move { Ok(socket) })
    }

    fn needs_password(&mut self) -> Result<bool> {
        Ok(false)
    }

    fn log_in<'a>(&'a mut self, _: Login<'a>) -> BoxFuture<'a, Result<Arc<dyn Backend>>> {
        Box::pin(async move { Ok(Arc::new(self.clone()) as Arc<dyn Backend>) })
    }

    fn forward_cancel(&mut self, _: CancelKey) -> BoxFuture<'_, ()> {
        Box::pin(async move {})
    }
}

impl Backend for Server {
    fn prepare<'a>(
        &'a self,
        sql: &'a str,
        _: &'a [Option<PgType>],
        _: &'a Settings,
    ) -> BoxFuture<'a, Result<Arc<dyn Statement>>> {
        Box::pin(async move {
            let columns = vec![Column { name: "a".into(), field: Some("a".into()), pg_type: PgType::TEXT }];
            let (kind, tag, parameters, columns) = match sql {
                "select" => (Kind::Read, "SELECT", vec![], columns),
                "follow" => (Kind::Changes, "SELECT", vec![], columns),
                "insert" => (Kind::Insert, "INSERT 0", vec![Base::Int4.into()], vec![]),
                _ => (Kind::Write, "UPDATE", vec![], vec![]),
            };
            let seconds = sql.trim_start_matches("write ").parse().unwrap_or(0);
            let statement = Scripted {
                server: self.clone(),
                description: Description { kind, tag, parameters, columns },
                seconds,
            };
            Ok(Arc::new(statement) as Arc<dyn Statement>)
        })
    }

    fn copy_in<'a>(
        &'a self,
        _: &'a str,
        _: &'a [String],
        _: &'a Settings,
    ) -> BoxFuture<'a, Result<Box<dyn CopyIn>>> {
        Box::pin(async move { Err(Error::new(code::UNDEFINED_TABLE, "no such table")) })
    }

    fn reserve(&self, _: usize) -> BoxFuture<'_, Result<Memory>> {
        Box::pin(async move { Ok(self.hold()) })
    }

    fn retain(&self, _: usize) -> Result<Memory> {
        Ok(self.hold())
    }

    fn ended(&self) -> BoxFuture<'static, Error> {
        let revoked = self.revoked.clone();
        Box::pin(async move {
            revoked.cancelled().await;
            Error::new(code::INVALID_PASSWORD, "revoked")
        })
    }
}

struct Scripted {
    server: Server,
    description: Description,
    seconds: u64,
}

impl Statement for Scripted {
    fn description(&self) -> &Description {
        &self.description
    }

    fn run<'a>(&'a self, _: Parameters, _: &'a Settings) -> BoxFuture<'a, Result<Outcome>> {
        Box::pin(async move {
            tokio::time::sleep(Duration::from_secs(self.seconds)).await;
            Ok(Outcome {
                more: Some(Box::new((self.description.kind, self.server.hold()))),
                ..Outcome::default()
            })
        })
    }

    fn run_many<'a>(
        &'a self,
        sets: &'a [Parameters],
        _: &'a [&'a [Option<PgType>]],
        _: &'a Settings,
    ) -> BoxFuture<'a, Vec<Result<Outcome>>> {
        Box::pin(async move {
            self.server.batches.lock().push(sets.len());
            let valid = sets.iter().take_while(|set| !matches!(set[0], Value::Integer(0)));
            let refusal = Err(Error::new(code::UNIQUE_VIOLATION, "duplicate"));
            valid.map(|_| Ok(Outcome::default())).chain([refusal]).take(sets.len()).collect()
        })
    }
}

impl Pages for (Kind, Memory) {
    fn next(&mut self) -> BoxFuture<'_, Result<Option<Page>>> {
        Box::pin(async move {
            match self.0 {
                Kind::Changes => pending().await,
                _ => Ok(Some(Page { rows: vec![Default::default(); 2], ..Page::default() })),
            }
        })
    }
}

pub struct Client {
    pub socket: DuplexStream,
    pub server: Server,
    pub task: JoinHandle<()>,
    service: Arc<Service>,
    key: CancelKey,
}

impl Client {
    pub fn connect() -> Client {
        let server = Server::default();
        let service = Arc::new(Service::new(MAX_MESSAGE_BYTES, server.draining.clone()));
        let (socket, accepted) = tokio::io::duplex(1 << 20);
        let (serving, mut acceptor) = (service.clone(), server.clone());
        let task = tokio::spawn(async move { serving.serve(Box::new(accepted), &mut acceptor).await });
        Client { socket, server, task, service, key: CancelKey { process_id: 0, secret: 0 } }
    }

    pub async fn log_in() -> Client {
        let mut client = Client::connect();
        assert_eq!(client.ask(&[untagged(b"\0\x03\0\0user\0u\0\0")]).await, "RZ");
        client
    }

    /// Sends messages, and lets the server work until it has to wait.
    pub async fn send(&mut self, messages: &[Vec<u8>]) {
        self.socket.write_all(&messages.concat()).await.unwrap();
        tokio::time::sleep(Duration::from_millis(2)).await;
    }

    pub fn cancel(&self) {
        assert!(!self.service.cancel(CancelKey { secret: !self.key.secret, ..self.key }));
        assert!(self.service.cancel(self.key));
    }

    pub async fn ask(&mut self, messages: &[Vec<u8>]) -> String {
        self.send(messages).await;
        self.response().await
    }

    /// Returns the tags and SQLSTATEs up to ReadyForQuery or the end of the connection.
    pub async fn response(&mut self) -> String {
        let mut summary = String::new();
        while !summary.ends_with('Z')
            && let Ok(tag) = self.socket.read_u8().await
        {
            let mut body = vec![0; self.socket.read_u32().await.unwrap() as usize - 4];
            self.socket.read_exact(&mut body).await.unwrap();
            let number = |at: usize| i32::from_be_bytes(body[at..at + 4].try_into().unwrap());
            match tag {
                b'S' | b'N' => {}
                b'K' => self.key = CancelKey { process_id: number(0), secret: number(4) },
                b'E' => {
                    summary +=
                        &format!("({})", &str::from_utf8(&body).unwrap().split_once("\0C").unwrap().1[..5])
                }
                _ => summary.push(tag.into()),
            }
        }
        summary
    }
}

pub fn untagged(body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

pub fn message(tag: u8, body: &str) -> Vec<u8> {
    [vec![tag], untagged(body.as_bytes())].concat()
}

pub fn query(sql: &str) -> Vec<u8> {
    message(b'Q', &format!("{sql}\0"))
}

pub fn parse(name: &str, sql: &str) -> Vec<u8> {
    message(b'P', &format!("{name}\0{sql}\0\0\0"))
}

/// Binds the unnamed statement to a portal, and fetches three rows.
pub fn open(portal: &str) -> Vec<u8> {
    [message(b'B', &format!("{portal}\0\0\0\0\0\0\0\0")), message(b'E', &format!("{portal}\0\0\0\0\x03"))]
        .concat()
}

/// Binds, describes and executes the unnamed statement, once with each character as its parameter.
pub fn runs(values: &str) -> Vec<u8> {
    let bind = |value| message(b'B', &format!("\0\0\0\0\0\x01\0\0\0\x01{value}\0\0"));
    values
        .chars()
        .flat_map(|value| [bind(value), message(b'D', "P\0"), message(b'E', "\0\0\0\0\0")].concat())
        .collect()
}

pub fn sync() -> Vec<u8> {
    message(b'S', "")
}
