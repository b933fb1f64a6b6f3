//! A filter and a projection as an operator of a pipeline.

use crate::expressions::Expression;
use crate::expressions::evaluator::Evaluated;
use crate::logical::operator_plans::{Encoding, ProjectionPlan, Star};
use crate::logical::select::Item;
use crate::operators::flow::{Input, Origin};
use crate::operators::node::{Node, Outcome};
use crate::operators::results::{NO_ROW, Refusal, refused, write_field};
use crate::operators::scan::Scan;
use crate::values::Value;
use crate::values::record::{self, HIDDEN, Records};
use crate::values::struct_codec::{self, FieldIndex, Name};
use hashbrown::{HashMap, HashSet};
use hstream_query::engine::SqlError;

/// Maximum size of the rows of one step.
const MAX_STEP_BYTES: usize = 512 << 20;

/// Where a value of a result comes from.
#[derive(Debug, Clone, Copy)]
enum Source {
    /// The field with this index in [`Shape::copied`].
    Field(usize),
    Expression(usize),
}

#[derive(Debug)]
struct Shape {
    /// The index of the expression for the key.
    key: Option<usize>,
    members: Vec<(String, Source)>,
    /// The fields that are copied without being decoded.
    copied: FieldIndex,
    /// Set for `*`, with the names of the other items.
    star: Option<(Star, FieldIndex)>,
    encoding: Encoding,
}

/// Buffers for one row.
#[derive(Default)]
struct Scratch<'r> {
    fields: Vec<Option<&'r [u8]>>,
    names: HashSet<&'r str>,
    name: String,
}

#[derive(Debug)]
struct Projection {
    scan: Scan,
    shape: Shape,
    condition: Option<String>,
}

/// Creates the operator. Its output is updating if its input is.
pub(crate) fn node(
    ProjectionPlan { columns, filter, items, star, encoding }: ProjectionPlan,
) -> Box<dyn Node> {
    let (mut key, mut members, mut copied, mut expressions) = (None, Vec::new(), HashMap::new(), Vec::new());
    let has_all = items.contains(&Item::All);
    let mut evaluated = |expression: Expression| {
        expressions.push(expression);
        expressions.len() - 1
    };
    for item in items {
        match item {
            Item::All => {}
            Item::Key(expression) => key = Some(evaluated(expression)),
            Item::Field(name, expression) => {
                let field =
                    if let Expression::Column(column) = expression { columns[column].field() } else { None };
                let next = copied.len();
                members.push(match field {
                    Some(field) => (name, Source::Field(*copied.entry(field).or_insert(next))),
                    None => (name, Source::Expression(evaluated(expression))),
                });
            }
        }
    }
    let star = has_all.then(|| (star, FieldIndex::new(members.iter().map(|(name, _)| (name.clone(), 0)))));
    let (filter, condition) = filter.unzip();
    let shape = Shape { key, members, copied: FieldIndex::new(copied), star, encoding };
    Box::new(Projection { scan: Scan::new(&columns, filter, expressions), shape, condition })
}

impl Shape {
    fn write<'r>(
        &self,
        out: &mut Vec<u8>,
        fields: &'r [u8],
        (evaluated, index): (&Evaluated<'_>, usize),
        scratch: &mut Scratch<'r>,
    ) -> Result<(), Refusal> {
        if let Some((star, named)) = &self.star {
            self.write_star(out, fields, (star, named), scratch)?;
        }
        if !self.copied.is_empty() {
            scratch.fields.clear();
            scratch.fields.resize(self.copied.len(), None);
            for entry in struct_codec::entries(fields) {
                let (name, value) = entry.ok_or_else(damaged)?;
                if let Some(field) = self.copied.find(Name::new(name)) {
                    scratch.fields[field] = Some(value);
                }
            }
        }
        for (name, source) in &self.members {
            match *source {
                Source::Expression(expression) => {
                    write_field(out, name, &evaluated.result(expression, index))?
                }
                Source::Field(field) => match scratch.fields[field] {
                    Some(value) => self.copy(out, name, value)?,
                    None if self.encoding == Encoding::Sparse => {}
                    None => write_field(out, name, &Value::Null)?,
                },
            }
        }
        Ok(())
    }

