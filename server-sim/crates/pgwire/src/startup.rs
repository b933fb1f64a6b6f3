//! Negotiates TLS and the protocol version, and logs the client in.

use crate::backend::{Acceptor, Backend, CancelKey, Login};
use crate::commands::SessionState;
use crate::error::{Error, Result, code};
use crate::wire::{self, Wire};
use bytes::Buf;
use pgwire::messages::startup::{
    Authentication, BackendKeyData, GssEncRequest, NegotiateProtocolVersion, Password, SecretKey, SslRequest,
    Startup,
};
use std::mem;
use std::sync::Arc;

const CANCEL_REQUEST: i32 = 80877102;
/// The prefix of startup parameters that ask for extensions of the protocol.
const EXTENSION: &str = "_pq_.";

/// The purpose of a connection.
pub(crate) enum Opening {
    Session(Arc<dyn Backend>, Box<SessionState>),
    Cancel(CancelKey),
}

pub(crate) async fn open(wire: &mut Wire, acceptor: &mut dyn Acceptor, key: CancelKey) -> Result<Opening> {
    let mut may_ask_tls = true;
    let mut may_ask_gss = true;
    let mut uses_tls = false;
    loop {
        let packet = wire.receive_startup().await?;
        let mut fields = &packet[..];
        match fields.get_i32() {
            SslRequest::BODY_MAGIC_NUMBER if mem::take(&mut may_ask_tls) => {
                uses_tls = acceptor.offers_tls();
                wire.output.raw(if uses_tls { b"S" } else { b"N" });
                wire.flush().await?;
                if uses_tls {
                    wire.start_tls(acceptor).await?;
                }
            }
            GssEncRequest::BODY_MAGIC_NUMBER if mem::take(&mut may_ask_gss) => {
                wire.output.raw(b"N");
                wire.flush().await?;
            }
            CANCEL_REQUEST if fields.len() == 8 => {
                return Ok(Opening::Cancel(CancelKey {
                    process_id: fields.get_i32(),
                    secret: fields.get_i32(),
                }));
            }
            version if version >> 16 == 3 => {
                return log_in(wire, acceptor, wire::decode(packet, 0)?, key, uses_tls).await;
            }
            version => {
                let (major, minor) = (version >> 16, version & 0xffff);
                let message = format!("unsupported frontend protocol {major}.{minor}: server supports 3.0");
                return Err(Error::new(code::FEATURE_NOT_SUPPORTED, message));
            }
        }
    }
}

async fn log_in(
    wire: &mut Wire,
    acceptor: &mut dyn Acceptor,
    startup: Startup,
    key: CancelKey,
    uses_tls: bool,
) -> Result<Opening> {
    let all = startup.parameters.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let (extensions, parameters): (Vec<_>, Vec<_>) = all.partition(|(name, _)| name.starts_with(EXTENSION));
    if startup.protocol_number_minor > 0 || !extensions.is_empty() {
        let unknown = extensions.iter().map(|(name, _)| name.to_string()).collect();
        wire.output.send(NegotiateProtocolVersion::new(Startup::PROTOCOL_VERSION_3_0, unknown));
    }
    let given =
        |name: &str| startup.parameters.get(name).map(String::as_str).filter(|value| !value.is_empty());
    let user = given("user").ok_or_else(|| {
        Error::new(
            code::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        )
    })?;
    let password = if acceptor.needs_password()? { Some(ask_password(wire).await?) } else { None };
    let database = given("database").unwrap_or(user);
    let login = Login { user, database, password: password.as_deref(), uses_tls, process_id: key.process_id };
    let backend = acceptor.log_in(login).await?;
    wire.output.send(Authentication::Ok);
    let state = SessionState::new(&parameters)?;
    wire.output.send(BackendKeyData::new(key.process_id, SecretKey::I32(key.secret)));
    Ok(Opening::Session(backend, Box::new(state)))
}

async fn ask_password(wire: &mut Wire) -> Result<String> {
    wire.output.send(Authentication::CleartextPassword);
    wire.flush().await?;
    let frame = wire.receive(None).await?;
    if frame.tag != wire::tag::PASSWORD {
        return Err(Error::protocol(format!("expected password response, got message type {}", frame.tag)));
    }
    Ok(wire::decode::<Password>(frame.body?, 1)?.password)
}
