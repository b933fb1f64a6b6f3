//! Gives a string literal in the call of an array function the type that the other argument implies.
//!
//! This is a [correction](super::revisions): release 0.8 left the literal a string.

use super::bound::Bound;
use super::coercion::{array_of, typed};
use super::revisions::untyped_text;
use super::scope::Binder;
use crate::values::declared::{ColumnType, Scalar};
use hstream_query::engine::SqlError;

impl Binder<'_> {
    /// Leaves the arguments of other functions as they are.
    pub(super) fn read_array_arguments(
        &self,
        at: usize,
        name: &str,
        of: &mut [Bound],
    ) -> Result<(), SqlError> {
        match (name, of) {
            ("ARRAY_APPEND" | "ARRAY_CONTAIN" | "ARRAY_POSITION" | "ARRAY_REMOVE", [array, element])
            | ("ARRAY_PREPEND", [element, array]) => {
                let of_element = ColumnType::of_types(typed(element.clone()).types);
                self.read_array_argument(at, array, of_element.map(ColumnType::array))?;
                self.read_array_argument(at, element, array_of(array.types).and_then(ColumnType::element))
            }
            ("ARRAY_EXCEPT" | "ARRAY_INTERSECT" | "ARRAY_UNION", [left, right]) => {
                self.read_array_argument(at, left, array_of(right.types))?;
                self.read_array_argument(at, right, array_of(left.types))
            }
            _ => Ok(()),
        }
    }

    fn read_array_argument(
        &self,
        at: usize,
        value: &mut Bound,
        to: Option<ColumnType>,
    ) -> Result<(), SqlError> {
        // `JSONB[]` is also the type of an array with unknown elements, which can be strings.
        let Some(to) = to.filter(|to| to.scalar != Scalar::Json && untyped_text(value).is_some()) else {
            return Ok(());
        };
        let read = self.coerced(at, value.clone(), to.types());
        let differs = match &read {
            Ok(read) => read.expression != value.expression || to.scalar == Scalar::Uuid,
            // Outside of strict mode, an array may mix its types.
            Err(_) => self.rules.strict,
        };
        if differs && self.corrects() {
            *value = read?;
        }
        Ok(())
    }
}
