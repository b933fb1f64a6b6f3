//! The types of values, and sets of types.

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Type {
    Null,
    Boolean,
    Integer,
    Float,
    Decimal,
    Text,
    /// Objects and arrays.
    Json,
    Bytes,
    Date,
    Time,
    Timestamp,
    Interval,
}

impl Type {
    /// Its name in SQL.
    pub fn name(self) -> &'static str {
        match self {
            Type::Null => "NULL",
            Type::Boolean => "BOOLEAN",
            Type::Integer => "INTEGER",
            Type::Float => "FLOAT",
            Type::Decimal => "DECIMAL",
            Type::Text => "STRING",
            Type::Json => "JSONB",
            Type::Bytes => "BYTEA",
            Type::Date => "DATE",
            Type::Time => "TIME",
            Type::Timestamp => "TIMESTAMP",
            Type::Interval => "INTERVAL",
        }
    }
}

/// The type of a declared column: `scalar`, possibly nested in arrays.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ColumnType {
    pub scalar: Scalar,
    pub levels: u8,
}

/// A declared type other than an array.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Scalar {
    Boolean,
    SmallInt,
    Integer,
    BigInt,
    /// It has 64 bits, like [`Scalar::Double`].
    Real,
    Double,
    /// A DECIMAL whose values keep their own scales.
    Numeric,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Text,
    VarChar(u32),
    /// Its values have no trailing spaces.
    Char(u32),
    Uuid,
    /// Any value.
    Json,
    Bytes,
    Date,
    Time,
    /// It differs from [`Scalar::TimestampTz`] only in `AT TIME ZONE`.
    Timestamp,
    TimestampTz,
    Interval,
    /// A type of PostgreSQL's catalog, such as `oid`. Only expressions have it: no column can be declared with it.
    System(super::pg_type::Base),
}

impl From<Scalar> for ColumnType {
    fn from(scalar: Scalar) -> ColumnType {
        ColumnType { scalar, levels: 0 }
    }
}

/// The types that an expression can have. Every expression can also be NULL.
///
/// Two sets are equal if they have the same members, whatever their declared types.
#[derive(Debug, Clone, Copy, Eq)]
pub struct Types(u16, Option<ColumnType>);

impl PartialEq for Types {
    fn eq(&self, other: &Types) -> bool {
        self.0 == other.0
    }
}

impl Types {
    /// Every type but NULL.
    pub const LIST: [Type; 11] = [
        Type::Boolean,
        Type::Integer,
        Type::Float,
        Type::Decimal,
        Type::Text,
        Type::Json,
        Type::Bytes,
        Type::Date,
        Type::Time,
        Type::Timestamp,
        Type::Interval,
    ];
    pub const ANY: Types = Types((2 << Types::LIST.len()) - 1, None);
    /// The types of an expression that is always NULL.
    pub const NULL: Types = Types::of(Type::Null);
    pub const NUMBER: Types =
        Types::of(Type::Integer).or(Types::of(Type::Float)).or(Types::of(Type::Decimal));

    pub const fn of(kind: Type) -> Types {
        Types(1 << kind as u16 | 1 << Type::Null as u16, None)
    }

    pub const fn or(self, other: Types) -> Types {
        Types(self.0 | other.0, None)
    }

    /// Notes that all values fit a declared type.
    pub(super) fn declared_as(self, declared: ColumnType) -> Types {
        Types(self.0, Some(declared))
    }

    /// The declared type that all values fit, such as `DECIMAL(12,2)`.
    pub fn declared(self) -> Option<ColumnType> {
        self.1
    }

    /// The only type in the set, apart from NULL.
    pub fn only(self) -> Option<Type> {
        self.iter().next().filter(|kind| self == Types::of(*kind))
    }

    pub fn may_be(self, kind: Type) -> bool {
        self.0 & 1 << kind as u16 != 0
    }

    /// The types in the set, without NULL.
    pub fn iter(self) -> impl Iterator<Item = Type> {
        Types::LIST.into_iter().filter(move |kind| self.may_be(*kind))
    }

    /// The set in words, such as `a number or STRING`.
    pub fn names(self) -> String {
        let is_number = self.or(Types::NUMBER) == self;
        let others = self.iter().filter(|kind| !(is_number && Types::NUMBER.may_be(*kind))).map(Type::name);
        let names: Vec<&str> = is_number.then_some("a number").into_iter().chain(others).collect();
        match names.split_last() {
            _ if self == Types::ANY => "any value".to_owned(),
            None => "NULL".to_owned(),
            Some((only, [])) => (*only).to_owned(),
            Some((last, others)) => format!("{} or {last}", others.join(", ")),
        }
    }
}