    fn write_star<'r>(
        &self,
        out: &mut Vec<u8>,
        fields: &'r [u8],
        (star, named): (&Star, &FieldIndex),
        scratch: &mut Scratch<'r>,
    ) -> Result<(), Refusal> {
        if star.qualifier.is_empty() && star.prefixes.is_empty() && self.encoding != Encoding::Labelled {
            return copy_fields_except(out, fields, named);
        }
        scratch.names.clear();
        for member in struct_codec::members(fields) {
            let (full, value) = member.ok_or_else(damaged)?;
            let name = if full.starts_with(HIDDEN) {
                continue;
            } else if !star.qualifier.is_empty() {
                scratch.name.clear();
                scratch.name.extend([&star.qualifier, full]);
                &scratch.name
            } else if star.prefixes.is_empty() {
                full
            } else {
                let mut tables = star.prefixes.iter().enumerate();
                let Some((table, name)) =
                    tables.find_map(|(table, prefix)| Some((table, full.strip_prefix(prefix)?)))
                else {
                    continue;
                };
                let is_repeat = star.prefixes.len() > 1 && !scratch.names.insert(name);
                let is_shared = star.shared.iter().any(|shared| shared == name);
                match is_repeat {
                    true if is_shared => continue,
                    false if star.qualifies_later && table > 0 && !is_shared => full,
                    false if !star.reserved.contains(name) => name,
                    _ => full,
                }
            };
            if named.find(Name::new(name.as_bytes())).is_none() {
                self.copy(out, name, value)?;
            }
        }
        Ok(())
    }

    fn copy(&self, out: &mut Vec<u8>, name: &str, value: &[u8]) -> Result<(), Refusal> {
        if self.encoding == Encoding::Labelled {
            return write_field(out, name, &record::read_member(name, value).map_err(|why| (NO_ROW, why))?);
        }
        struct_codec::copy_member(out, name, value);
        Ok(())
    }
}

/// Copies the fields that are neither hidden nor in `named`, without decoding their names or values.
fn copy_fields_except(out: &mut Vec<u8>, fields: &[u8], named: &FieldIndex) -> Result<(), Refusal> {
    for entry in struct_codec::entries(fields) {
        let (bytes, value) = entry.ok_or_else(damaged)?;
        let name = Name::new(bytes);
        if !name.is_text() {
            return Err(damaged());
        }
        if bytes.first() != Some(&(HIDDEN as u8)) && named.find(name).is_none() {
            struct_codec::copy_member(out, bytes, value);
        }
    }
    Ok(())
}

fn damaged() -> Refusal {
    (NO_ROW, "the record is damaged".to_owned())
}

impl Node for Projection {
    fn step(&mut self, inputs: &[Input<'_>], outcome: &mut Outcome) -> Result<i64, SqlError> {
        let (input, Outcome { rows: output, errors, .. }) = (&inputs[0], outcome);
        input.deleted.iter().for_each(|id| output.delete(id));
        input.settled.iter().for_each(|id| output.settle(id));
        if input.batches.is_empty() {
            return Ok(input.watermark);
        }
        self.scan.refresh_now();
        // Rows are about as large as their input. Untouched capacity uses no physical memory.
        let input_bytes: usize =
            input.batches.iter().flat_map(|batch| batch.records).map(|record| record.len()).sum();
        output.reserve(input_bytes + input_bytes / 2);
        let shape = &self.shape;
        let wanted = shape.star.is_none().then(|| self.scan.named());
        let records =
            Records::read(input.batches, wanted, |position, why| errors.leave_out(NO_ROW, position, why));
        let (mut is_kept, mut scratch) = (vec![false; input.ids.len()], Scratch::default());
        self.scan.read(&records, errors, |evaluated, errors| {
            for (index, row) in evaluated.rows.iter().copied().enumerate() {
                let origin = Origin { position: records.place(row), time_ms: records.time_ms(row) };
                let key = shape.key.map(|key| record::key_of(&evaluated.result(key, index)));
                let (id, key) = (input.ids.get(row), key.as_deref().unwrap_or_else(|| records.key(row)));
                let write = |out: &mut Vec<u8>| {
                    shape.write(out, records.fields(row), (evaluated, index), &mut scratch)
                };
                match output.try_push(id.map(|id| &id[..]), origin, key, write) {
                    Ok(()) => is_kept.get_mut(row).into_iter().for_each(|is_kept| *is_kept = true),
                    Err((reason, why)) => errors.leave_out(reason, origin.position, why),
                }
                if output.bytes() > MAX_STEP_BYTES {
                    return Err(refused("the rows of one step take too much memory: select fewer columns"));
                }
            }
            Ok(())
        })?;
        // An earlier version of a dropped row may have passed.
        input.ids.iter().zip(is_kept).filter(|(_, is_kept)| !is_kept).for_each(|(id, _)| output.delete(id));
        Ok(input.watermark)
    }

    fn describe(&self) -> Vec<String> {
        let Shape { members, star, .. } = &self.shape;
        let names = members.iter().map(|(name, _)| name.trim_start_matches(HIDDEN));
        let names: Vec<&str> = star.iter().map(|_| "all fields").chain(names).collect();
        let selects = if names.is_empty() { "no columns".to_owned() } else { names.join(", ") };
        let filter =
            self.condition.iter().map(|condition| format!("Keeps the rows where {condition} is TRUE."));
        filter.chain([format!("Selects {selects}.")]).collect()
    }
}
