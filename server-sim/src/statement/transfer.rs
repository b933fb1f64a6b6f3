//! `ALTER … OWNER TO`.

use super::outcome::Reply;
use crate::auth::Principal;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::connector;
use crate::operations::detached::run_detached;
use crate::operations::query::queries;
use hstream_query::engine::Kind;

/// Transfers a query, a view, a table or a connector that this node serves. Without a `token`, the caller takes it.
pub(super) async fn set_owner(
    node: &Access,
    kind: Kind,
    name: String,
    token: Option<String>,
) -> Result<Reply> {
    let owner = new_owner(node, token.as_deref())?;
    let id = match kind {
        Kind::Stream => return Err(ServerError::plain(Code::InvalidArgument, "a stream has no owner")),
        Kind::Connector => connector::to_change(node, &name).await.map(|()| name)?,
        Kind::View => queries(node)?.view(&name).await?.id.clone(),
        Kind::Query => name,
    };
    let transferred = run_detached(node, async move |node| {
        let stored = match kind {
            Kind::Connector => {
                node.connector(&id).await?.connectors.transfer(node.caller(), &id, &owner).await?
            }
            _ => queries(&node)?.transfer(node.caller(), &id, &owner).await?,
        };
        Ok(Reply::row("owner", stored))
    });
    transferred.await
}

/// Only a token with all rights may name another one. Any other could make its work outlive its own revocation.
fn new_owner(node: &Access, token: Option<&str>) -> Result<Principal> {
    let caller = node.caller();
    let Some(token) = token.filter(|token| *token != caller.name()) else { return Ok(caller.clone()) };
    if !caller.rights().are_all() {
        let text = format!(
            "{} may not give work to another token, which needs the right \"all\"; the new owner can take it with \
             OWNER TO CURRENT_USER",
            caller.name()
        );
        return Err(ServerError::new(Class::PermissionDenied, text));
    }
    let rights = node.as_server().queries.context().tokens.rights_of(token);
    let unknown = || ServerError::plain(Code::InvalidArgument, format!("there is no token named {token}"));
    rights.map(|rights| Principal::new(token, rights)).ok_or_else(unknown)
}
