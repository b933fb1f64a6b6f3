//! Infers the fields of a stream from a sample of its newest records, and checks them against its declared columns.

use super::proposal::{self, Inferred};
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::records::content::Content;
use crate::records::decoder::Unpacked;
use crate::shard_tail::{largest, newest};
use crate::store::StoredBatch;
use hstream_query::Engine;
use hstream_query::engine::{Schema, SchemaColumn};
use hstreamdb_proto::label::SqlValue;
use serde::Serialize;
use serde_json::{Map, Value};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum records in a sample.
const MAX_RECORDS: usize = 100;
/// Maximum shards read.
const MAX_SHARDS: usize = 10;
/// Maximum stored bytes read from a shard. One batch is read regardless of its size.
const MAX_SHARD_BYTES: usize = 256 * 1024;
/// Larger records are counted but not parsed.
const MAX_RECORD_BYTES: usize = 1 << 20;
/// Maximum distinct fields. Streams that use data as field names have no useful list.
const MAX_FIELDS: usize = 1000;
/// Limits of the search for misspelt columns: the absent columns, and the length of a field's name.
const MAX_COMPARED_COLUMNS: usize = 20;
const MAX_COMPARED_BYTES: usize = 64;
/// Minimum similarity, from 0 to 1, of a misspelt name.
const MIN_SIMILARITY: f64 = 0.6;

/// The top-level fields of the sampled records.
#[derive(Debug, Default)]
pub(super) struct Sample {
    /// The number of records, including those that are not JSON objects.
    pub records: usize,
    pub fields: BTreeMap<String, Field>,
    /// The declared columns, and the engine that checks records against them.
    declaration: Option<(Arc<Schema>, Arc<dyn Engine>)>,
    /// The number of records that do not fit them, and the reason for one.
    misfits: Option<(usize, String)>,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Field {
    name: String,
    types: BTreeSet<&'static str>,
    /// The number of records that have the field.
    records: usize,
    #[serde(skip)]
    inferred: Inferred,
}

/// Samples a stream. Returns `None` if the caller may not read it.
pub(super) async fn sample(
    node: &Access,
    name: &str,
    schema: Option<&Arc<Schema>>,
) -> Result<Option<Sample>> {
    let Ok(resources) = node.stream(Right::Read, name) else { return Ok(None) };
    let stream =
        resources.streams.find(name).await?.ok_or_else(|| ServerError::new(Class::StreamNotFound, name))?;
    let log = &*resources.uncounted_log;
    let mut shards: Vec<_> = stream.shards.iter().map(|shard| shard.id).collect();
    log.catch_up(&shards).await?;
    shards.retain(
        |shard| matches!((log.trim_point(*shard), log.tail(*shard)), (Ok(first), Ok(last)) if first <= last),
    );
    shards.truncate(MAX_SHARDS);
    let per_shard = MAX_RECORDS / shards.len().max(1);
    let engine = &queries(node)?.context().engine;
    let mut sample =
        Sample { declaration: schema.map(|schema| (schema.clone(), engine.clone())), ..Sample::default() };
    for shard in shards {
        let batches = newest(log, shard, per_shard as u64, MAX_SHARD_BYTES).await?;
        let charge = node.responses.reserve(largest(&batches)).await;
        // A batch may take megabytes once it is decompressed.
        let added = tokio::task::spawn_blocking(move || {
            let _charge = charge;
            sample.add_newest(&batches, per_shard);
            sample
        });
        sample = added.await.map_err(|error| ServerError::plain(Code::Internal, error.to_string()))?;
    }
    Ok(Some(sample))
}

impl Sample {
    /// Returns the statement that declares the sampled fields.
    pub(super) fn proposal(&self, stream: &str) -> Option<String> {
        let fields: Vec<_> =
            self.fields.values().map(|field| (field.name.as_str(), field.inferred)).collect();
        proposal::declaration(stream, &fields).filter(|_| fields.len() < MAX_FIELDS)
    }

    /// Describes where the records differ from the declared columns.
    pub(super) fn misfit_warning(&self) -> Option<String> {
        let warnings: Vec<String> =
            self.misfit_records().into_iter().chain(self.misspelt_columns()).collect();
        (!warnings.is_empty()).then(|| warnings.join(". Also, "))
    }

    /// Describes the columns that no record has, if a similar field has no column. Other columns may be new or rare.
    fn misspelt_columns(&self) -> Vec<String> {
        let Some((schema, _)) = &self.declaration else { return Vec::new() };
        let reads = |column: &SchemaColumn, field: &str| {
            column.name == field || !column.is_quoted && column.name.eq_ignore_ascii_case(field)
        };
        let is_undeclared = |field: &&String| !schema.columns.iter().any(|column| reads(column, field));
        let undeclared: Vec<&String> = self
            .fields
            .keys()
            .filter(|field| field.len() <= MAX_COMPARED_BYTES)
            .filter(is_undeclared)
            .collect();
        let absent =
            schema.columns.iter().filter(|column| !self.fields.keys().any(|field| reads(column, field)));
        let warning = |column: &SchemaColumn| {
            let name = column.name.to_lowercase();
            let rated = undeclared
                .iter()
                .map(|field| (strsim::normalized_damerau_levenshtein(&name, &field.to_lowercase()), field));
            let (_, field) = rated
                .filter(|(similarity, _)| *similarity >= MIN_SIMILARITY)
                .max_by(|a, b| a.0.total_cmp(&b.0))?;
            Some(format!(
                "none of the {} newest records has the column {}; did you mean {field}, which is not declared?",
                self.records,
                column.spelling()
            ))
        };
        // New columns are at the end.
        absent.rev().take(MAX_COMPARED_COLUMNS).filter_map(warning).collect()
    }

    fn misfit_records(&self) -> Option<String> {
        let (count, why) = self.misfits.as_ref()?;
        Some(format!(
            "{count} of the {} newest records do not fit the declaration, so a read of such a value fails in strict \
             mode unless it skips errors, and otherwise leaves its row out; for example, {why}",
            self.records
        ))
    }

    /// Adds the last `count` records. Damaged batches are skipped.
    fn add_newest(&mut self, batches: &[StoredBatch], count: usize) {
        let end = self.records + count;
        for unpacked in batches.iter().rev().filter_map(|batch| Unpacked::open(batch).ok()) {
            for record in unpacked.records().iter().rev().take(end - self.records) {
                self.records += 1;
                if let Some((schema, engine)) =
                    self.declaration.as_ref().filter(|_| record.len() <= MAX_RECORD_BYTES)
                    && let Err(why) = engine.check_record(schema, record)
                {
                    self.misfits.get_or_insert((0, why.into())).0 += 1;
                }
                object_of(record)
                    .into_iter()
                    .flatten()
                    .for_each(|(name, value)| self.add_field(name, &value));
            }
            if self.records == end {
                return;
            }
        }
    }

    fn add_field(&mut self, name: String, value: &Value) {
        if self.fields.len() < MAX_FIELDS || self.fields.contains_key(&name) {
            let field = self
                .fields
                .entry(name)
                .or_insert_with_key(|name| Field { name: name.clone(), ..Field::default() });
            let value = SqlValue::from_json(value);
            field.types.insert(value.type_name());
            field.inferred.add(&value);
            field.records += 1;
        }
    }
}

fn object_of(record: &[u8]) -> Option<Map<String, Value>> {
    if record.len() > MAX_RECORD_BYTES {
        return None;
    }
    match Content::read(record, &mut Vec::new()) {
        Content::Object(text) => serde_json::from_str(text).ok(),
        Content::Text(_) | Content::Binary(_) => None,
    }
}
