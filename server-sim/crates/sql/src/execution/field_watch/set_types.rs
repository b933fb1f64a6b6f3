//! Detects an `INTERSECT` or an `EXCEPT` that matches numbers with strings, which are never equal.

use super::needs::Need;
use crate::values::declared::ColumnType;
use crate::values::{Type, Value};
use hstream_query::engine::{Schema, Warning};

/// The values that are examined for a field that is NULL.
const MAX_VALUES: u32 = 1024;

/// A column of one member.
#[derive(Debug)]
struct Side {
    need: Need,
    /// The declared type, or that of the first value.
    kind: Option<Type>,
    remaining: u32,
}

/// The corresponding columns of both members.
#[derive(Debug)]
pub(super) struct SetTypes {
    operator: String,
    sides: [Side; 2],
}

impl SetTypes {
    /// `schema_of` returns the declaration of a source.
    pub(super) fn new<'s>(
        operator: String,
        needs: [Need; 2],
        schema_of: impl Fn(usize) -> Option<&'s Schema>,
    ) -> SetTypes {
        let declared_kind = |need: &Need| {
            let columns = &schema_of(*need.sources.first()?)?.columns;
            let column = columns.iter().find(|column| column.name == need.field)?;
            ColumnType::parse(&column.data_type).ok()?.types().only()
        };
        let side = |need: Need| match need.is_declared {
            true => Side { kind: declared_kind(&need), remaining: 0, need },
            false => Side { kind: None, remaining: MAX_VALUES, need },
        };
        SetTypes { operator, sides: needs.map(side) }
    }

    /// The fields whose type is still unknown.
    pub(super) fn open_fields(&self) -> impl Iterator<Item = &Need> {
        self.sides.iter().filter(|side| side.remaining > 0).map(|side| &side.need)
    }

    /// Examines a field of a source. Returns whether it is no longer wanted.
    pub(super) fn add<'v>(
        &mut self,
        source: usize,
        name: &str,
        read: impl Fn() -> Option<Value<'v>>,
    ) -> bool {
        let mut has_closed = false;
        for side in self.sides.iter_mut().filter(|side| side.remaining > 0 && side.need.accepts(source, name))
        {
            side.kind = read().filter(|value| !value.is_null()).map(|value| value.kind());
            side.remaining = if side.kind.is_some() { 0 } else { side.remaining - 1 };
            has_closed |= side.remaining == 0;
        }
        has_closed
    }

    pub(super) fn warning(&self) -> Option<Warning> {
        let with = |kinds: &[Type]| {
            let side = self.sides.iter().find(|side| side.kind.is_some_and(|kind| kinds.contains(&kind)));
            side.map(|side| &side.need.field)
        };
        let numbers = with(&[Type::Integer, Type::Float, Type::Decimal])?;
        let strings = with(&[Type::Text])?;
        let message = format!(
            "{} compares the numbers in {numbers} with the strings in {strings}, which are never equal; write CAST({strings} AS \
             DECIMAL)",
            self.operator
        );
        Some(Warning::new("numbers and strings", message))
    }
}
