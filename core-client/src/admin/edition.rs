//! Keeps the meaning of SQL and of new connectors under an edition, when nodes run a release without that edition.
//!
//! A node with the edition gets the call if there is one. Otherwise edition 2027 refuses the calls whose result it
//! would change, and a later edition refuses all.

use super::relations::Relations;
use crate::{
    client::Client,
    cluster::BoundCall,
    error::{Error, ErrorKind, Result},
    retry::Operation,
    spelling::advice,
};
use hstreamdb_proto::{
    edition::{Edition, Scope},
    parse::sql::{RowChange, StatementKind, code, sets_option, sources},
};
use serde_json::Value as Json;

/// The option that no statement can set on an earlier release.
const IF_NOT_EXISTS: &str = "IF_NOT_EXISTS";

/// The part of a call to which an edition's options can apply.
#[derive(Clone, Copy)]
pub(crate) enum Subject<'a> {
    Statement {
        sql: &'a str,
        namespace: &'a str,
    },
    /// A statement whose query the caller names, so that it cannot start twice.
    NamedQuery {
        sql: &'a str,
        namespace: &'a str,
    },
    Sink {
        target: &'a str,
        config: &'a str,
    },
    Source,
}

impl<'a> Subject<'a> {
    pub(crate) fn sql(sql: &'a str) -> Self {
        Subject::Statement { sql, namespace: "" }
    }

    fn is_creation(self) -> bool {
        match self {
            Subject::Statement { sql, .. } => code(sql).next().is_some_and(|verb| verb.is("CREATE")),
            Subject::NamedQuery { .. } | Subject::Sink { .. } | Subject::Source => true,
        }
    }
}

impl Client {
    /// Makes a call under the client's edition, if it has one. `call` gets the operation, with its need for a node that
    /// has the edition.
    ///
    /// # Errors
    /// Those of `call`. `Unimplemented` if no node has the edition and the call needs one of its options.
    pub(crate) async fn in_edition<T, Call: Future<Output = Result<T>>>(
        &self,
        operation: Operation,
        subject: Subject<'_>,
        call: impl Fn(Operation) -> Call,
    ) -> Result<T> {
        let cluster = &self.cluster;
        let Some(edition) = cluster.settings().edition else { return call(operation).await };
        let mut is_first = true;
        loop {
            let choice = self.needs_edition(edition, subject);
            let needs_edition = choice
                .await
                .map_err(|error| error.with_operation(operation.name).with_may_have_been_applied(false))?;
            let error = match call(Operation { needs_edition, ..operation }).await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            match error.kind() {
                ErrorKind::AlreadyExists if !needs_edition && subject.is_creation() => {
                    let cure = format!(
                        "the server lacks edition {edition}; upgrade it, or use IF NOT EXISTS in SQL"
                    );
                    let message = format!("{} ({cure})", error.message());
                    return Err(error.with_message(message));
                }
                // The last node with the edition has failed. The others may be enough for this call.
                ErrorKind::Unavailable
                    if needs_edition
                        && is_first
                        && !error.may_have_been_applied()
                        && !cluster.has_seen(|node| node.has_edition(edition))
                        && cluster.has_seen(|_| true) =>
                {
                    is_first = false
                }
                _ => return Err(error),
            }
        }
    }

    /// Returns false if no node is known to have the edition, and any node gives the same result.
    fn needs_edition<'a>(&'a self, edition: Edition, subject: Subject<'a>) -> BoundCall<'a, Result<bool>> {
        self.cluster.on_client_runtime(async move {
            if self.cluster.any_node_has(move |node| node.has_edition(edition)).await? {
                return Ok(true);
            }
            if edition > Edition::E2027 {
                let found = self.cluster.node_with_edition(edition, None, &[]).await;
                return found.map(|_| true).map_err(|_| without_node(edition));
            }
            let missing = self.missing_options(subject).await?;
            if (subject.is_creation() || !missing.is_empty())
                && self.cluster.node_with_edition(edition, None, &[]).await.is_ok()
            {
                return Ok(true);
            }
            if missing.is_empty() { Ok(false) } else { Err(refusal(edition, &missing)) }
        })
    }

