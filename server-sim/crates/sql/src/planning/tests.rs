//! Whole queries, from their text to their results. Every step is followed by a restart.

use crate::Sql;
use crate::testing::{self, States, object, plain_members};
use crate::values::record;
use crate::values::struct_codec;
use bytes::Bytes;
use hstream_query::engine::{
    Action, Context, Dialect, Operator, Query, QueryCreation, Rows, Source, SqlError,
};
use hstream_query::{Engine, state_prefix};

/// Records that are appended to a stream at a time.
pub(super) type Append<'a> = (&'a str, u64, &'a [&'a str]);

pub(super) fn context() -> Context {
    Context::new(Dialect::STANDARD)
}

pub(super) fn parse(text: &str) -> Result<Query, SqlError> {
    match Sql.parse(text, &context())? {
        Action::Select { query, .. } | Action::CreateQuery(QueryCreation { query, .. }) => Ok(query),
        other => panic!("{other:?}"),
    }
}

/// A query that is planned and restored again after each step.
pub(super) struct Restarting {
    pub(super) query: Query,
    pub(super) context: Context,
    /// The stream of each value of [`Rows::source`].
    pub(super) streams: Vec<String>,
    pub(super) states: States,
    pub(super) errors: Vec<String>,
}

impl Restarting {
    pub(super) fn new(text: &str) -> Restarting {
        let query = parse(text).unwrap_or_else(|error| panic!("{text}: {error}"));
        Restarting {
            streams: query.sources.clone(),
            query,
            context: context(),
            states: States::new(),
            errors: Vec::new(),
        }
    }

    pub(super) fn operator(&self) -> Box<dyn Operator> {
        let mut operator = Sql
            .plan(&self.query, &self.context)
            .unwrap_or_else(|error| panic!("{}: {error}", self.query.text));
        self.states.iter().for_each(|(key, state)| assert!(operator.restore(key, state).unwrap(), "{key:?}"));
        operator
    }

