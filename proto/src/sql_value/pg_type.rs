//! PostgreSQL's types and their OIDs, as the PostgreSQL port and its catalog announce them.

use super::types::{ColumnType, Scalar};
use std::fmt;

/// PostgreSQL adds the size of a length word to the modifiers of strings and decimals.
const MODIFIER_OFFSET: i32 = 4;

/// The row of a type in `pg_type`.
#[derive(Debug)]
pub struct Entry {
    pub base: Base,
    pub oid: u32,
    /// 0 if the type has no arrays.
    pub array_oid: u32,
    /// `typname`. That of the array type has a leading underscore.
    pub name: &'static str,
    /// The name that `format_type` returns.
    pub sql_name: &'static str,
    /// `typlen`: negative if the size varies.
    pub length: i16,
    /// `typcategory`.
    pub category: char,
    /// The declared type that holds its values, or the elements of a vector.
    pub scalar: Scalar,
}

macro_rules! types {
    ($($base:ident $oid:literal $array:literal $name:literal $sql:literal $length:literal $category:literal $scalar:expr;)*) => {
        /// A PostgreSQL type other than an array.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        pub enum Base { $($base),* }

        /// All types, in the order of [`Base`].
        pub static ENTRIES: &[Entry] = &[$(Entry {
            base: Base::$base, oid: $oid, array_oid: $array, name: $name, sql_name: $sql, length: $length,
            category: $category, scalar: $scalar,
        }),*];
    };
}

types! {
    Bool 16 1000 "bool" "boolean" 1 'B' Scalar::Boolean;
    Bytea 17 1001 "bytea" "bytea" -1 'U' Scalar::Bytes;
    Char 18 1002 "char" "\"char\"" 1 'Z' Scalar::Text;
    Name 19 1003 "name" "name" 64 'S' Scalar::Text;
    Int8 20 1016 "int8" "bigint" 8 'N' Scalar::BigInt;
    Int2 21 1005 "int2" "smallint" 2 'N' Scalar::SmallInt;
    Int2Vector 22 1006 "int2vector" "int2vector" -1 'A' Scalar::SmallInt;
    Int4 23 1007 "int4" "integer" 4 'N' Scalar::Integer;
    RegProc 24 1008 "regproc" "regproc" 4 'N' Scalar::Text;
    Text 25 1009 "text" "text" -1 'S' Scalar::Text;
    Oid 26 1028 "oid" "oid" 4 'N' Scalar::BigInt;
    Xid 28 1011 "xid" "xid" 4 'U' Scalar::BigInt;
    OidVector 30 1013 "oidvector" "oidvector" -1 'A' Scalar::BigInt;
    Json 114 199 "json" "json" -1 'U' Scalar::Json;
    NodeTree 194 0 "pg_node_tree" "pg_node_tree" -1 'Z' Scalar::Text;
    Float4 700 1021 "float4" "real" 4 'N' Scalar::Real;
    Float8 701 1022 "float8" "double precision" 8 'N' Scalar::Double;
    Unknown 705 0 "unknown" "unknown" -2 'X' Scalar::Text;
    AclItem 1033 1034 "aclitem" "aclitem" 12 'U' Scalar::Text;
    BpChar 1042 1014 "bpchar" "character" -1 'S' Scalar::Char(u32::MAX);
    VarChar 1043 1015 "varchar" "character varying" -1 'S' Scalar::Text;
    Date 1082 1182 "date" "date" 4 'D' Scalar::Date;
    Time 1083 1183 "time" "time without time zone" 8 'D' Scalar::Time;
    Timestamp 1114 1115 "timestamp" "timestamp without time zone" 8 'D' Scalar::Timestamp;
    TimestampTz 1184 1185 "timestamptz" "timestamp with time zone" 8 'D' Scalar::TimestampTz;
    Interval 1186 1187 "interval" "interval" 16 'T' Scalar::Interval;
    Numeric 1700 1231 "numeric" "numeric" -1 'N' Scalar::Numeric;
    RegClass 2205 2210 "regclass" "regclass" 4 'N' Scalar::Text;
    RegType 2206 2211 "regtype" "regtype" 4 'N' Scalar::Text;
    Void 2278 0 "void" "void" 4 'P' Scalar::Text;
    Uuid 2950 2951 "uuid" "uuid" 16 'U' Scalar::Uuid;
    Jsonb 3802 3807 "jsonb" "jsonb" -1 'U' Scalar::Json;
    RegNamespace 4089 4090 "regnamespace" "regnamespace" 4 'N' Scalar::Text;
    RegRole 4096 4097 "regrole" "regrole" 4 'N' Scalar::Text;
    // From here on, see `Base::is_only_listed`.
    Inet 869 1041 "inet" "inet" -1 'I' Scalar::Text;
    Record 2249 2287 "record" "record" -1 'P' Scalar::Text;
    CString 2275 1263 "cstring" "cstring" -2 'P' Scalar::Text;
    AnyArray 2277 0 "anyarray" "anyarray" -1 'P' Scalar::Text;
    Trigger 2279 0 "trigger" "trigger" 4 'P' Scalar::Text;
    Internal 2281 0 "internal" "internal" 8 'P' Scalar::Text;
    Lsn 3220 3221 "pg_lsn" "pg_lsn" 8 'U' Scalar::Text;
    NDistinct 3361 0 "pg_ndistinct" "pg_ndistinct" -1 'Z' Scalar::Text;
    Dependencies 3402 0 "pg_dependencies" "pg_dependencies" -1 'Z' Scalar::Text;
    EventTrigger 3838 0 "event_trigger" "event_trigger" 4 'P' Scalar::Text;
    McvList 5017 0 "pg_mcv_list" "pg_mcv_list" -1 'Z' Scalar::Text;
}

