//! The properties of types that several relations of the catalog show.

use hstreamdb_proto::sql_value::pg_type::{Base, ENTRIES, PgType};
use std::collections::BTreeMap;
use std::sync::LazyLock;

/// The columns of `pg_type` that name a function, each with the end of that name, and its OID for arrays.
const FUNCTION_COLUMNS: [(&str, &str, u32); 4] = [
    ("typinput", "in", 750),
    ("typoutput", "out", 751),
    ("typreceive", "recv", 2400),
    ("typsend", "send", 2401),
];
/// The other functions are numbered from here, where PostgreSQL has none.
const FIRST_FUNCTION: u32 = 8000;
pub(super) const DEFAULT_COLLATION: u32 = 100;
pub(super) const C_COLLATION: u32 = 950;
pub(super) const COLLATIONS: [(u32, &str); 2] = [(DEFAULT_COLLATION, "default"), (C_COLLATION, "C")];
/// The operator classes and their families are numbered from here.
const FIRST_OPERATOR_CLASS: u32 = 9000;

pub(super) fn all() -> impl Iterator<Item = PgType> {
    ENTRIES.iter().flat_map(|entry| [entry.oid, entry.array_oid]).filter_map(PgType::listed_by_oid)
}

/// The OID and the name of the function in a column of `pg_type`. Drivers recognise types by these names.
pub(super) fn function(pg_type: PgType, column: &str) -> Option<(u32, String)> {
    let (index, (_, end, array_oid)) = (0..).zip(FUNCTION_COLUMNS).find(|(_, (name, ..))| *name == column)?;
    let Some(base) = scalar(pg_type) else { return Some((array_oid, format!("array_{end}"))) };
    let separator = match base {
        Base::AclItem | Base::Trigger | Base::EventTrigger | Base::Internal
            if matches!(end, "recv" | "send") =>
        {
            return None;
        }
        Base::Json | Base::Jsonb | Base::NodeTree | Base::Numeric | Base::Uuid | Base::Void => "_",
        _ if base.is_only_listed() || matches!(base.entry().category, 'D' | 'T') => "_",
        _ => "",
    };
    Some((FIRST_FUNCTION + 4 * base as u32 + index, format!("{}{separator}{end}", base.entry().name)))
}

/// The rows of `pg_proc`.
pub(super) static FUNCTIONS: LazyLock<BTreeMap<u32, String>> = LazyLock::new(|| {
    all()
        .flat_map(|pg_type| FUNCTION_COLUMNS.map(|(column, ..)| function(pg_type, column)))
        .flatten()
        .collect()
});

/// The base of a type other than an array.
pub(super) fn scalar(pg_type: PgType) -> Option<Base> {
    (pg_type.levels == 0).then_some(pg_type.base)
}

/// The OID of the operator class that orders a type in an index, and the type that the class is declared for.
pub(super) fn operator_class(pg_type: PgType) -> (u32, Base) {
    let base = match scalar(pg_type) {
        Some(Base::VarChar) => Base::Text,
        other => other.unwrap_or(Base::AnyArray),
    };
    (FIRST_OPERATOR_CLASS + base as u32, base)
}

/// The operator classes of the types that a column can have.
pub(super) fn operator_classes() -> BTreeMap<u32, Base> {
    all().map(|pg_type| operator_class(pg_type.column_type().into())).collect()
}

/// `typcategory`
pub(super) fn category(pg_type: PgType) -> char {
    if pg_type.levels > 0 && pg_type.base != Base::Record { 'A' } else { pg_type.base.entry().category }
}

/// `typname`
pub(super) fn name(pg_type: PgType) -> String {
    format!("{}{}", if pg_type.levels == 0 { "" } else { "_" }, pg_type.base.entry().name)
}

pub(super) fn collation(pg_type: PgType) -> u32 {
    match pg_type.base {
        Base::Text | Base::VarChar | Base::BpChar | Base::NodeTree => DEFAULT_COLLATION,
        Base::NDistinct | Base::Dependencies | Base::McvList => DEFAULT_COLLATION,
        Base::Name => C_COLLATION,
        _ => 0,
    }
}

pub(super) fn is_by_value(pg_type: PgType) -> bool {
    (1..=8).contains(&pg_type.length())
}

pub(super) fn storage(pg_type: PgType) -> &'static str {
    match scalar(pg_type) {
        Some(Base::Numeric | Base::Inet) => "m",
        Some(base) if pg_type.length() != -1 || base.vector_element().is_some() => "p",
        _ => "x",
    }
}

pub(super) fn alignment(pg_type: PgType) -> &'static str {
    match scalar(pg_type) {
        _ if pg_type.base.entry().length == 8
            || matches!(pg_type.base, Base::Interval | Base::Record | Base::AnyArray) =>
        {
            "d"
        }
        Some(Base::Bool | Base::Char | Base::Name | Base::Unknown | Base::Uuid | Base::CString) => "c",
        Some(Base::Int2) => "s",
        _ => "i",
    }
}
