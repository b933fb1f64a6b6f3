//! Compares the columns of a table with those that a capture source declares, or takes them from there.

use crate::error::Result;
use crate::query::definitions::definition::Definition;
use crate::query::running::manager::Queries;
use crate::store::FIRST_LSN;
use hstream_query::engine::{Schema, SchemaColumn, TableInfo, TableSchema, feature};
use hstream_records::commit_log::Link;
use hstreamdb_proto::sql_value::Type;
use hstreamdb_proto::sql_value::declared::{ColumnType, Scalar};

impl Queries {
    /// Returns the link of the stream after `FROM`.
    async fn link_of(&self, table: &Definition) -> Result<Option<Link>> {
        match table.sources.first().filter(|_| table.is_table && table.own_stream().is_none()) {
            Some(source) => Ok(Link::find(&*self.context.meta, source.stream.0).await?),
            None => Ok(None),
        }
    }

    /// Completes the definition of a new table, which has its start positions. It does nothing for another query.
    pub(in crate::query) async fn note_source(&self, table: &mut Definition) -> Result<()> {
        let Some(info) = table.is_table.then(|| self.context.table_info(&table.sql)).flatten() else {
            return Ok(());
        };
        if info.follows_source {
            table.captured.get_or_insert_default().adopted = Some((0, 0));
        }
        let Some(link) = self.link_of(table).await? else { return Ok(()) };
        let starts = table.sources.iter().flat_map(|source| &source.start);
        let captured = table.captured.get_or_insert_default();
        captured.trimmed_shards =
            starts.filter(|(_, start)| *start > FIRST_LSN).map(|(shard, _)| *shard).collect();
        let Some(latest) = link.latest() else { return Ok(()) };
        if info.follows_source {
            *table = self.migrated(table, &link, latest)?;
        } else if self
            .context
            .engine()
            .source_schema(latest)
            .is_ok_and(|source| absent(&info, &source).is_empty())
        {
            captured.verified = latest.after;
        }
        Ok(())
    }

    /// Returns the definition of a table that follows its source, for a later version of the source's declaration.
    ///
    /// # Errors
    /// A table cannot have those columns.
    pub(in crate::query) fn migrated(
        &self,
        table: &Definition,
        link: &Link,
        latest: &TableSchema,
    ) -> Result<Definition> {
        let before =
            link.schemas.iter().find(|schema| Some(schema.version) == table.adopted_schema(link.log));
        let statement = self.context.engine().migrated_table(&table.sql, before, latest);
        let mut after = table.clone();
        after.sql = statement.map_err(|error| self.sql_error(&error))?;
        after.features.extend(latest.histories().next().map(|_| feature::IN_PLACE_MIGRATIONS.0.to_owned()));
        self.check_plan(&mut after)?;
        let captured = after.captured.get_or_insert_default();
        (captured.adopted, captured.verified, captured.obstacle) =
            (Some((link.log, latest.version)), latest.after, None);
        Ok(after)
    }

    /// Returns the warnings of `CREATE TABLE` about the differences from the source's table.
    pub(in crate::query) async fn source_warnings(&self, table: &Definition) -> Option<Vec<String>> {
        let link = self.link_of(table).await.ok()??;
        let info = self.context.table_info(&table.sql)?;
        let source = self.context.engine().source_schema(link.latest()?).ok()?;
        let name = &table.result.name;
        let origin = link.table();
        let connector = &link.connector;
        let mut warnings = Vec::from_iter(differences(&info, &source).into_iter().map(|difference| {
            format!("table {name} differs from {origin}, which {difference}; without a column list, a table has the source's columns")
        }));
        if table.captured.as_ref().is_some_and(|captured| !captured.trimmed_shards.is_empty()) {
            warnings.push(format!(
                "stream {} has lost its oldest records, so table {name} lacks rows unless a whole snapshot follows them; its reads \
                 then warn until you reset {origin} in connector {connector}",
                link.stream
            ));
        }
        let latest = link.latest()?;
        warnings.extend(
            latest
                .missing_columns()
                .filter(|_| info.follows_source)
                .map(|missing| format!("table {name} {missing}")),
        );
        warnings.extend(latest.notes().map(|note| format!("table {name}: {note}")));
        Some(warnings)
    }
}

/// The column of the source that a declared column reads.
fn counterpart<'s>(column: &SchemaColumn, source: &'s Schema) -> Option<&'s SchemaColumn> {
    let found = source.columns.get(source.position(&column.name, false)?)?;
    (!column.is_quoted || found.name == column.name).then_some(found)
}

/// The columns without a default that the source lacks.
fn absent<'t>(table: &'t TableInfo, source: &Schema) -> Vec<&'t str> {
    let required = table.schema.columns.iter().filter(|column| !table.default_columns.contains(&column.name));
    required
        .filter(|column| counterpart(column, source).is_none())
        .map(|column| column.name.as_str())
        .collect()
}

/// Describes the source, as predicates.
fn differences(table: &TableInfo, source: &Schema) -> Vec<String> {
    let mut found = Vec::new();
    if let absent @ [_, ..] = &absent(table, source)[..] {
        found.push(format!("has no captured column {}, so it will be NULL", absent.join(", ")));
    }
    let pairs =
        || table.schema.columns.iter().filter_map(|column| Some((column, counterpart(column, source)?)));
    let key = &table.schema.primary_key;
    let shared =
        pairs().filter(|(own, other)| key.contains(&own.name) && source.primary_key.contains(&other.name));
    if [key.len(), source.primary_key.len()] != [shared.count(); 2] {
        found.push(format!(
            "has the primary key ({}), so rows will be missing or left over",
            source.primary_key.join(", ")
        ));
    }
    for (own, other) in pairs().filter(|(own, other)| is_narrower(&own.data_type, &other.data_type)) {
        found.push(format!(
            "has {} as {}, so not all values fit {}",
            other.name, other.data_type, own.data_type
        ));
    }
    found
}

/// Whether a type rounds or refuses some of the source's numbers or strings.
fn is_narrower(own: &str, source: &str) -> bool {
    let (Ok(own), Ok(source)) = (ColumnType::parse(own), ColumnType::parse(source)) else { return false };
    // The characters or digits before the point, and the digits after it.
    let size = |scalar| match scalar {
        Scalar::SmallInt => Some((5, 0)),
        Scalar::Integer => Some((10, 0)),
        Scalar::BigInt => Some((19, 0)),
        Scalar::Decimal { precision, scale } => Some((u32::from(precision - scale), scale)),
        Scalar::VarChar(length) | Scalar::Char(length) => Some((length, 0)),
        Scalar::Text | Scalar::Numeric | Scalar::Real | Scalar::Double => Some((u32::MAX, u8::MAX)),
        _ => None,
    };
    (own.scalar.kind() == Type::Text) == (source.scalar.kind() == Type::Text)
        && size(own.scalar)
            .zip(size(source.scalar))
            .is_some_and(|(own, source)| own.0 < source.0 || own.1 < source.1)
}
