//! Management of continuous queries.

use super::{names, positive_secs_as_ms};
use crate::{
    client::Client,
    cluster::{Target, unary},
    error::Result,
    retry::Operation,
    value::{described, words},
};
use hstreamdb_proto::api::{self, ErrorCode, ResourceType};

const CREATE_QUERY: Operation = Operation::sql_write("create query");

/// The state of a query, or of the query that maintains a view.
#[non_exhaustive]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TaskState {
    /// Starting.
    Creating,
    /// Running.
    Running,
    /// Stopped by an error. The query can be resumed.
    Aborted,
    /// Paused.
    Paused,
    /// Resuming.
    Resuming,
    /// Terminated on request. The query can be deleted.
    Terminated,
    /// The server does not know the state, or this client version does not know the number.
    Unknown(i32),
}

impl TaskState {
    pub(super) fn from_wire(number: i32) -> Self {
        match api::TaskStatusPb::try_from(number) {
            Ok(api::TaskStatusPb::TaskCreating) => TaskState::Creating,
            Ok(api::TaskStatusPb::TaskRunning) => TaskState::Running,
            Ok(api::TaskStatusPb::TaskAborted) => TaskState::Aborted,
            Ok(api::TaskStatusPb::TaskPaused) => TaskState::Paused,
            Ok(api::TaskStatusPb::TaskResuming) => TaskState::Resuming,
            Ok(api::TaskStatusPb::TaskTerminated) => TaskState::Terminated,
            Ok(api::TaskStatusPb::TaskUnknown) | Err(_) => TaskState::Unknown(number),
        }
    }

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            TaskState::Creating => "creating",
            TaskState::Running => "running",
            TaskState::Aborted => "aborted",
            TaskState::Paused => "paused",
            TaskState::Resuming => "resuming",
            TaskState::Terminated => "terminated",
            TaskState::Unknown(_) => "unknown",
        }
    }
}

/// The kind of output that a query produces.
#[non_exhaustive]
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum QueryKind {
    /// Records of a stream: `CREATE STREAM … AS`, `INSERT INTO … SELECT`.
    Stream,
    /// A view: `CREATE VIEW … AS`.
    View,
    /// A kind that this client version does not know.
    Unknown(i32),
}

impl QueryKind {
    fn from_wire(number: i32) -> Self {
        match api::QueryType::try_from(number) {
            Ok(api::QueryType::CreateStreamAs) => QueryKind::Stream,
            Ok(api::QueryType::CreateViewAs) => QueryKind::View,
            Err(_) => QueryKind::Unknown(number),
        }
    }

    /// Returns the name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            QueryKind::Stream => "stream",
            QueryKind::View => "view",
            QueryKind::Unknown(_) => "unknown",
        }
    }
}

words! {
    TaskState: &["creating", "running", "aborted", "paused", "resuming", "terminated", "unknown"];
    QueryKind: &["stream", "view", "unknown"];
}

described! {
    /// The definition and the state of a query.
    #[non_exhaustive]
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct QueryInfo {
        /// Name, unique in the cluster.
        pub id: String,
        /// The current state.
        pub state: TaskState,
        /// Creation time in milliseconds since the Unix epoch, if the server reports it.
        pub created_ms: Option<i64>,
        /// The SQL statement.
        pub sql: String,
        /// The streams that the query reads.
        pub sources: Vec<String>,
        /// The stream or view that the query writes to.
        pub result: String,
        /// Whether the query writes to a stream or a view.
        pub kind: QueryKind,
        /// Id of the node that runs the query.
        pub node_id: u32,
    }
}

impl From<api::Query> for QueryInfo {
    fn from(query: api::Query) -> Self {
        QueryInfo {
            id: query.id,
            state: TaskState::from_wire(query.status),
            created_ms: positive_secs_as_ms(query.created_time),
            sql: query.query_text,
            sources: query.sources,
            result: query.result_name,
            kind: QueryKind::from_wire(query.r#type),
            node_id: query.node_id,
        }
    }
}

/// The kind of a SQL statement, as the server parsed it.
#[non_exhaustive]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParsedSql {
    /// A `SELECT` from a view. Run it with [`Client::execute`].
    ViewSelect {
        /// The view's name.
        view: String,
    },
    /// A kind of statement that this client version does not know.
    Unknown,
}

fn check(operation: &'static str, id: &str) -> Result<()> {
    names::check(operation, ErrorCode::QueryInvalidObjectIdentifier, id)
}

fn owner(id: &str) -> Target<'_> {
    Target::Named(ResourceType::ResQuery, id)
}

impl Client {
    /// Starts a continuous query, which runs until it is terminated. It includes the stored records, unless it has
    /// `WITH (START = LATEST)` or runs on an upstream server.
    ///
    /// Prefer [`execute`](Self::execute), unless you need to choose the query's name.
    ///
    /// `sql` is `CREATE STREAM … AS SELECT …`, `INSERT INTO … SELECT …` or `CREATE VIEW … AS SELECT …`.
    ///
    /// # Errors
    /// - `AlreadyExists` if the query (401), its stream (201) or its view (501) exists.
    /// - `InvalidArgument` if the name (404) or the statement (402) is invalid.
    /// - `NotFound` (200) if a source stream does not exist.
    /// - `FailedPrecondition` if the statement does not define a continuous query.
    /// - `Unimplemented` if the server does not support queries.
    /// - `OutcomeUnknown` if the connection broke after the request was sent. The client does not retry; check with
    ///   [`get_query`](Self::get_query).
    pub async fn create_query(&self, name: &str, sql: &str) -> Result<QueryInfo> {
        check("create query", name)?;
        let request = api::CreateQueryRequest { sql: sql.to_owned(), query_name: name.to_owned() };
        let query =
            unary!(self.cluster, create_query(request), CREATE_QUERY, Some(name), owner(name)).await?;
        Ok(query.into())
    }

