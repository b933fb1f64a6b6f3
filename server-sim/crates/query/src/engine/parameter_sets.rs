//! Several sets of a [session]'s parameters for one change, in one text that can be forwarded like a single set.
//!
//! The first line marks the session, and the second has the [`Repetition`]. Each further one has the values of a set, or the
//! start of the following sets, which has their types.

use super::session;
use hstreamdb_proto::sql_value::Value;
use hstreamdb_proto::sql_value::pg_type::PgType;

/// Marks a line with the text before the first value. No JSON value begins with it.
const START: &str = "=";
/// The text after the last value of a set.
const END: &str = "]}";

/// The meaning of several sets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repetition {
    /// Each set is a statement of its own. The engine may stop before any set but the first, and does so before one that fails.
    Statements,
    /// Each set adds rows to one `INSERT`.
    Rows,
}

impl Repetition {
    fn name(self) -> &'static str {
        match self {
            Repetition::Statements => "statements",
            Repetition::Rows => "rows",
        }
    }
}

/// Encodes sets as [`Context::parameters`](super::Context::parameters).
#[derive(Debug, Clone)]
pub struct ParameterSets {
    text: String,
    /// The types of the last set.
    types: Option<Vec<Option<PgType>>>,
}

impl ParameterSets {
    /// Begins without sets.
    pub fn new(repetition: Repetition) -> ParameterSets {
        ParameterSets {
            text: format!("{}\n{}", session::parameters(&[], None), repetition.name()),
            types: None,
        }
    }

    /// Adds a set.
    pub fn push(&mut self, types: &[Option<PgType>], values: &[Value<'_>]) {
        if self.types.as_deref() != Some(types) {
            let empty = session::parameters(types, Some(&[]));
            self.text.extend(["\n", START, empty.strip_suffix(END).unwrap_or_default()]);
            self.types = Some(types.to_vec());
        }
        self.text.push('\n');
        for (index, value) in values.iter().enumerate() {
            self.text.push_str(if index == 0 { "" } else { "," });
            value.write_json(&mut self.text);
        }
    }

    /// Returns the encoded sets.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns the parameters of each set, or `None` for ordinary parameters.
    pub fn split(parameters: &str) -> Option<(Repetition, impl Iterator<Item = String>)> {
        let mut lines = parameters.split('\n');
        let (name, mut start) = (lines.nth(1)?, "");
        let repetition =
            [Repetition::Statements, Repetition::Rows].into_iter().find(|one| one.name() == name)?;
        let sets = lines.filter_map(move |line| {
            start = line.strip_prefix(START).unwrap_or(start);
            (!line.starts_with(START)).then(|| [start, line, END].concat())
        });
        Some((repetition, sets))
    }
}
