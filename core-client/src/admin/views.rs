//! Management and querying of views. A view is the continuously updated result of a query.

use super::{
    names, positive_secs_as_ms,
    queries::{ParsedSql, TaskState},
};
use crate::{
    client::Client,
    cluster::{Resource, Target, unary},
    error::{Error, ErrorKind, Result},
    retry::Operation,
    value::described,
};
use hstreamdb_proto::api::{self, ErrorCode, ResourceType};
use hstreamdb_proto::parse::sql::StatementKind;
use prost_types::Struct;

/// The error class of `ParseSql` for a valid statement that reads no view.
const NO_VIEW: &str = "SQLNotSupportedByParseSQL";

described! {
    /// The definition and the state of a view.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct ViewInfo {
        /// Name, unique in the cluster.
        pub id: String,
        /// State of the query that maintains the view.
        pub state: TaskState,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
        /// The SQL statement.
        pub sql: String,
        /// The column names.
        pub columns: Vec<String>,
        /// The query that maintains the view. Terminate it before you delete the view.
        pub query: String,
    }
}

impl From<api::View> for ViewInfo {
    fn from(view: api::View) -> Self {
        ViewInfo {
            id: view.view_id,
            state: TaskState::from_wire(view.status),
            created_ms: positive_secs_as_ms(view.created_time),
            sql: view.sql,
            columns: view.schema,
            query: view.query_name,
        }
    }
}

fn check(operation: &'static str, id: &str) -> Result<()> {
    names::check(operation, ErrorCode::ViewInvalidObjectIdentifier, id)
}

impl Client {
    /// Lists all views.
    ///
    /// # Errors
    /// `Unimplemented` if the server does not support views, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_views(&self) -> Result<Vec<ViewInfo>> {
        let request = api::ListViewsRequest {};
        let response = unary!(self.cluster, list_views(request), Operation::read("list views"), None).await?;
        Ok(response.views.into_iter().map(ViewInfo::from).collect())
    }

    /// Returns the definition and the state of a view.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` if the name is invalid, and the errors of [`list_views`](Self::list_views).
    pub async fn get_view(&self, id: &str) -> Result<ViewInfo> {
        check("get view", id)?;
        let request = api::GetViewRequest { view_id: id.to_owned() };
        let operation = Operation::read("get view");
        // Any node can serve this from the shared metadata.
        let view = unary!(self.cluster, get_view(request), operation, Some(id)).await?;
        Ok(view.into())
    }

    /// Deletes a view and its query. Terminate the query first.
    ///
    /// # Errors
    /// `NotFound` unless `ignore_missing` is set, `FailedPrecondition` (407) if the query has not been terminated,
    /// `Unimplemented`, `OutcomeUnknown` if the connection broke after the request was sent. With `ignore_missing`,
    /// the client retries instead of returning `OutcomeUnknown`.
    pub async fn delete_view(&self, id: &str, ignore_missing: bool) -> Result<()> {
        check("delete view", id)?;
        let request = api::DeleteViewRequest { view_id: id.to_owned(), ignore_non_exist: ignore_missing };
        // With `ignore_missing`, deleting is idempotent.
        let operation = if ignore_missing {
            Operation::repeatable("delete view")
        } else {
            Operation::once("delete view")
        };
        unary!(self.cluster, delete_view(request), operation, Some(id)).await
    }

    /// Runs a `SELECT` on a view of an upstream server, at the view's owner.
    pub(crate) async fn view_rows(&self, operation: Operation, sql: &str) -> Result<Vec<Struct>> {
        let view = self.view_of(operation, sql).await?;
        let request = api::ExecuteViewQueryRequest { sql: sql.to_owned() };
        let (resource, target) = self.route_to_view(view.as_deref());
        Ok(unary!(self.cluster, execute_view_query(request), operation, resource, target).await?.results)
    }

    /// Whether the statement is a `SELECT` from a view that exists.
    pub(crate) async fn reads_view(&self, sql: &str) -> bool {
        match self.parse_sql(sql).await {
            Ok(ParsedSql::ViewSelect { view }) => self.get_view(&view).await.is_ok(),
            _ => false,
        }
    }

    /// Returns the view that a statement reads, or `None` for a `SELECT` without `FROM`.
    async fn view_of(&self, operation: Operation, sql: &str) -> Result<Option<String>> {
        match self.parse_sql(sql).await {
            Ok(ParsedSql::ViewSelect { view }) => Ok(Some(view)),
            Ok(ParsedSql::Unknown) => Err(Error::new(ErrorKind::InvalidArgument, operation.name)
                .with_message("the statement is not a SELECT from a view")),
            // Any node evaluates a `SELECT` without a view, or refuses it.
            Err(error) if error.message() == NO_VIEW && StatementKind::of(sql).is_query() => Ok(None),
            Err(error) => Err(error.with_operation(operation.name)),
        }
    }

    /// Returns the resource and the target of a read. It targets the view's owner, bypassing the cache. A former owner
    /// would report that the view does not exist, which the client cannot tell from a deleted view.
    fn route_to_view<'a>(&self, view: Option<&'a str>) -> (Option<&'a str>, Target<'a>) {
        let Some(view) = view else { return (None, Target::Any) };
        self.cluster.forget_owner(&Resource::Named(ResourceType::ResView, view.to_owned()));
        (Some(view), Target::Named(ResourceType::ResView, view))
    }
}
