//! Finds the node that serves a call, and sends the call there.
//!
//! | file | job |
//! | --- | --- |
//! | `placement` | the owner of a resource |
//! | `forwarding` | the forwarder of all unary calls |
//! | `call`, `paths` | its interface for code that knows no gRPC |
//! | `remote_result` | the pages of a view read on another node |
//! | `table_rows` | a table's snapshot for a query that begins to follow it |
//! | `peer` | another node: its connection, its liveness probe and its loss |
//! | `origin`, `forwarded_identity` | the metadata and the signed caller of a forwarded call |

pub(crate) mod call;
pub(crate) mod forwarded_identity;
pub(crate) mod forwarding;
pub(crate) mod origin;
pub(crate) mod paths;
pub(crate) mod peer;
pub(crate) mod placement;
pub(crate) mod remote_result;
pub(crate) mod table_rows;
