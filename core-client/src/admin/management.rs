//! Makes the typed management calls.

use crate::{
    client::Client,
    cluster::Target,
    error::{Error, ErrorKind, Result},
    retry::Operation,
};
use hstreamdb_proto::{management::ManagementCall, parse::name};

impl Client {
    /// Makes a management call. `name` is the name of its resource, or a prefix of names.
    ///
    /// # Errors
    /// `InvalidArgument` for a malformed name, `Unimplemented` on an upstream server, or the call's own errors.
    pub(super) async fn manage<C: ManagementCall>(
        &self,
        operation: Operation,
        name: Option<&str>,
        target: Target<'_>,
        request: C,
    ) -> Result<C::Response> {
        if let Some(name) = name
            && let Err(bad) = name::check(name)
        {
            let error = Error::new(ErrorKind::InvalidArgument, operation.name).with_resource(name);
            return Err(error.with_message(bad.to_string()));
        }
        self.cluster.call_extension(operation, name, target, C::PATH, request).await
    }
}
