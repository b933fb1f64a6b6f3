//! `CREATE TABLE … FROM` without columns, and `CREATE TABLES`. Both run a `CREATE TABLE` with columns as their caller.

use super::table_set::{TableOptions, TableSet};
use crate::auth::Right;
use crate::error::{Class, Code, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::routing::placement::without_redirect;
use crate::statement::cascade::RunStep;
use crate::statement::outcome::Reply;
use crate::store::{Expect, ShardId};
use crate::stream::check_name;
use hstream_query::engine::{ServerOptions, SourceTables, quoted_name};
use hstream_records::commit_log::{Link, SourceLog, last_commit};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// A new source declares its tables shortly after its start.
const DECLARATION_WAIT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const SUPPORTED: &str =
    "the included postgresql and mysql sources declare their tables once they have reached the database";

pub(in crate::statement) async fn create(
    node: &Access,
    tables: SourceTables,
    mut written: Vec<String>,
    server_options: ServerOptions,
    run_step: RunStep,
) -> Result<Reply> {
    written.extend(server_options.strict.map(|is_strict| format!("STRICT = {is_strict}")));
    let options = TableOptions { written, holds_records: server_options.holds_records };
    match tables {
        SourceTables::One { name, stream, if_not_exists } => {
            let link = link_of(node, &stream).await?;
            run_step(node, statement(node, &name, &link, &options, if_not_exists)?).await
        }
        SourceTables::All { connector, prefix } => {
            let maker = node.caller().as_maker();
            create_all(node, TableSet { connector, prefix, options, maker, ..TableSet::default() }, run_step)
                .await
        }
    }
}

async fn link_of(node: &Access, stream: &str) -> Result<Link> {
    let found = node.stream(Right::Read, stream)?.streams.find(stream).await?;
    let id = found.ok_or_else(|| ServerError::new(Class::StreamNotFound, stream))?.id;
    let link = Link::find(&*queries(node)?.context().meta, id.0).await?;
    link.ok_or_else(|| {
        let text = format!("the table needs a column list, because stream {stream} has no single source that declares its columns; {SUPPORTED}");
        ServerError::plain(Code::FailedPrecondition, text)
    })
}

fn statement(
    node: &Access,
    name: &str,
    link: &Link,
    options: &TableOptions,
    if_not_exists: bool,
) -> Result<String> {
    node.caller().check(Right::Read, &link.stream)?;
    let queries = queries(node)?;
    let latest = link.latest().ok_or_else(|| {
        ServerError::plain(
            Code::FailedPrecondition,
            format!("the source has not declared the columns of {} yet", link.table()),
        )
    })?;
    let schema =
        queries.context().engine().source_schema(latest).map_err(|error| queries.sql_error(&error))?;
    let holds =
        options.holds_records.unwrap_or_else(|| node.caller().check(Right::Manage, &link.stream).is_ok());
    Ok(format!(
        "CREATE TABLE {}{} {} FROM {} WITH ({}, HOLD_RECORDS = {holds}, DIALECT = 2)",
        if if_not_exists { "IF NOT EXISTS " } else { "" },
        quoted_name(name),
        schema.column_list(),
        quoted_name(&link.stream),
        options.written.join(", ")
    ))
}

/// Returns the links of the tables that a source has now. `streams` can have further ones, which its log does not list
/// yet.
pub(super) async fn current_links(
    node: &Access,
    log: ShardId,
    mut streams: BTreeSet<u64>,
) -> Result<Vec<Link>> {
    let context = queries(node)?.context();
    let mut links = Vec::new();
    for table in last_commit(&*context.journals, log).await?.unwrap_or_default().tables {
        _ = if table.is_dropped { streams.remove(&table.stream_id) } else { streams.insert(table.stream_id) };
    }
    for stream in streams {
        links.extend(Link::get(&*context.meta, stream, log).await?);
    }
    links.sort_by_key(Link::table);
    Ok(links)
}

/// Returns the commit log of a connector and its current links.
async fn declared_tables(node: &Access, connector: &str) -> Result<(ShardId, Vec<Link>)> {
    let deadline = Instant::now() + DECLARATION_WAIT;
    loop {
        let is_late = Instant::now() >= deadline;
        if let Some(SourceLog { log, .. }) =
            SourceLog::find(&*queries(node)?.context().meta, connector).await?
        {
            let links = current_links(node, log, BTreeSet::new()).await?;
            if is_late || (!links.is_empty() && links.iter().all(|link| link.latest().is_some())) {
                return Ok((log, links));
            }
        } else if is_late {
            let text = format!("connector {connector} has not declared any tables; {SUPPORTED}");
            return Err(ServerError::plain(Code::FailedPrecondition, text));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn create_all(node: &Access, mut set: TableSet, run_step: RunStep) -> Result<Reply> {
    check_name(Class::InvalidViewId, &format!("{}t", set.prefix))?;
    node.somewhere(Right::Manage)?.connectors.get(&set.connector).await?;
    let connector = set.connector.clone();
    let (log, links) = declared_tables(node, &connector).await?;
    set.log = log;
    // The statement also covers later tables, so it is not for a token that may read only some.
    if links.is_empty() {
        node.connector(&connector).await?;
    } else if links.iter().any(|link| node.caller().check(Right::Read, &link.stream).is_err()) {
        let text = format!(
            "the token may not read all streams of connector {connector}; use CREATE TABLE name FROM stream for each"
        );
        return Err(ServerError::new(Class::PermissionDenied, text));
    }
    let meta = &*queries(node)?.context().meta;
    let earlier =
        meta.get(&set.key()).await?.and_then(|stored| serde_json::from_slice::<TableSet>(&stored.value).ok());
    set.tables = earlier.as_ref().map(|earlier| earlier.tables.clone()).unwrap_or_default();
    let names = Vec::from_iter(links.iter().map(|link| set.name(link, &links)));
    names.iter().try_for_each(|name| node.caller().check(Right::Manage, name))?;
    // The owner of the connector creates the tables that the set lacks, also if this request ends early.
    set.tables.retain(|_, name| has_table(node, name));
    let mut created = Vec::new();
    let mut warnings = Vec::new();
    let mut failures = Vec::new();
    for (link, name) in links.iter().zip(names) {
        set.attend(meta).await?;
        match add(node, &mut set, &name, link, run_step).await {
            Ok(None) => {}
            Ok(Some(reply)) => {
                created.push(name);
                warnings.extend(reply.warnings);
            }
            Err(error) => failures.push((link.table(), without_redirect(error))),
        }
    }
    let describe = |(table, error): &(String, ServerError)| {
        format!("no table was created for {table}: {}", error.detail())
    };
    if let Some(first) = failures.first().filter(|_| failures.len() == links.len()) {
        match earlier {
            Some(earlier) => earlier.store(meta, Expect::Any).await?,
            None => meta.delete(&set.key(), Expect::Any).await?,
        }
        return Err(ServerError::plain(first.1.code(), describe(first)));
    }
    set.attended_ms = 0;
    set.store(meta, Expect::Any).await?;
    warnings.dedup();
    // No stream gives a right to their names.
    let may_describe = node.connector(&connector).await.is_ok();
    let source = SourceLog::find(meta, &connector).await?.filter(|_| may_describe);
    for table in source.unwrap_or_default().uncaptured {
        warnings.push(format!(
            "no table was created for {}, which is not captured: {}",
            table.table(),
            table.reason
        ));
    }
    Ok(Reply::rows("created_table", created).with_warnings(failures.iter().map(describe).chain(warnings)))
}

pub(super) fn has_table(node: &Access, name: &str) -> bool {
    node.as_server().queries.context().catalog.read().view(name).is_some()
}

/// Creates one table of a set, and enters it there. Returns `None` if it exists already.
pub(super) async fn add(
    node: &Access,
    set: &mut TableSet,
    name: &str,
    link: &Link,
    run_step: RunStep,
) -> Result<Option<Reply>> {
    let context = queries(node)?.context();
    context.catalog.catch_up().await?;
    let existing = context.catalog.read().view(name).cloned();
    let reply = match existing {
        Some(table)
            if table.is_table() && table.sources.iter().all(|source| source.stream.0 == link.stream_id) =>
        {
            None
        }
        None if context.streams.by_name(name).is_none() => {
            let reply = run_step(node, statement(node, name, link, &set.options, true)?).await?;
            context.catalog.catch_up().await?;
            Some(reply)
        }
        _ => {
            let text = format!(
                "the name {name} is taken; use the option PREFIX, or CREATE TABLE with another name FROM {}",
                link.stream
            );
            return Err(ServerError::plain(Code::AlreadyExists, text));
        }
    };
    set.tables.insert(link.stream_id, name.to_owned());
    Ok(reply)
}
