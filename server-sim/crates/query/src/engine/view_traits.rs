//! The properties of a view that decide how it can be copied and rebuilt.

/// The planner finds these. They are not stored.
#[derive(Debug, Clone, Default)]
pub struct ViewTraits {
    /// Whether its own operators depend on the time or the order of earlier changes, as `TTL` and `LAST` do.
    pub keeps_history: bool,
    /// The same for its copies of other views.
    pub copies_history: bool,
    /// Whether such a copy has an aggregate that depends on the order of arrival.
    pub copies_arrival_order: bool,
    /// Whether it can differ from its `SELECT` in a way that tables in place of its streams would avoid.
    pub needs_tables: bool,
    /// Whether it joins each record of a stream with the rows that a table or a view has at that time.
    pub looks_up_rows: bool,
    /// Whether this is a query whose results for a record never depend on earlier records of the streams that it names.
    pub is_record_wise: bool,
    /// The prefix of the state entries for its current failures, if it tracks them.
    pub failures_prefix: Option<Vec<u8>>,
}
