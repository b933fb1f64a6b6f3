//! Resolves the sources of a finite `SELECT`, and opens it as a view read or as a scan.

use super::pages::{Pages, Source};
use super::redaction::Redaction;
use super::selection::{Opened, ReadOrigin, Selection};
use super::views::open_all;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node_state::access::Access;
use crate::operations::query::queries;
use crate::query::{Action, in_place};
use crate::query::{RunningScan, ScanSource};

/// The treatment of a source that is a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Streams {
    /// Read its stored records.
    #[default]
    Scan,
    /// Fail, and say how to read it.
    Advise,
    /// Report a missing view.
    Ignore,
}

fn check_source(node: &Access, source: &ScanSource) -> Result<()> {
    match source {
        ScanSource::Stream(stream) => node.stream(Right::Read, &stream.name).map(drop),
        ScanSource::View(view) => view.check_select(node.caller()),
    }
}

impl Selection {
    /// Starts the statement and returns its first page.
    ///
    /// # Errors
    /// The statement's error. [`Class::ServerNotAvailable`] with the reason if a view or the store does not answer in
    /// time.
    pub(crate) async fn open(&self, node: &Access, call: &ReadOrigin, streams: Streams) -> Result<Opened> {
        // Only this node has the session, and a scan runs here.
        let must_scan = self.parsed.context.session.is_some();
        // Another node forwards only view reads.
        if (self.query.sources.is_empty() && !must_scan) || call.is_forwarded {
            return self.read_view(node, call).await;
        }
        let queries = queries(node)?;
        let named = call.await_store(self.resolve(node, streams)).await?;
        let engine = queries.context().engine();
        if !must_scan
            && matches!(named[..], [ScanSource::View(_)])
            && in_place(self.query.text.len(), || engine.is_view_read(&self.query, &self.parsed.context))
        {
            return self.read_view(node, call).await;
        }
        let scan = call.await_store(self.scan(node, call, &named)).await?;
        let views = named.iter().filter_map(|source| match source {
            ScanSource::View(view) => Some(&**view),
            ScanSource::Stream(_) => None,
        });
        let redaction = Redaction::of(node, views);
        let check = move |node: &Access| named.iter().try_for_each(|source| check_source(node, source));
        Pages::redacted(Pages::open(node, check, Source::Scan(Box::new(scan))).await, redaction)
    }

    /// Like [`Selection::open`]. It starts again if its table gets other columns while it waits for the rows.
    pub(crate) async fn open_with_current_columns(
        mut self,
        node: &Access,
        call: &ReadOrigin,
        streams: Streams,
    ) -> Result<Opened> {
        loop {
            let opened = self.open(node, call, streams).await;
            match self.bound_again(node).filter(|_| !call.has_expired()) {
                Some(current) => self = current,
                None => return opened,
            }
        }
    }

    /// Returns `None` unless the statement reads one table whose columns have changed, and is valid for the new ones.
    fn bound_again(&self, node: &Access) -> Option<Selection> {
        let queries = queries(node).ok()?;
        let context = &self.parsed.context;
        // A PostgreSQL session has already described the columns of the result.
        let ([name], None) = (&self.query.sources[..], &context.typed_parameters) else { return None };
        let table = queries.view_as_source(&self.view()?).filter(|view| view.is_table())?;
        if queries.schema_of(&table).ok()?? == *context.schemas.get(name)? {
            return None;
        }
        let (action, parsed) = queries.parse_cached(node.caller(), self.parsed.request()).ok()?;
        let Action::Select { query, .. } = action else { return None };
        (parsed.context.schemas != context.schemas).then_some(Selection { query, parsed })
    }

    async fn scan(&self, node: &Access, call: &ReadOrigin, sources: &[ScanSource]) -> Result<RunningScan> {
        let queries = queries(node)?;
        let (query, context) = in_place(self.query.text.len(), || {
            queries.plan_scan(&node.scans, &self.query, &self.parsed.context, sources)
        })?;
        let views = sources.iter().enumerate().filter_map(|(index, source)| match source {
            ScanSource::View(view) => Some((index, view.clone())),
            ScanSource::Stream(_) => None,
        });
        let views = views.collect();
        let engine = queries.context().engine();
        let views = open_all(node, call, views, context.skips_errors(), || {
            engine.view_fetches(&self.query, &context)
        })
        .await?;
        queries.scan(&node.scans, query, sources, views).await
    }

    /// Looks up the sources and checks the caller's rights. A view hides a stream of the same name.
    async fn resolve(&self, node: &Access, streams: Streams) -> Result<Vec<ScanSource>> {
        let mut sources = Vec::with_capacity(self.query.sources.len());
        for name in &self.query.sources {
            let name = format!("{}{name}", self.parsed.namespace);
            let source = match queries(node)?.view(&name).await {
                Err(missing)
                    if missing.class() == Some(Class::ViewNotFound) && streams != Streams::Ignore =>
                {
                    // A caller that may see the name learns that it is missing, as it would for a view.
                    let right = if node.can_see(&name) { Right::Describe } else { Right::Read };
                    let stream = node.stream(right, &name)?.streams.find(&name).await?;
                    // Earlier releases return this class for any unknown source.
                    let text = format!("there is no stream or view named {name}");
                    ScanSource::Stream(
                        stream.ok_or_else(|| ServerError::explained(Class::ViewNotFound, text))?,
                    )
                }
                view => ScanSource::View(view?),
            };
            check_source(node, &source)?;
            if streams == Streams::Advise && matches!(source, ScanSource::Stream(_)) {
                let text = format!(
                    "{name} is a stream: read its stored records with client.select, or end the statement with EMIT CHANGES to read new records"
                );
                return Err(ServerError::new(Class::InvalidSqlStatement, text));
            }
            sources.push(source);
        }
        Ok(sources)
    }
}