impl Base {
    #[inline]
    pub fn entry(self) -> &'static Entry {
        &ENTRIES[self as usize]
    }

    /// Whether the type exists only for the catalog, where its columns are NULL. No cast or parameter can have it.
    pub fn is_only_listed(self) -> bool {
        self as usize >= Base::Inet as usize
    }

    /// Whether a value is an OID that is shown as the name of its object.
    pub fn is_reference(self) -> bool {
        matches!(self, Base::RegClass | Base::RegType | Base::RegProc | Base::RegNamespace | Base::RegRole)
    }

    /// The declared type that holds the values within an expression.
    pub fn held_as(self) -> Scalar {
        if self.is_reference() { Scalar::BigInt } else { self.entry().scalar }
    }

    /// The type of the elements of `int2vector` and `oidvector`.
    pub fn vector_element(self) -> Option<Base> {
        match self {
            Base::Int2Vector => Some(Base::Int2),
            Base::OidVector => Some(Base::Oid),
            _ => None,
        }
    }
}

/// The PostgreSQL type of a column or a parameter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PgType {
    pub base: Base,
    /// The nesting of arrays. Arrays of all depths share one OID.
    pub levels: u8,
    /// `atttypmod`: a length, or a precision and a scale. -1 means no modifier.
    pub modifier: i32,
}

impl PgType {
    pub const TEXT: PgType = PgType::of(Base::Text);

    pub const fn of(base: Base) -> PgType {
        PgType { base, levels: 0, modifier: -1 }
    }

    /// The type of an array with these elements.
    pub const fn array(self) -> PgType {
        PgType { levels: self.levels.saturating_add(1), ..self }
    }

    pub fn of_oid(oid: u32) -> Option<PgType> {
        PgType::listed_by_oid(oid).filter(|found| !found.base.is_only_listed())
    }

    /// Like [`PgType::of_oid`], among all rows of `pg_type`.
    pub fn listed_by_oid(oid: u32) -> Option<PgType> {
        let entry = ENTRIES.iter().find(|entry| oid != 0 && (entry.oid == oid || entry.array_oid == oid))?;
        Some(PgType { levels: (entry.oid != oid).into(), ..PgType::of(entry.base) })
    }

    /// Looks up a name as SQL writes it, such as `int4`, `_text`, `pg_catalog.oid[]` or `varchar(5)`.
    pub fn named(name: &str) -> Option<PgType> {
        PgType::listed_by_name(name).filter(|found| !found.base.is_only_listed())
    }

    /// Like [`PgType::named`], among all rows of `pg_type`.
    pub fn listed_by_name(name: &str) -> Option<PgType> {
        let name = name.trim().to_ascii_lowercase();
        let name = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        let element = name.strip_suffix("[]").or_else(|| name.strip_prefix('_'));
        let wanted = element.unwrap_or(name);
        let is_wanted = |entry: &&Entry| entry.name == wanted.trim_matches('"') || entry.sql_name == wanted;
        // Without quotes, `char` means `character(1)`.
        match ENTRIES.iter().find(is_wanted).filter(|_| !matches!(name, "char" | "char[]")) {
            Some(entry) => PgType::listed_by_oid(if element.is_some() { entry.array_oid } else { entry.oid }),
            None => ColumnType::parse(name).ok().map(PgType::from),
        }
    }

