//! The properties of types that several relations of the catalog show.

use hstreamdb_proto::sql_value::pg_type::{Base, ENTRIES, PgType};

/// Drivers recognise array types by these two functions.
pub(super) const ARRAY_IN: (u32, &str) = (750, "array_in");
pub(super) const ARRAY_RECV: (u32, &str) = (2400, "array_recv");
pub(super) const DEFAULT_COLLATION: u32 = 100;
pub(super) const C_COLLATION: u32 = 950;

pub(super) fn all() -> impl Iterator<Item = PgType> {
    ENTRIES.iter().flat_map(|entry| [entry.oid, entry.array_oid]).filter_map(PgType::of_oid)
}

/// The base of a type other than an array.
pub(super) fn scalar(pg_type: PgType) -> Option<Base> {
    (pg_type.levels == 0).then_some(pg_type.base)
}

/// `typname`
pub(super) fn name(pg_type: PgType) -> String {
    format!("{}{}", if pg_type.levels == 0 { "" } else { "_" }, pg_type.base.entry().name)
}

pub(super) fn collation(pg_type: PgType) -> u32 {
    match pg_type.base {
        Base::Text | Base::VarChar | Base::BpChar | Base::NodeTree => DEFAULT_COLLATION,
        Base::Name => C_COLLATION,
        _ => 0,
    }
}

pub(super) fn is_by_value(pg_type: PgType) -> bool {
    (1..=8).contains(&pg_type.length())
}

pub(super) fn storage(pg_type: PgType) -> &'static str {
    match scalar(pg_type) {
        Some(Base::Numeric) => "m",
        Some(base) if pg_type.length() != -1 || base.vector_element().is_some() => "p",
        _ => "x",
    }
}

pub(super) fn alignment(pg_type: PgType) -> &'static str {
    match scalar(pg_type) {
        _ if pg_type.base.entry().length == 8 || pg_type.base == Base::Interval => "d",
        Some(Base::Bool | Base::Char | Base::Name | Base::Unknown | Base::Uuid) => "c",
        Some(Base::Int2) => "s",
        _ => "i",
    }
}