    /// Like [`create_query`](Self::create_query), but prefixes every name in the statement with `namespace` to keep
    /// tenants apart.
    ///
    /// # Errors
    /// As [`create_query`](Self::create_query).
    pub async fn create_query_with_namespace(
        &self,
        name: &str,
        sql: &str,
        namespace: &str,
    ) -> Result<QueryInfo> {
        check("create query", name)?;
        let request = api::CreateQueryWithNamespaceRequest {
            sql: sql.to_owned(),
            query_name: name.to_owned(),
            namespace: namespace.to_owned(),
        };
        let query =
            unary!(self.cluster, create_query_with_namespace(request), CREATE_QUERY, Some(name), owner(name))
                .await?;
        Ok(query.into())
    }

    /// Lists all queries, including those that maintain views.
    ///
    /// # Errors
    /// `Unimplemented` if the server does not support queries, `Unavailable`, `Timeout`, `Closed`.
    pub async fn list_queries(&self) -> Result<Vec<QueryInfo>> {
        let request = api::ListQueriesRequest {};
        let response =
            unary!(self.cluster, list_queries(request), Operation::read("list queries"), None).await?;
        Ok(response.queries.into_iter().map(QueryInfo::from).collect())
    }

    /// Returns the definition and the state of a query.
    ///
    /// # Errors
    /// `NotFound`, `InvalidArgument` if the name is invalid, and the errors of [`list_queries`](Self::list_queries).
    pub async fn get_query(&self, id: &str) -> Result<QueryInfo> {
        check("get query", id)?;
        let request = api::GetQueryRequest { id: id.to_owned() };
        let operation = Operation::read("get query");
        let query = unary!(self.cluster, get_query(request), operation, Some(id), owner(id)).await?;
        Ok(query.into())
    }

    /// Terminates a query. It is still listed until it is deleted.
    ///
    /// # Errors
    /// `NotFound`, `FailedPrecondition` if the query is not running (406) or is already terminated (408),
    /// `Unimplemented`, `OutcomeUnknown` as for [`create_query`](Self::create_query).
    pub async fn terminate_query(&self, id: &str) -> Result<()> {
        check("terminate query", id)?;
        let request = api::TerminateQueryRequest { query_id: id.to_owned() };
        let operation = Operation::once("terminate query");
        unary!(self.cluster, terminate_query(request), operation, Some(id), owner(id)).await
    }

    /// Pauses a query. Upstream servers do not support this; they can only terminate a query.
    ///
    /// # Errors
    /// As [`terminate_query`](Self::terminate_query).
    pub async fn pause_query(&self, id: &str) -> Result<()> {
        check("pause query", id)?;
        let request = api::PauseQueryRequest { id: id.to_owned() };
        let operation = Operation::once("pause query");
        unary!(self.cluster, pause_query(request), operation, Some(id), owner(id)).await
    }

    /// Resumes a paused or failed query.
    ///
    /// With upstream servers, check the query's state first. They would start a second instance of a running query,
    /// which writes every result twice.
    ///
    /// # Errors
    /// As [`terminate_query`](Self::terminate_query). Also `NotFound` (200) if a source stream has been deleted.
    pub async fn resume_query(&self, id: &str) -> Result<()> {
        check("resume query", id)?;
        let request = api::ResumeQueryRequest { id: id.to_owned() };
        let operation = Operation::once("resume query");
        unary!(self.cluster, resume_query(request), operation, Some(id), owner(id)).await
    }

    /// Deletes a query that has ended. Its result stream is kept.
    ///
    /// # Errors
    /// `NotFound`, `FailedPrecondition` if the query has not ended (407) or maintains a view (403; delete the view
    /// instead), `Unimplemented`, `OutcomeUnknown` as for [`create_query`](Self::create_query).
    pub async fn delete_query(&self, id: &str) -> Result<()> {
        check("delete query", id)?;
        let request = api::DeleteQueryRequest { id: id.to_owned() };
        let operation = Operation::once("delete query");
        unary!(self.cluster, delete_query(request), operation, Some(id), owner(id)).await
    }

    /// Asks the server to parse and classify a statement.
    ///
    /// # Errors
    /// `InvalidArgument` if the text is not valid SQL (402) or not a `SELECT` from a view, `Unimplemented`,
    /// `Unavailable`, `Timeout`, `Closed`.
    pub async fn parse_sql(&self, sql: &str) -> Result<ParsedSql> {
        let request = api::ParseSqlRequest { sql: sql.to_owned() };
        let response = unary!(self.cluster, parse_sql(request), Operation::read("parse sql"), None).await?;
        Ok(match response.sql {
            Some(api::parse_sql_response::Sql::EvqSql(select)) => ParsedSql::ViewSelect { view: select.view },
            None => ParsedSql::Unknown,
        })
    }
}
