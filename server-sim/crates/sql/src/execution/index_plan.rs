//! Explains the reads that can use an index. It sees no rows, so it names every path among which a run chooses.

use super::explain::steps;
use super::view_read::{Request, column_types, find_column, resolve_aliases};
use crate::binding::{self, Purpose};
use crate::expressions::Expression;
use crate::logical::access_path::{AccessPath, Search, typed_columns};
use crate::logical::select::Item;
use crate::operators::clock_filter::is_volatile;
use crate::planning::{self, Finite};
use crate::state::index::Index;
use crate::values::Types;
use hstream_query::engine::{Context, IndexedSource, Query, Source, SqlError};

/// See [`Engine::volatile_columns`](hstream_query::engine::Engine::volatile_columns).
pub(crate) fn volatile_columns(view: &Query, context: &Context) -> Result<Vec<String>, SqlError> {
    let items = binding::blocks(view, context, Purpose::View)?.root.select.items.into_iter();
    let volatile = items.filter_map(|item| match item {
        Item::Field(name, value) if is_volatile(&value) => Some(name),
        _ => None,
    });
    Ok(volatile.collect())
}

/// See [`Engine::indexed_plan`](hstream_query::engine::Engine::indexed_plan).
pub(crate) fn describe(
    query: &Query,
    context: &Context,
    sources: &[Option<IndexedSource>],
) -> Option<String> {
    match sources {
        _ if query.is_view || binding::emits(query, context) => None,
        [Some(source)] if binding::is_view_read(query, context) => of_view_read(query, context, source),
        _ => of_pipeline(query, context, sources),
    }
}

fn of_view_read(query: &Query, context: &Context, source: &IndexedSource) -> Option<String> {
    let name = query.sources.first()?;
    let (mut select, _) = binding::view_read(query, context).ok()?;
    let schema = context.schemas.get(name)?;
    let columns = Vec::from_iter(schema.columns.iter().map(|column| column.name.as_str()));
    if let Some((condition, _)) = &mut select.filter {
        resolve_aliases(condition, &select.columns, &columns);
    }
    let request = Request::new(select, &columns).ok()?;
    let (mut shown, _) = binding::view_read(query, context).ok()?;
    let paths = paths(request.search(), source, &[], |name| find_column(&columns, Some(schema), name))?;
    if paths.iter().all(|(_, path)| path.sorted_keys > 0 && path.sorted_keys == request.search().order.len())
    {
        shown.order.clear();
    }
    let mut steps = steps(&shown, true);
    *steps.first_mut()? = format!("Reads {name} by {}.", listed(&paths));
    Some(steps.join("\n"))
}

fn of_pipeline(query: &Query, context: &Context, sources: &[Option<IndexedSource>]) -> Option<String> {
    let schema = |source: usize| context.schemas.get(query.sources.get(source)?).map(|schema| &**schema);
    let mut running = context.clone();
    running.streams_rows = true;
    running.sources.extend(sources.iter().enumerate().map(|(index, source)| match source {
        Some(_) => {
            let columns = schema(index).into_iter().flat_map(|schema| &schema.columns);
            Source::ViewRows { index, columns: columns.map(|column| column.name.clone()).collect() }
        }
        None => Source::Stream { index, start: Vec::new() },
    }));
    let Finite { pipeline, filters, views, .. } = planning::finite(query, &running).ok()?;
    let lines = views.iter().filter_map(|view| {
        let filter = filters.iter().find(|filter| filter.source == view.input);
        let condition = filter.and_then(|filter| filter.condition.clone()).map(Expression::folded);
        let find = |name: &String| {
            let position = filter?.columns.iter().position(|column| column.field().as_ref() == Some(name))?;
            Some((position, column_types(schema(view.source), name)))
        };
        let joined = Vec::from_iter(view.lookups.iter().map(|(column, _)| column));
        let search = Search { filter: condition.as_ref(), ..Search::default() };
        let paths = paths(search, sources.get(view.source)?.as_ref()?, &joined, find)?;
        Some(format!("\nCan find the rows of {} by {}.", query.sources.get(view.source)?, listed(&paths)))
    });
    let lines = String::from_iter(lines);
    (!lines.is_empty()).then(|| pipeline.describe() + &lines)
}

/// Returns the useful paths with their names, if an index is among them. A join supplies values for `joined` columns.
fn paths(
    mut search: Search<'_>,
    source: &IndexedSource,
    joined: &[&String],
    find: impl Fn(&String) -> Option<(usize, Types)>,
) -> Option<Vec<(String, AccessPath)>> {
    let blocks = binding::blocks(&source.query, &source.context, Purpose::View).ok()?;
    let key = planning::index_columns(&blocks, &source.context).unwrap_or_default();
    let typed = |columns: &[String]| typed_columns(&Index::new(columns), &find);
    if typed(&key).len() == key.len() && search.fixes(&typed(&key)) {
        return None;
    } else if !blocks.root.select.order.is_empty() {
        search.order = &[];
    }
    let useful = |name: String, index: Option<usize>, columns: &[String]| {
        let path = search.path(index, &typed(columns));
        (search.gains_from(&path) || joined.contains(&columns.first()?)).then_some((name, path))
    };
    let indexes = source.indexes.iter().enumerate();
    let mut paths = Vec::from_iter(indexes.filter_map(|(position, index)| {
        useful(format!("the index {}", index.name), Some(position), &index.key())
    }));
    paths.first()?;
    // Groups have no order.
    paths.extend(useful("its key".to_owned(), None, &key).filter(|_| blocks.root.select.grouping.is_none()));
    Some(paths)
}

fn listed(paths: &[(String, AccessPath)]) -> String {
    let names = Vec::from_iter(paths.iter().map(|(name, _)| name.as_str())).join(" or ");
    if paths.len() > 1 { names + ", depending on the numbers of matching rows" } else { names }
}