    /// Returns the options that the edition would add. `WAIT` is not among them, because a request can carry it.
    ///
    /// This repeats the rules of edition 2027 for older servers, and is frozen. Later editions need a newer node.
    async fn missing_options(&self, subject: Subject<'_>) -> Result<Vec<&'static str>> {
        let (sql, namespace) = match subject {
            Subject::Statement { sql, namespace } | Subject::NamedQuery { sql, namespace } => {
                (sql, namespace)
            }
            Subject::Sink { target, config } => {
                let config: Json = serde_json::from_str(config).unwrap_or_default();
                let settings = config.get("hstream").unwrap_or(&config);
                return Ok(missing_of_sink(target, |name| config.get(name).or(settings.get(name)).is_some()));
            }
            Subject::Source => return Ok(Vec::new()),
        };
        let mut words = code(sql).filter(|word| !word.is("OR") && !word.is("REPLACE"));
        let created = words.next().filter(|verb| verb.is("CREATE")).and_then(|_| words.next());
        if created.is_some_and(|kind| kind.is("SINK")) {
            let target = words.skip_while(|word| !word.is("TO")).nth(1).and_then(|word| word.name());
            return Ok(missing_of_sink(&target.unwrap_or_default(), |name| sets_option(sql, name)));
        }
        let qualified = |name: String| format!("{namespace}{name}");
        let names: Vec<String> = sources(sql).into_iter().map(qualified).collect();
        let target = RowChange::of(sql).map(|change| qualified(change.target));
        let relations = if names.is_empty() && target.is_none() {
            Relations::default()
        } else {
            self.relations().await?
        };
        let changes_table = target.as_ref().is_some_and(|target| relations.is_table(target));
        let names_stream = names.iter().any(|name| relations.is_stream(name));
        let creates_stream = created.is_some_and(|kind| kind.is("STREAM"));
        let inserts_continuously = StatementKind::of(sql) == StatementKind::Insert
            && !names.is_empty()
            && (!changes_table || names_stream && !sets_option(sql, "STRICT"));
        // A lone constant, as in a health check, is the same in both modes.
        let has_query =
            code(sql).any(|word| word.is("SELECT")) && code(sql).filter(|word| !word.is(";")).count() > 2;
        let can_be_strict = if target.is_some() { changes_table } else { has_query && !creates_stream };
        let applicable = [
            ("DURATION", creates_stream),
            ("START", names_stream && (created.is_some() || inserts_continuously)),
            ("STRICT", can_be_strict && !relations.lead_to_stream(names)),
            (IF_NOT_EXISTS, inserts_continuously && matches!(subject, Subject::Statement { .. })),
        ];
        let missing = applicable.into_iter().filter(|(name, applies)| *applies && !sets_option(sql, name));
        Ok(missing.map(|(name, _)| name).collect())
    }
}

/// A mirror, which has a `source`, keeps its position anyway.
fn missing_of_sink(target: &str, is_set: impl Fn(&str) -> bool) -> Vec<&'static str> {
    let is_database = ["postgresql", "sqlite"].iter().any(|name| name.eq_ignore_ascii_case(target));
    Vec::from_iter((is_database && !is_set("keep_position") && !is_set("source")).then_some("keep_position"))
}

fn refusal(edition: Edition, missing: &[&str]) -> Error {
    let values = edition.values(Scope::Statement).chain(edition.values(Scope::Sink));
    let options: Vec<_> = values
        .filter(|(name, _)| missing.contains(name))
        .map(|(name, value)| format!("{name} = {value}"))
        .collect();
    let cure = match missing.contains(&IF_NOT_EXISTS) {
        true => advice("[, or name the query with {create_query}]"),
        false => ", or set that yourself".to_owned(),
    };
    Error::new(ErrorKind::Unimplemented, "apply edition").with_message(format!(
        "edition {edition} sets {} here, but no reachable node has that edition, so nothing was done; \
         upgrade the server to 0.9{cure}",
        options.join(" and ")
    ))
}

fn without_node(edition: Edition) -> Error {
    Error::new(ErrorKind::Unimplemented, "apply edition").with_message(format!(
        "SQL and new connectors need a node with edition {edition}, but no reachable node has it, so nothing was \
         done; upgrade the server to {}, or connect with edition {}",
        edition.release(),
        Edition::E2027
    ))
}