    pub fn oid(self) -> u32 {
        if self.levels == 0 { self.base.entry().oid } else { self.base.entry().array_oid }
    }

    /// `typlen`.
    pub fn length(self) -> i16 {
        if self.levels == 0 { self.base.entry().length } else { -1 }
    }

    /// The declared type that holds the values of this type.
    pub fn column_type(self) -> ColumnType {
        let scalar = match (self.base, self.limit()) {
            (Base::VarChar, Some(length)) => Scalar::VarChar(length),
            (Base::BpChar, Some(length)) => Scalar::Char(length),
            (Base::Numeric, Some(both)) => {
                Scalar::decimal(both >> 16, both & 0xffff).unwrap_or(Scalar::Numeric)
            }
            (base, _) => base.entry().scalar,
        };
        ColumnType { scalar, levels: self.levels.saturating_add(self.base.vector_element().is_some().into()) }
    }

    /// The type of an expression with this type. Unlike [`PgType::column_type`], it converts back without loss.
    pub fn static_type(self) -> ColumnType {
        let column = self.column_type();
        match PgType::from(column).base == self.base {
            true => column,
            false => ColumnType { scalar: Scalar::System(self.base), ..column },
        }
    }

    /// The length of a string type. For a decimal, the precision in the upper half and the scale in the lower.
    #[inline]
    pub fn limit(self) -> Option<u32> {
        self.modifier.checked_sub(MODIFIER_OFFSET)?.try_into().ok()
    }
}

impl ColumnType {
    /// The `smallint[]` that a cast makes of an `int2vector`. It keeps the subscripts.
    pub const CAST_VECTOR: ColumnType = ColumnType { scalar: Scalar::System(Base::Int2), levels: 1 };

    /// Whether the subscripts count from 0, as those of `int2vector` and `oidvector`.
    pub fn is_vector(self) -> bool {
        self.vector_element().is_some()
    }

    pub(super) fn vector_element(self) -> Option<ColumnType> {
        let ColumnType { scalar: Scalar::System(base), levels: 1 } = self else { return None };
        let element = if self == ColumnType::CAST_VECTOR { base } else { base.vector_element()? };
        Some(PgType::of(element).static_type())
    }
}

impl From<Base> for PgType {
    fn from(base: Base) -> PgType {
        PgType::of(base)
    }
}

impl From<ColumnType> for PgType {
    fn from(column: ColumnType) -> PgType {
        let (base, limit) = match column.scalar {
            Scalar::Boolean => (Base::Bool, None),
            Scalar::SmallInt => (Base::Int2, None),
            Scalar::Integer => (Base::Int4, None),
            Scalar::BigInt => (Base::Int8, None),
            Scalar::Real => (Base::Float4, None),
            Scalar::Double => (Base::Float8, None),
            Scalar::Numeric => (Base::Numeric, None),
            Scalar::Decimal { precision, scale } => {
                (Base::Numeric, Some(u32::from(precision) << 16 | u32::from(scale)))
            }
            Scalar::Text => (Base::Text, None),
            Scalar::VarChar(length) => (Base::VarChar, Some(length)),
            Scalar::Char(length) => (Base::BpChar, Some(length)),
            Scalar::Uuid => (Base::Uuid, None),
            Scalar::Json => (Base::Jsonb, None),
            Scalar::Bytes => (Base::Bytea, None),
            Scalar::Date => (Base::Date, None),
            Scalar::Time => (Base::Time, None),
            Scalar::Timestamp => (Base::Timestamp, None),
            Scalar::TimestampTz => (Base::TimestampTz, None),
            Scalar::Interval => (Base::Interval, None),
            Scalar::System(base) => {
                let levels = column.levels.saturating_sub(base.vector_element().is_some().into());
                return PgType { levels, ..PgType::of(base) };
            }
        };
        let modifier = limit.and_then(|limit| MODIFIER_OFFSET.checked_add_unsigned(limit));
        PgType { base, levels: column.levels, modifier: modifier.unwrap_or(-1) }
    }
}

/// The result of `format_type`, such as `character varying(20)[]`.
impl fmt::Display for PgType {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.base.entry().sql_name)?;
        match (self.base, self.limit()) {
            (Base::VarChar | Base::BpChar, Some(length)) => write!(out, "({length})")?,
            (Base::Numeric, Some(both)) => write!(out, "({},{})", both >> 16, both & 0xffff)?,
            _ => {}
        }
        out.write_str(if self.levels == 0 { "" } else { "[]" })
    }
}