    /// Processes appends in one step, and returns the results.
    pub(super) fn step(&mut self, appends: &[Append<'_>], watermark_ms: u64) -> Vec<String> {
        let records: Vec<Vec<Bytes>> =
            appends.iter().map(|(.., rows)| rows.iter().map(|row| object(row)).collect()).collect();
        let batches = appends.iter().zip(&records).map(|((stream, time_ms, _), records)| {
            let source = self.streams.iter().position(|known| known == stream).unwrap();
            Rows { source, shard: source as u64 + 1, lsn: *time_ms, time_ms: *time_ms, first: 0, records }
        });
        let (mut batches, mut operator, mut results) =
            (batches.collect::<Vec<_>>(), self.operator(), Vec::new());
        loop {
            let step = operator.step(&std::mem::take(&mut batches), watermark_ms).unwrap();
            let fields =
                step.results.iter().map(|result| plain_members(record::key_and_fields(&result.record).1));
            results.extend(fields.map(|fields| fields.trim().to_owned()));
            self.errors.extend(step.dropped.iter().map(|error| error.why.clone()));
            crate::testing::change(&mut self.states, step);
            if !operator.is_busy() {
                return results;
            }
        }
    }
}

/// The results of a continuous query for appends that each are a step, in sorted order. Time then runs out.
pub(super) fn results(text: &str, appends: &[Append<'_>]) -> Vec<String> {
    let mut query = Restarting::new(&format!("{text} EMIT CHANGES"));
    let mut all: Vec<String> = appends.iter().flat_map(|append| query.step(&[*append], append.1)).collect();
    all.extend(query.step(&[], 1 << 40));
    assert_eq!(query.errors, [""; 0], "{text}");
    all.sort();
    all
}

pub(super) fn refusal(text: &str) -> String {
    let planned = parse(text).and_then(|query| Sql.plan(&query, &context()).map(drop));
    planned.expect_err(text).text
}

const SHOP: [Append<'static>; 3] = [
    ("users", 1000, &[r#"{"id": 1, "name": "Ann"}"#, r#"{"id": 2, "name": "Bo"}"#]),
    ("orders", 2000, &[r#"{"id": 10, "user": 1, "amount": 5}"#, r#"{"id": 11, "user": 3, "amount": 7}"#]),
    ("orders", 9000, &[r#"{"id": 12, "user": 2, "amount": 9}"#]),
];

#[test]
fn joins_match_within_their_interval() {
    let join = |kind: &str, rest: &str| {
        results(&format!("SELECT o.id, name FROM orders o {kind} users u ON u.id = o.user {rest}"), &SHOP)
    };
    let within = "WITHIN (INTERVAL 5 SECONDS)";
    assert_eq!(join("JOIN", within), ["id=10 name=Ann"]);
    assert_eq!(join("LEFT JOIN", within), ["id=10 name=Ann", "id=11 name=NULL", "id=12 name=NULL"]);
    assert_eq!(join("RIGHT OUTER JOIN", within), ["id=10 name=Ann", "id=NULL name=Bo"]);
    assert_eq!(join("FULL JOIN", within).len(), 4);
    assert_eq!(join("JOIN", "WITHIN 8 SECONDS"), ["id=10 name=Ann", "id=12 name=Bo"]);
    assert_eq!(
        join("JOIN", "AND o.@time BETWEEN u.@time + INTERVAL 2 SECONDS AND u.@time + INTERVAL 8 SECONDS"),
        ["id=12 name=Bo"]
    );
}

#[test]
fn conditions_are_pushed_down_only_where_that_keeps_the_result() {
    let left = |on: &str, filter: &str| {
        let text = format!(
            "SELECT o.id, u.name FROM orders o LEFT JOIN users u ON u.id = o.user {on} WITHIN 1 HOUR {filter}"
        );
        results(&text, &SHOP)
    };
    assert_eq!(left("", "WHERE u.name IS NULL"), ["id=11 name=NULL"]);
    assert_eq!(left("AND u.name = 'Bo'", ""), ["id=10 name=NULL", "id=11 name=NULL", "id=12 name=Bo"]);
    assert_eq!(left("AND o.amount > 8", ""), ["id=10 name=NULL", "id=11 name=NULL", "id=12 name=Bo"]);
    assert_eq!(left("", "WHERE o.amount > 6"), ["id=11 name=NULL", "id=12 name=Bo"]);
    let comma = "SELECT o.id FROM orders o, users u WITHIN 1 HOUR WHERE u.id = o.user AND u.name = 'Ann'";
    assert_eq!(results(comma, &SHOP), ["id=10"]);
}

#[test]
fn star_qualifies_only_colliding_names() {
    let select = |items: &str| {
        results(
            &format!("SELECT {items} FROM orders o JOIN users u ON u.id = o.user WITHIN 5 SECONDS"),
            &SHOP,
        )
    };
    let sorted = |items: &str| {
        let row = select(items).concat();
        let mut fields: Vec<&str> = row.split(' ').collect();
        fields.sort_unstable();
        fields.join(" ")
    };
    assert_eq!(sorted("*"), "amount=5 id=10 name=Ann u.id=1 user=1");
    assert_eq!(sorted("u.*"), "id=1 name=Ann");
    assert_eq!(sorted("u.*, o.id"), "id=10 name=Ann u.id=1");
    assert_eq!(sorted("u.*, UPPER(u.name) AS name"), "id=1 name=ANN");
    assert_eq!(sorted("o.id, u.id"), "id=10 u.id=1");
    // A row without an order must not show the user's id as that of an order.
    let unmatched =
        "SELECT * FROM orders o RIGHT JOIN users u ON u.id = o.user WITHIN 5 SECONDS WHERE o.id IS NULL";
    assert_eq!(results(unmatched, &SHOP), ["u.name=Bo u.id=2"]);
}

#[test]
fn an_unqualified_name_that_two_streams_have_is_reported() {
    let mut query = Restarting::new(
        "SELECT id FROM orders o JOIN users u ON u.id = o.user WITHIN 5 SECONDS EMIT CHANGES",
    );
    assert_eq!(query.step(&SHOP, 9000), ["id=NULL"]);
    assert_eq!(query.errors, ["JOIN: id is ambiguous, because several streams have it: write stream.id"]);
}

#[test]
fn the_upstream_join_test_has_one_row() {
    let text = "SELECT b, SUM(s1.a), SUM(s2.a) FROM s1 INNER JOIN s2 ON s1.b = s2.b WITHIN (INTERVAL 1 HOUR) GROUP BY s1.b";
    let appends: [Append<'_>; 2] = [("s1", 1, &[r#"{"a": 1, "b": 3}"#]), ("s2", 2, &[r#"{"a": 2, "b": 3}"#])];
    assert_eq!(results(text, &appends), ["b=3 SUM(s1.a)=1 SUM(s2.a)=2"]);
}

#[test]
fn subqueries_compose() {
    let orders = &SHOP[1..];
    for (text, expected) in [
        (
            "SELECT n + 1 AS m FROM (SELECT amount * 2 AS n FROM orders WHERE id > 10) t WHERE n < 18",
            &["m=15"][..],
        ),
        (
            "WITH big(n) AS (SELECT amount FROM orders WHERE amount > 6) SELECT n FROM big UNION ALL SELECT -n FROM big",
            &["n=-7", "n=-9", "n=7", "n=9"],
        ),
        ("SELECT amount > 6 AS big FROM orders UNION SELECT TRUE FROM orders", &["big=FALSE", "big=TRUE"]),
        (
            "SELECT id, v.label FROM orders JOIN (VALUES (1, 'one'), (3, 'three')) v(n, label) ON v.n = user",
            &["id=10 label=one", "id=11 label=three"],
        ),
        (
            "SELECT id, n, i FROM orders, UNNEST([user, amount]) WITH ORDINALITY AS t(n, i) WHERE id = 12",
            &["id=12 n=2 i=1", "id=12 n=9 i=2"],
        ),
        ("SELECT UNNEST([id, amount]) AS n FROM orders WHERE user = 1", &["n=10", "n=5"]),
        ("SELECT item.a FROM orders CROSS JOIN UNNEST([{a: id}]) AS item WHERE user = 1", &["a=10"]),
        (
            "SELECT amount - LAG(amount, 1, 0) OVER (ORDER BY @time) AS rise FROM orders",
            &["rise=2", "rise=2", "rise=5"],
        ),
        (
            "SELECT id FROM orders QUALIFY ROW_NUMBER() OVER (PARTITION BY amount > 6 ORDER BY @time) = 1",
            &["id=10", "id=11"],
        ),
        (
            "SELECT MAX(n) AS top FROM (SELECT amount > 6 AS big, COUNT(*) AS n FROM orders GROUP BY 1)",
            &["top=1", "top=2", "top=NULL"],
        ),
    ] {
        assert_eq!(results(text, orders), expected, "{text}");
    }
}

#[test]
fn subquery_predicates_run_as_joins() {
    let counts =
        "WITH known AS (SELECT id, COUNT(*) AS n FROM users GROUP BY id) SELECT o.id FROM orders o WHERE";
    for (condition, expected) in [
        ("user IN (SELECT id FROM known)", &["id=10", "id=12"][..]),
        ("NOT EXISTS (SELECT 1 FROM known k WHERE k.id = o.user)", &["id=11"]),
        ("amount > 5 AND EXISTS (SELECT * FROM known WHERE id = o.user)", &["id=12"]),
        ("user > (SELECT MAX(id) FROM known)", &["id=11"]),
    ] {
        assert_eq!(results(&format!("{counts} {condition}"), &SHOP), expected, "{condition}");
    }
}

#[test]
fn a_join_stores_whether_a_record_has_the_field_that_an_alias_names() {
    let appends: [Append<'_>; 2] = [
        ("users", 1000, &[r#"{"id": 1, "name": null}"#, r#"{"id": 2}"#]),
        ("orders", 2000, &[r#"{"id": 10, "user": 1}"#, r#"{"id": 11, "user": 2}"#]),
    ];
    let join = "SELECT o.id AS name FROM orders o JOIN users u ON u.id = o.user WITHIN (INTERVAL 5 SECONDS)";
    assert_eq!(results(&format!("{join} WHERE name IS NULL"), &appends), ["name=10"]);
    assert_eq!(results(&format!("{join} WHERE name > 0"), &appends), ["name=11"]);
}

#[test]
fn windowed_results_join_and_group_on_their_window() {
    let bids: [Append<'_>; 2] =
        [("bids", 1000, &[r#"{"a": 1}"#, r#"{"a": 1}"#, r#"{"a": 2}"#]), ("bids", 11_000, &[r#"{"a": 2}"#])];
    let text = "WITH counts AS (SELECT a, COUNT(*) AS n FROM TUMBLE(bids, INTERVAL 10 SECONDS) GROUP BY a)
        SELECT c.a, c.n FROM counts c JOIN (SELECT window_end, MAX(n) AS top FROM counts GROUP BY window_end) m
        ON c.window_end = m.window_end AND c.n >= m.top";
    assert_eq!(results(text, &bids), ["a=1 n=2", "a=2 n=1"]);
    let mut query = Restarting::new(&format!("{text} EMIT CHANGES"));
    query.step(&bids, 1 << 40);
    let mut later = Restarting::new(&format!("{text} EMIT CHANGES"));
    later.step(&bids[1..], 1 << 40);
    assert_eq!(query.states.len(), later.states.len(), "closed windows leave no state");
}

#[test]
fn change_column_reports_updates_and_deletions() {
    let top = "SELECT id FROM (SELECT id, ROW_NUMBER() OVER (ORDER BY amount DESC) AS rn FROM orders) WHERE rn <= 1";
    let mut query = Restarting::new(&format!("{top} EMIT CHANGES WITH (CHANGE_COLUMN = op)"));
    assert_eq!(query.step(&SHOP[1..2], 2000), ["id=11 op=insert"]);
    assert_eq!(query.step(&SHOP[2..], 9000), ["id=12 op=update"]);
    let mut query = Restarting::new(
        "SELECT COUNT(*) AS n FROM orders HAVING n < 3 EMIT CHANGES WITH (CHANGE_COLUMN = op)",
    );
    assert_eq!(query.step(&SHOP[1..2], 2000), ["n=2 op=insert"]);
    assert_eq!(query.step(&SHOP[2..], 9000), ["n=2 op=delete"]);
}

#[test]
fn row_sees_the_view_as_of_its_own_time_for_any_step_size() {
    let mut view =
        Restarting::new("CREATE VIEW names AS SELECT id, LAST(name) AS name FROM users GROUP BY id");
    view.step(&SHOP[..1], 1000);
    let appends: [Append<'_>; 5] = [
        ("users", 1000, &[r#"{"id": 1, "name": "counted already"}"#]),
        ("orders", 2000, &[r#"{"user": 1}"#]),
        ("users", 3000, &[r#"{"id": 1, "name": "Anne"}"#]),
        ("orders", 3000, &[r#"{"user": 1}"#, r#"{"user": 2}"#]),
        ("users", 4000, &[r#"{"id": 2, "name": "Bob"}"#]),
    ];
    for size in 1..=appends.len() {
        let mut query = Restarting::new("SELECT name FROM orders JOIN names ON id = user EMIT CHANGES");
        let mut inner = context();
        inner.sources = vec![Source::Stream { index: 1, start: vec![(2, 1001, 0)] }];
        query.streams = vec!["orders".to_owned(), "users".to_owned()];
        query.context.sources = vec![
            Source::Stream { index: 0, start: Vec::new() },
            Source::View { query: view.query.clone(), context: inner },
        ];
        let copied = |(key, state): (&Bytes, &Bytes)| {
            (Bytes::from([&state_prefix(0, 1)[..], key].concat()), state.clone())
        };
        query.states = view.states.iter().map(copied).collect();
        let results: Vec<String> = appends.chunks(size).flat_map(|step| query.step(step, 0)).collect();
        assert_eq!(results, ["name=Ann", "name=Anne", "name=Bo"], "{size}");
    }
}

#[test]
fn a_view_can_be_a_top_n() {
    let mut view = Restarting::new(
        "CREATE VIEW top AS SELECT id, amount FROM orders QUALIFY RANK() OVER (ORDER BY amount DESC) <= 2",
    );
    assert_eq!(view.step(&SHOP[1..], 9000), [""; 0]);
    let read = parse("SELECT id FROM top ORDER BY amount").unwrap();
    let rows = view.operator().snapshot(&read, &context(), 1 << 20).unwrap().next_page(1 << 20);
    assert_eq!(rows.iter().map(|row| plain_members(row)).collect::<String>(), " id=11 id=12");
    assert!(rows.iter().all(|row| struct_codec::members(row).count() == 1));
}

#[test]
fn only_an_unchanged_select_keeps_the_state_of_a_pipeline() {
    let keeps = |old: &str, new: &str| {
        Sql.keeps_groups((&parse(old).unwrap(), &context()), (&parse(new).unwrap(), &context()))
    };
    let text = "SELECT a.x FROM a JOIN b USING (k) WITHIN 1 HOUR";
    assert!(keeps(text, &format!("{} WITH (START = EARLIEST, GRACE = '1 minute')", text.replace(' ', "  "))));
    assert!(!keeps(text, &text.replace("a.x", "a.y")));
    assert!(!keeps(text, "SELECT x, COUNT(*) FROM a GROUP BY x"));
    assert!(keeps(text, &format!("{text} WITH (TTL = '1 day')")));
}

#[test]
fn unsupported_queries_are_refused_with_advice() {
    let deep = format!("SELECT a FROM {}s{}", "(SELECT a FROM ".repeat(20), ")".repeat(20));
    let sources =
        (0..17).map(|number| format!("SELECT a FROM s{number}")).collect::<Vec<_>>().join(" UNION ALL ");
    for (text, expected) in [
        ("SELECT 1 FROM a JOIN b ON a.k = b.k", "would keep every record: add WITHIN"),
        ("SELECT 1 FROM a JOIN b ON a.p BETWEEN b.p AND b.p + 10", "would keep every record"),
        ("SELECT 1 FROM a JOIN b ON x = y WITHIN 1 HOUR", "must name the stream of x: write a.x or b.x"),
        ("SELECT 1 FROM a, b WITHIN 1 HOUR WHERE x = y", "must name the stream of x"),
        ("SELECT 1 FROM a JOIN a ON TRUE", "FROM names a twice"),
        ("SELECT 1 FROM a JOIN (SELECT k FROM b GROUP BY k) t USING (k) WITHIN 1 HOUR", "needs no WITHIN"),
        ("SELECT t.z FROM a JOIN (SELECT k FROM b) t USING (k)", "t has no column z: it has k"),
        ("SELECT j FROM (SELECT j, k FROM a) s JOIN (SELECT j, k FROM b) t USING (k)", "j is ambiguous"),
        ("SELECT a FROM s UNION ALL SELECT a, b FROM t", "have 1 and 2 columns"),
        ("SELECT a FROM s UNION ALL SELECT * FROM t", "list them instead of *"),
        ("SELECT a FROM (SELECT a FROM s WITH (START = EARLIEST))", "only options about time"),
        ("SELECT ROW_NUMBER() OVER (ORDER BY a) AS rn FROM s WHERE rn = 1", "use QUALIFY"),
        ("SELECT ROW_NUMBER() FROM s", "needs OVER"),
        ("SELECT a FROM s WHERE a NOT IN (SELECT a FROM t)", "would keep every record"),
        ("SELECT a FROM s WHERE EXISTS (SELECT 1 FROM t WHERE t.id = owner)", "must name the table of owner"),
        ("SELECT op FROM s EMIT CHANGES WITH (CHANGE_COLUMN = op)", "which the select list has already"),
        ("CREATE VIEW v AS SELECT a FROM s", "a view needs a GROUP BY"),
        ("CREATE VIEW v AS SELECT a.x FROM a JOIN b USING (k) WITHIN 1 HOUR", "a view needs a GROUP BY"),
        (
            &format!("SELECT a FROM s WHERE a{} IN (SELECT a FROM t)", "+a".repeat(9000)),
            "more than 100 levels",
        ),
        (&format!("SELECT a{} FROM s", " IN (SELECT 1)".repeat(4000)), "at most 16 subqueries"),
        (&deep, "nested at most 16 levels"),
        (&format!("{sources} EMIT CHANGES"), "at most 16 streams and views"),
    ] {
        assert!(refusal(text).contains(expected), "{text}: {}", refusal(text));
    }
}

#[test]
fn new_syntax_needs_the_standard_dialect() {
    for text in [
        "SELECT a.x FROM a JOIN b ON a.k = b.k WITHIN (INTERVAL 1 HOUR) EMIT CHANGES;",
        "WITH t AS (SELECT a FROM s) SELECT a FROM t EMIT CHANGES;",
        "SELECT a FROM s UNION ALL SELECT a FROM t EMIT CHANGES;",
        "SELECT SUM(a) OVER (ORDER BY b) FROM s EMIT CHANGES;",
        "SELECT a FROM s EMIT CHANGES WITH (CHANGE_COLUMN = op);",
    ] {
        assert_eq!(
            Sql.parse(text, &Context::new(Dialect::FIRST)).unwrap_err().class,
            SqlError::DIALECT,
            "{text}"
        );
    }
}

#[test]
fn explain_numbers_the_operators_and_names_their_state_bounds() {
    let explain = |text: &str| Sql.describe_plan(&parse(text).unwrap(), &context()).unwrap();
    let plan = explain("SELECT a.x FROM a JOIN b ON a.k = b.k WITHIN 1 HOUR WHERE b.y > 1");
    let lines: Vec<&str> = plan.lines().collect();
    assert_eq!(lines[..2], ["1. Reads each record of a.", "2. Selects a.k, a.x."], "{plan}");
    assert_eq!(lines[3], "4. Keeps the rows where the condition on b is TRUE. Selects b.k.");
    assert!(lines[4].starts_with("5. From 2 and 4: ") && lines[4].contains("1 hour"), "{plan}");
    assert!(explain("SELECT a.x FROM a JOIN b USING (k)").contains("runs only over stored records"));
}

#[test]
fn a_join_condition_that_compares_a_column_with_itself_is_refused() {
    for on in ["id = id", "id = u.id"] {
        let text =
            format!("SELECT * FROM orders JOIN (SELECT id FROM users GROUP BY id) u ON {on} EMIT CHANGES");
        assert_eq!(refusal(&text), "ON compares u.id with itself: name both tables");
    }
}

#[test]
fn a_plan_names_all_window_functions_and_the_condition_of_exists() {
    let text = "SELECT LAG(o.id) OVER w AS a, COUNT(*) OVER w AS b FROM orders o
        WHERE NOT EXISTS (SELECT 1 FROM users u WHERE u.at BETWEEN o.at AND o.at + INTERVAL 2 DAY)
        WINDOW w AS (ORDER BY @time) EMIT CHANGES";
    let plan = testing::plan_text(&parse(text).unwrap()).unwrap();
    for part in ["Computes LAG(o.id), COUNT(*) in", "of o and u on u.at BETWEEN", "is 2 days 1 minute past"] {
        assert!(plan.contains(part), "{part}: {plan}");
    }
}

#[test]
fn the_stored_rows_of_a_view_have_no_append_time() {
    let mut context = context();
    context.sources = vec![Source::ViewRows { index: 0, columns: vec!["at".into(), "n".into()] }];
    let plan = |text: &str| Sql.plan_finite(&parse(text).unwrap(), &context, 1 << 20).map(drop);
    for text in [
        "SELECT SUM(n) FROM TUMBLE(v, INTERVAL 1 MINUTE) GROUP BY window_start",
        "SELECT @time FROM (SELECT n FROM v GROUP BY n) x",
    ] {
        assert!(plan(text).unwrap_err().to_string().contains("have no append time"), "{text}");
    }
    plan("SELECT SUM(n) FROM TUMBLE(v, at, INTERVAL 1 MINUTE) GROUP BY window_start").unwrap();
}
