//! Emulates upstream clients that cannot run here. Each test replays a client's calls over raw gRPC, with the
//! metadata, deadlines and parsing that it depends on.

mod erlang;
mod go;
mod java;
mod rust;

use crate::support::Client;
use tonic::transport::Channel;

/// Connects with the client's user agent prepended to the transport's.
async fn connect_as(port: u16, agent: &'static str) -> Client {
    let channel =
        Channel::from_shared(format!("http://127.0.0.1:{port}")).unwrap().user_agent(agent).unwrap();
    Client::new(channel.connect().await.expect("server accepts"))
}
