//! Tests every SQL statement against every right. A new kind of statement does not compile until `kinds!`
//! lists it, and then fails until [`cases`] gives the rights that it requires.

use crate::sql::lifecycle::result_of;
use crate::sql::with_tokens::{ADMIN, Server};
use hstream_query::engine::{Action, Context, Dialect, Engine as _, Kind, QueryCreation, QueryTarget};
use hstreamdb::{Client, ErrorKind};
use serde_json::Value;
use std::collections::BTreeSet;

macro_rules! kinds {
    ($($pattern:pat $(if $guard:expr)?,)*) => {
        const KINDS: &[&str] = &[$(stringify!($pattern)),*];

        fn kind_of(statement: &Action) -> Option<&'static str> {
            match statement {
                $($pattern $(if $guard)? => Some(stringify!($pattern)),)*
                // The parser produces neither.
                Action::Pause(Kind::Stream | Kind::View, _) | Action::Resume(Kind::Stream | Kind::View, _) => unreachable!(),
                // These need no case here.
                Action::CreateTables(..)
                | Action::CreateIndex(_)
                | Action::AlterStream(_)
                | Action::AlterColumns(..)
                | Action::AlterTable(_)
                | Action::ClearWarnings(_)
                | Action::SetHold { .. }
                | Action::SetOwner { .. }
                | Action::Refresh(..)
                | Action::DropCascade { .. }
                | Action::DropIndex(_)
                | Action::AppendSelected(_)
                | Action::ChangeTable(_)
                | Action::DescribeSelect(_)
                | Action::Describe(..)
                | Action::ShowCreate(..)
                | Action::ShowFunctions => None,
            }
        }
    };
}

kinds! {
    Action::CreateStream(_),
    Action::CreateQuery(QueryCreation { into: QueryTarget::NewStream, or_replace: false, .. }),
    Action::CreateQuery(QueryCreation { into: QueryTarget::NewStream, or_replace: true, .. }),
    Action::CreateQuery(QueryCreation { into: QueryTarget::View, or_replace: false, .. }),
    Action::CreateQuery(QueryCreation { into: QueryTarget::View, or_replace: true, .. }),
    Action::CreateConnector { request, .. } if request.r#type.eq_ignore_ascii_case("source"),
    Action::CreateConnector { .. },
    Action::Insert { .. },
    Action::CreateQuery(QueryCreation { into: QueryTarget::Stream, .. }),
    Action::Select { emits: true, .. },
    Action::Select { emits: false, .. },
    Action::Show(Kind::Stream),
    Action::Show(Kind::Query),
    Action::Show(Kind::View),
    Action::Show(Kind::Connector),
    Action::Drop { kind: Kind::Stream, .. },
    Action::Drop { kind: Kind::Query, .. },
    Action::Drop { kind: Kind::View, .. },
    Action::Drop { kind: Kind::Connector, .. },
    Action::Terminate(_),
    Action::Pause(Kind::Query, _),
    Action::Pause(Kind::Connector, _),
    Action::Resume(Kind::Query, _),
    Action::Resume(Kind::Connector, _),
    Action::Explain(_),
}

const RIGHTS: [&str; 4] = ["describe", "read", "write", "manage"];
/// All names in the cases. A number replaces `#`, so that attempts do not collide.
const NAMES: [&str; 5] = ["src#", "other#", "out#", "wrong#", "crm#_*"];

const SRC: &str = "CREATE STREAM src#;";
const OTHER: &str = "CREATE STREAM other#;";
const WRONG: &str = "CREATE STREAM wrong#;";
const OUT: &str = "CREATE STREAM out#;";
const QUERY: &str = "CREATE STREAM out# AS SELECT * FROM src#;";
const VIEW: &str = "CREATE VIEW out# AS SELECT a, COUNT(*) AS n FROM src# GROUP BY a;";
const VIEW_WITH_DEAD_LETTERS: &str =
    "CREATE VIEW out# AS SELECT a, COUNT(*) AS n FROM src# GROUP BY a WITH (DEAD_LETTER_STREAM = wrong#);";
