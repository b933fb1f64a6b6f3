//! Resolves the sources of a finite `SELECT`, and opens it as a view read or as a scan.

use super::pages::{Pages, Source};
use super::selection::{Opened, ReadOrigin, Selection};
use crate::api::query::queries;
use crate::auth::Right;
use crate::error::{Class, Result, ServerError};
use crate::node::access::Access;
use crate::query::{Definition, ScanSource, ViewPages};
use crate::stream::Stream;
use futures::{StreamExt as _, stream};
use hstream_query::engine::{Command, Statement};
use hstream_streams::status::status;
use std::sync::Arc;
use tokio::time::timeout_at;
use tonic::Status;

/// The treatment of a source that is a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Streams {
    /// Read its stored records.
    Scan,
    /// Fail, and say how to read it.
    Advise,
    /// Report a missing view.
    Ignore,
}

/// A source that the caller may read.
enum Named {
    Stream(Arc<Stream>),
    View(Arc<Definition>),
}

impl Named {
    fn check(&self, node: &Access) -> Result<()> {
        match self {
            Named::Stream(stream) => node.stream(Right::Read, &stream.name).map(drop),
            Named::View(view) => view.check_read(node.caller()),
        }
    }
}

impl Selection {
    /// Starts the statement and returns its first page.
    ///
    /// # Errors
    /// The statement's error. [`Class::ServerNotAvailable`] with the reason if a view or the store does not answer in time.
    pub(crate) async fn open(
        &self,
        node: &Access,
        call: &ReadOrigin,
        streams: Streams,
    ) -> Result<Opened, Status> {
        // Another node forwards only view reads.
        if self.query.sources.is_empty() || call.is_forwarded {
            return self.read_view(node, call).await;
        }
        let queries = queries(node).map_err(status)?;
        let late = |_| {
            status(ServerError::new(Class::ServerNotAvailable, "the store did not answer in time; try again"))
        };
        let named =
            timeout_at(call.deadline, self.resolve(node, streams)).await.map_err(late)?.map_err(status)?;
        let engine = queries.context().engine().map_err(status)?;
        if matches!(named[..], [Named::View(_)]) && engine.is_view_read(&self.query, &self.context) {
            return self.read_view(node, call).await;
        }
        let sources = named.iter().map(|source| match source {
            Named::Stream(stream) => Ok(ScanSource::Stream(stream.clone())),
            Named::View(view) => Ok(ScanSource::View(view.clone(), all_rows(node, call, view)?)),
        });
        let sources = sources.collect::<Result<_>>().map_err(status)?;
        let scan = timeout_at(call.deadline, queries.scan(&node.scans, &self.query, &self.context, sources));
        let scan = scan.await.map_err(late)?.map_err(status)?;
        let check = move |node: &Access| named.iter().try_for_each(|source| source.check(node));
        Pages::open(node, check, Source::Scan(Box::new(scan))).await
    }

    /// Looks up the sources and checks the caller's rights. A view hides a stream of the same name.
    async fn resolve(&self, node: &Access, streams: Streams) -> Result<Vec<Named>> {
        let mut sources = Vec::with_capacity(self.query.sources.len());
        for name in &self.query.sources {
            let name = format!("{}{name}", self.namespace);
            let source = match queries(node)?.view(&name).await {
                Err(missing)
                    if missing.class() == Some(Class::ViewNotFound) && streams != Streams::Ignore =>
                {
                    // A caller that may see the name learns that it is missing, as it would for a view.
                    let right = if node.can_see(&name) { Right::Describe } else { Right::Read };
                    let stream = node.stream(right, &name)?.streams.find(&name).await?;
                    // Earlier releases return this class for any unknown source.
                    let text = format!("there is no stream or view named {name}");
                    Named::Stream(stream.ok_or_else(|| ServerError::new(Class::ViewNotFound, text))?)
                }
                view => Named::View(view?),
            };
            source.check(node)?;
            if streams == Streams::Advise && matches!(source, Named::Stream(_)) {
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

/// Reads all rows of a view for a scan, in the same way as a client would.
fn all_rows(node: &Access, call: &ReadOrigin, view: &Definition) -> Result<ViewPages> {
    let sql = format!("SELECT * FROM \"{}\";", view.result.name.replace('"', "\"\""));
    let (Command::Statement(Statement::Select { query, .. }), context) = queries(node)?.parse(&sql, "")?
    else {
        return Err(ServerError::new(Class::ViewNotFound, view.result.name.as_str()));
    };
    let (selection, node, call) =
        (Selection { sql, query, context, namespace: String::new() }, node.clone(), call.clone());
    let opened = stream::once(async move { selection.read_view(&node, &call.renewed()).await });
    let pages = opened.flat_map(|opened| match opened {
        Ok((first, rest)) => stream::iter([Ok(first)]).chain(stream::try_unfold(rest, next_page)).boxed(),
        Err(error) => stream::iter([Err(error)]).boxed(),
    });
    Ok(pages.boxed())
}

async fn next_page(pages: Option<Pages>) -> Result<Option<Opened>, Status> {
    let Some(mut pages) = pages else { return Ok(None) };
    let page = pages.next().await?;
    let rest = (!page.end).then_some(pages);
    Ok(Some((page, rest)))
}
