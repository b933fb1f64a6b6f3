//! Connectors: programs that copy records between streams and external systems.

pub use hstream_connectors::{
    ConnectorCounters, ConnectorInfo, ConnectorKind, ConnectorStatus, Connectors, ConnectorsStart, Program,
    Registry, SinkLag, registry, units,
};

#[doc(hidden)]
#[allow(deprecated, reason = "released paths")]
pub use {
    hstream_connectors::{Counted, Shown, measure},
    hstream_task::Wanted,
};

#[doc(hidden)]
pub use hstream_connectors::{
    Definition,
    run::{End, Failure},
};
#[doc(hidden)]
pub use hstream_task::{Activity, Progress, Status};

/// Declares the modules that release 0.6 Connectors exported although they are internal.
macro_rules! released {
    ($($name:ident { $($items:item)* })*) => {$(
        #[doc(hidden)]
        #[deprecated(note = "internal to the server; its items may change")]
        #[allow(deprecated, reason = "released paths")]
        pub mod $name { $($items)* }
    )*};
}

released! {
    airbyte { pub use hstream_connectors::airbyte::*; }
    notes { pub use hstream_connectors::notes::*; }
    process { pub use hstream_connectors::process::*; }
    run {
        pub use hstream_connectors::run::*;
        pub use hstream_task::{Position, Positions, Progress, Waiting};
    }
    saved {
        pub use hstream_connectors::TASKS;
        pub use hstream_task::saved::*;
    }
    secrets { pub use hstream_connectors::secrets::*; }
    settings { pub use hstream_connectors::settings::*; }
    sink { pub use hstream_connectors::sink::*; }
    source { pub use hstream_connectors::source::*; }
    task_log { pub use hstream_connectors::task_log::*; }
}
