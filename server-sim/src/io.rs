//! Connectors: programs that copy records between streams and external systems.

pub use hstream_connectors::{
    ConnectorCounters, ConnectorInfo, ConnectorKind, ConnectorStatus, Connectors, ConnectorsStart, Program,
    Registry, SinkLag, registry, units,
};
pub use hstream_task::Activity;