/// Placeholder for the statement that creates the sink `out#` of `src#`, which contains a run-time path.
const SINK: &str = "sink";
const PAUSE: &str = "PAUSE QUERY out#;";
const TERMINATE: &str = "TERMINATE QUERY out#;";

const OF_QUERY: &[&str] = &["read:src#", "write:out#", "manage:out#"];
const OF_SINK: &[&str] = &["read:src#", "manage:src#"];

struct Case {
    /// Statements that an administrator runs first.
    setup: &'static [&'static str],
    sql: &'static str,
    /// The rights that the statement requires. Each is necessary, and together they suffice.
    takes: &'static [&'static str],
}

fn cases() -> Vec<Case> {
    let case = |setup, sql, takes| Case { setup, sql, takes };
    vec![
        case(&[], SRC, &["manage:src#"]),
        case(&[SRC], "DROP STREAM src#;", &["manage:src#"]),
        case(&[SRC], "ALTER STREAM src# SET (RETENTION_BYTES = 1000);", &["manage:src#"]),
        case(&[], "CREATE STREAM src# (a INT);", &["manage:src#"]),
        case(&[SRC], "ALTER STREAM src# ADD COLUMN a INT;", &["manage:src#"]),
        case(&[SRC], "DESCRIBE STREAM src#;", &["describe:src#"]),
        case(&[SRC], "SHOW CREATE STREAM src#;", &["describe:src#"]),
        case(&[SRC, VIEW], "DROP STREAM src# CASCADE;", &["manage:src#", "manage:out#"]),
        case(&[SRC, QUERY], "SHOW CREATE QUERY out#;", &["describe:src#", "describe:out#"]),
        case(&[SRC], "SHOW STREAMS;", &["describe:src#"]),
        case(&[SRC], "INSERT INTO src# (a) VALUES (1);", &["write:src#"]),
        case(&[SRC], "SELECT * FROM src# EMIT CHANGES;", &["read:src#"]),
        case(
            &[SRC, WRONG],
            "SELECT * FROM src# EMIT CHANGES WITH (DEAD_LETTER_STREAM = wrong#);",
            &["read:src#", "write:wrong#"],
        ),
        // EXPLAIN accesses no stream.
        case(&[SRC], "SELECT * FROM src#;", &["read:src#"]),
        case(&[], "EXPLAIN SELECT * FROM src#;", &[]),
        // Queries.
        case(&[SRC], QUERY, OF_QUERY),
        case(&[SRC, OUT], "INSERT INTO out# SELECT * FROM src#;", &["read:src#", "write:out#"]),
        case(
            &[SRC, OTHER, QUERY],
            "CREATE OR REPLACE STREAM out# AS SELECT * FROM other#;",
            &["read:src#", "read:other#", "write:out#", "manage:out#"],
        ),
        case(&[SRC, QUERY], "SHOW QUERIES;", &["describe:src#", "describe:out#"]),
        case(&[SRC, QUERY], PAUSE, OF_QUERY),
        case(&[SRC, QUERY, PAUSE], "RESUME QUERY out#;", OF_QUERY),
        case(&[SRC, QUERY], TERMINATE, OF_QUERY),
        case(&[SRC, QUERY, TERMINATE], "DROP QUERY out#;", OF_QUERY),
        // Views.
        case(&[SRC], VIEW, &["read:src#", "manage:out#"]),
        case(&[SRC, WRONG], VIEW_WITH_DEAD_LETTERS, &["read:src#", "manage:out#", "write:wrong#"]),
        case(
            &[SRC, OTHER, VIEW],
            "CREATE OR REPLACE VIEW out# AS SELECT a, COUNT(*) AS n FROM other# GROUP BY a;",
            &["read:src#", "read:other#", "manage:out#"],
        ),
        case(&[SRC, WRONG, VIEW_WITH_DEAD_LETTERS], "SELECT * FROM out#;", &["read:src#"]),
        case(
            &[SRC, OUT],
            "INSERT INTO out# SELECT * FROM src# WITH (HOLD_RECORDS = TRUE);",
            &["read:src#", "manage:src#", "write:out#"],
        ),
        case(&[SRC, VIEW], "ALTER VIEW out# SET (HOLD_RECORDS = TRUE);", &["manage:src#", "manage:out#"]),
        case(&[SRC, VIEW], PAUSE, &["manage:out#"]),
        case(&[SRC, VIEW, PAUSE], "RESUME QUERY out#;", &["manage:out#"]),
        case(&[SRC, VIEW], TERMINATE, &["manage:out#"]),
        case(&[SRC, VIEW], "DROP VIEW out#;", &["manage:out#"]),
        // One of two rights suffices here: see `SHOW_VIEWS`.
        case(&[SRC, WRONG, VIEW_WITH_DEAD_LETTERS], SHOW_VIEWS, &["describe:src#"]),
        // Connectors.
        case(&[SRC], SINK, OF_SINK),
        case(
            &[],
            "CREATE SOURCE CONNECTOR crm# FROM fixture WITH (prefix = 'crm#_', config = CAST ('{}' AS JSONB));",
            &["write:crm#_*", "manage:crm#_*"],
        ),
        case(&[SRC, SINK], "SHOW CONNECTORS;", OF_SINK),
        case(&[SRC, SINK], "SHOW CREATE CONNECTOR out#;", OF_SINK),
        case(&[SRC, SINK], "PAUSE CONNECTOR out#;", OF_SINK),
        case(&[SRC, SINK, "PAUSE CONNECTOR out#;"], "RESUME CONNECTOR out#;", OF_SINK),
        case(&[SRC, SINK], "DROP CONNECTOR out#;", OF_SINK),
    ]
}

