//! The paths of forwarded calls for which the protocol crate has no constant.

pub(crate) const CREATE_QUERY: &str = "/hstream.server.HStreamApi/CreateQuery";
pub(crate) const CREATE_QUERY_WITH_NAMESPACE: &str = "/hstream.server.HStreamApi/CreateQueryWithNamespace";
pub(crate) const TERMINATE_QUERY: &str = "/hstream.server.HStreamApi/TerminateQuery";
pub(crate) const DELETE_QUERY: &str = "/hstream.server.HStreamApi/DeleteQuery";
pub(crate) const DELETE_VIEW: &str = "/hstream.server.HStreamApi/DeleteView";
pub(crate) const DELETE_SUBSCRIPTION: &str = "/hstream.server.HStreamApi/DeleteSubscription";
pub(crate) const EXECUTE_QUERY: &str = "/hstream.server.HStreamApi/ExecuteQuery";
pub(crate) const EXECUTE_VIEW_QUERY_WITH_NAMESPACE: &str =
    "/hstream.server.HStreamApi/ExecuteViewQueryWithNamespace";
pub(crate) const CREATE_CONNECTOR: &str = "/hstream.internal.Node/CreateConnector";
pub(crate) const GET_CONNECTOR_SPEC: &str = "/hstream.internal.Node/GetConnectorSpec";
pub(crate) const GET_CONNECTOR_LOGS: &str = "/hstream.internal.Node/GetConnectorLogs";
pub(crate) const GET_QUERY_PROGRESS: &str = "/hstream.internal.Statistics/GetQueryProgress";
pub(crate) const READ_TABLE_ROWS: &str = "/hstream.internal.TableRows/ReadTableRows";