/// A view is also listed for a token that may manage its name.
const SHOW_VIEWS: &str = "SHOW VIEWS;";

/// One run of a statement with a token.
struct Attempt<'a> {
    case: &'a Case,
    /// The number that replaces `#`. Refused attempts share the names of the next allowed attempt.
    scene: usize,
    rights: Vec<String>,
    is_allowed: bool,
}

/// Whether a granted right, such as `read` or `read:src#`, covers a needed one.
fn covers(granted: &str, needed: &str) -> bool {
    let (needed, name) = needed.split_once(':').unwrap();
    let (granted, names) = granted.split_once(':').unwrap_or((granted, name));
    names == name && (granted == needed || needed == "describe")
}

/// Builds the attempts for each case: each single right on all streams, all rights except a required one, and exactly
/// the required rights.
fn attempts(cases: &[Case]) -> Vec<Attempt<'_>> {
    let everything = || NAMES.iter().flat_map(|name| RIGHTS.map(|right| format!("{right}:{name}")));
    let (mut attempts, mut scene) = (Vec::new(), 0);
    for case in cases {
        let mut tokens: Vec<Vec<String>> = RIGHTS.iter().map(|right| vec![(*right).to_owned()]).collect();
        let alternative = |granted: &str| case.sql == SHOW_VIEWS && granted == "manage:out#";
        for needed in case.takes {
            tokens.push(
                everything().filter(|granted| !covers(granted, needed) && !alternative(granted)).collect(),
            );
        }
        // A token needs at least one right.
        tokens
            .push(case.takes.iter().chain(&["describe:nothing"]).map(|right| (*right).to_owned()).collect());
        if case.sql == SHOW_VIEWS {
            tokens.push(vec!["manage:out#".to_owned()]);
        }
        for rights in tokens {
            let is_allowed =
                case.takes.iter().all(|needed| rights.iter().any(|granted| covers(granted, needed)))
                    || rights.iter().any(|granted| alternative(granted));
            attempts.push(Attempt { case, scene, rights, is_allowed });
            scene += usize::from(is_allowed);
        }
    }
    attempts
}

fn text(server: &Server, sql: &str, scene: usize) -> String {
    let scene = scene.to_string();
    match sql {
        SINK => server.create_sink(&format!("out{scene}"), &format!("src{scene}")),
        sql => sql.replace('#', &scene),
    }
}

/// Runs a statement. Returns false if it is refused or if it returns a list without this scene's names.
async fn is_served(client: &Client, sql: &str, scene: usize) -> bool {
    let outcome = match sql.contains("EMIT CHANGES") {
        true => match client.query(sql).await {
            Ok(rows) => rows.close().await.map(|()| Vec::new()),
            Err(error) => Err(error),
        },
        false => async { client.execute(sql, ()).await?.all().await }.await,
    };
    match outcome {
        Ok(rows) if sql.starts_with("SHOW") && !sql.starts_with("SHOW CREATE") => {
            let name = if sql == "SHOW STREAMS;" { "src" } else { "out" };
            Value::from(rows).to_string().contains(&format!("\"{name}{scene}\""))
        }
        Ok(_) => true,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => false,
        Err(error) => panic!("{sql}: {error}"),
    }
}

/// The names, statements and states of the streams, queries and connectors. Connectors of earlier scenes create streams
/// meanwhile.
async fn state(admin: &Client) -> BTreeSet<String> {
    let streams = admin.list_streams().await.unwrap().into_iter().map(|stream| stream.name);
    let queries = admin.list_queries().await.unwrap().into_iter().map(|query| format!("{query:?}"));
    let connectors = admin.list_connectors().await.unwrap().into_iter().map(|connector| connector.name);
    streams.filter(|name| !name.starts_with("crm")).chain(queries).chain(connectors).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_statement_takes_exactly_its_rights() {
    let cases = cases();
    let attempts = attempts(&cases);
    let line = |(number, attempt): (usize, &Attempt<'_>)| {
        format!("token{number} {}\n", attempt.rights.join(" ").replace('#', &attempt.scene.to_string()))
    };
    let server = Server::start(&attempts.iter().enumerate().map(line).collect::<String>());
    let admin = server.client(ADMIN).await;

    // Only clients accept a push query with a dead-letter stream.
    let statements = cases.iter().filter_map(|case| {
        hstream_sql::Sql.parse(&text(&server, case.sql, 0), &Context::new(Dialect::STANDARD)).ok()
    });
    let covered = statements.filter_map(|statement| kind_of(&statement));
    assert_eq!(
        covered.collect::<BTreeSet<_>>(),
        KINDS.iter().copied().collect(),
        "each kind of statement has a case"
    );

    let (mut prepared, mut before) = (None, None);
    for (number, Attempt { case, scene, rights, is_allowed }) in attempts.iter().enumerate() {
        if prepared.replace(*scene) != Some(*scene) {
            before = None;
            for sql in case.setup.iter().map(|sql| text(&server, sql, *scene)) {
                admin.execute(&sql, ()).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
            }
        }
        let (sql, client) = (text(&server, case.sql, *scene), server.client(&format!("token{number}")).await);
        // Consecutive refusals share a scene and its state.
        if *is_allowed {
            before = None;
        } else if before.is_none() {
            before = Some(state(&admin).await);
        }
        assert_eq!(is_served(&client, &sql, *scene).await, *is_allowed, "{sql} with {rights:?}");
        if let Some(before) = &before {
            assert_eq!(state(&admin).await, *before, "{sql} with {rights:?} has changed something");
        }
        client.close(crate::sql::TIMEOUT).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_reason_for_a_dropped_row_is_shown_only_to_readers_of_its_stream() {
    let server = Server::start("monitor describe\nreader read\n");
    let admin = server.client(ADMIN).await;
    for sql in [
        "CREATE STREAM src;",
        "CREATE VIEW v AS SELECT a, SUM(CAST (b AS INTEGER)) AS n FROM src GROUP BY a;",
        "INSERT INTO src (a, b) VALUES (1, 'confidential');",
        // This read waits until the view contains the row.
        "SELECT * FROM v;",
    ] {
        admin.execute(sql, ()).await.unwrap();
    }
    for (token, sees_row) in [("reader", true), ("monitor", false)] {
        let shown = result_of(&server.client(token).await, "SHOW QUERIES;").await.to_string();
        let over_http = server.http(token, "GET /v1/queries/v", "").await.rest().await;
        let in_console = server.http(token, "GET /console/queries/v", "").await.rest().await;
        for answer in [shown, over_http, in_console] {
            assert!(answer.contains("\"reason\""), "{answer}");
            assert_eq!(answer.contains("confidential"), sees_row, "{token}: {answer}");
        }
    }
}
