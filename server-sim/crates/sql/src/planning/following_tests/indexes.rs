//! Compares reads by index with scans of the same rows, while the rows change and the indexes are built and dropped.

use super::harness::{INITIAL, Plan, Running, Tables};
use crate::Sql;
use crate::testing::{batch_at, field_values, object};
use hstream_query::Engine as _;
use hstream_query::engine::{Context, IndexKey, Operator, Query, Rows};
use hstream_testkit::sample;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};
use std::sync::Arc;

const INDEXES: [&str; 6] = ["a", "b", "c", "a b", "c a", "b c id"];

/// A view with the numbers `id`, `a` and `b` and the string `c`, with and without indexes.
struct Twins {
    views: [Running; 2],
    context: Context,
    keys: Vec<IndexKey>,
    random: StdRng,
}

impl Twins {
    fn new(statement: &str) -> Twins {
        let (plan, mut context) = (Plan::new(statement, true, None), Context::latest());
        let schema = Sql.result_schema(&plan.0, &plan.1).unwrap().unwrap();
        context.schemas.insert("v".to_owned(), Arc::new(schema));
        context.streams_rows = true;
        let random = StdRng::seed_from_u64(sample::seed() + statement.len() as u64);
        Twins { views: [plan.clone(), plan].map(Running::new), context, keys: Vec::new(), random }
    }

    fn pick<'a>(&mut self, choices: &[&'a str]) -> &'a str {
        choices.choose(&mut self.random).unwrap()
    }

    fn condition(&mut self) -> String {
        let column = self.pick(&["a", "a", "b", "b", "c", "id"]);
        let constants: &[&str] = if column == "c" {
            &["''", "'x'", "'xx'", "'xxa'"]
        } else {
            &["-1", "0", "0.5", "1", "2.0", "3", "5", "NULL"]
        };
        let form = self.pick(&[
            "@ = #",
            "@ = #",
            "@ < #",
            "# < @",
            "@ >= #",
            "@ <= #",
            "@ IN (#, %)",
            "@ BETWEEN # AND %",
            "(@ < # OR @ > %)",
            "(@ = # OR @ IS NULL)",
            "@ IS NULL",
            "@ IS NOT NULL",
        ]);
        form.replace('@', column).replace('#', self.pick(constants)).replace('%', self.pick(constants))
    }

    /// An ordered read selects only its sort keys, so that ties are equal.
    fn select(&mut self) -> String {
        let conditions = Vec::from_iter((0..self.random.random_range(0..3)).map(|_| self.condition()));
        let filter = if conditions.is_empty() {
            String::new()
        } else {
            format!("WHERE ({})", conditions.join(" AND "))
        };
        let items = self.pick(&["*", "*", "COUNT(*)", "a", "b", "c", "a, b", "a, id", "b, c, id", "c, a"]);
        if items.contains('*') {
            return format!("SELECT {items} FROM v {filter}");
        }
        let main = self.pick(&["", " DESC"]);
        let keys = Vec::from_iter(items.split(", ").map(|key| {
            key.to_owned() + self.pick(&[main, main, main, "", " NULLS FIRST", " DESC NULLS LAST"])
        }));
        let (distinct, limit) =
            (self.pick(&["", "", "DISTINCT"]), self.pick(&["", "LIMIT 1", "LIMIT 5", "LIMIT 9 OFFSET 3"]));
        format!("SELECT {distinct} {items} FROM v {filter} ORDER BY {} {limit}", keys.join(", "))
    }

    fn read(&self, view: &dyn Operator, text: &str) -> Vec<String> {
        let query = Query {
            text: text.to_owned(),
            sources: vec!["v".to_owned()],
            is_grouped: text.contains("COUNT"),
            is_view: false,
        };
        let mut read = view.snapshot(&query, &self.context, usize::MAX).unwrap();
        while !read.advance(500, usize::MAX).unwrap() {}
        let mut rows = Vec::from_iter(read.next_page(usize::MAX).iter().map(|row| field_values(row)));
        if !text.contains("ORDER BY") {
            rows.sort();
        }
        rows
    }

    fn compare(mut self, mut change: impl FnMut(&mut Twins, u64)) {
        let mut found = 0;
        for round in 0..sample::some_or_all(20, 400) {
            change(&mut self, round as u64);
            if round % 10 == 1 {
                let chosen = INDEXES.choose_multiple(&mut self.random, 4);
                self.keys = chosen.map(|key| key.split(' ').map(str::to_owned).collect()).collect();
            }
            (0..5).for_each(|_| _ = self.views[0].operator.build_indexes(&self.keys));
            for _ in 0..3 {
                let text = self.select();
                // Not even the key answers this condition.
                let opaque = text.replace("WHERE (", "WHERE COALESCE(NULL, ");
                let rows = self.read(&*self.views[0].operator, &text);
                assert_eq!(
                    rows,
                    self.read(&*self.views[1].operator, &opaque),
                    "{text}: {:?} on {}",
                    self.keys,
                    self.views[0].plan.0.text
                );
                found += rows.len();
            }
        }
        // An entry that is left over could be invisible to reads.
        let [kept, none, rebuilt] = [&self.keys[..], &[], &self.keys].map(|keys| {
            while !self.views[0].operator.build_indexes(keys) {}
            self.views[0].operator.held_bytes()
        });
        assert!(
            found > 50 && kept == rebuilt && none < kept,
            "{}: {found} rows, {kept}, {none} and {rebuilt} bytes",
            self.views[0].plan.0.text
        );
    }
}

#[test]
fn indexed_reads_of_views_over_tables_equal_scans() {
    for select in [
        "t.id AS id, u.n AS a, t.f AS b, t.s AS c FROM t LEFT JOIN u ON t.g = u.id",
        "id, n AS a, f AS b, s AS c FROM t ORDER BY id DESC LIMIT 20",
        "g AS id, n AS a, SUM(f) AS b, MAX(s) AS c FROM t GROUP BY g, n HAVING COUNT(*) <> 2",
        "g AS id, n AS a, MEDIAN(f) AS b, MIN(s) AS c FROM t GROUP BY g, n WITH (TTL = INTERVAL 1 DAY)",
    ] {
        let mut tables = Tables::new(sample::seed());
        Twins::new(&format!("CREATE VIEW v AS SELECT {select}")).compare(|twins, round| {
            for table in 0..2 {
                let (source, records) = match round % 50 {
                    _ if round == 0 => (INITIAL + table, tables.snapshot(table)),
                    17 => (table, tables.truncate(table)),
                    _ => (table, tables.commit(table, 10)),
                };
                twins.views.iter_mut().for_each(|view| view.commit(source, &records));
            }
            if round % 10 == 4 {
                twins.views[0].restart();
            }
        });
    }
}

#[test]
fn indexed_reads_of_tables_and_of_views_over_streams_equal_scans() {
    let groups = "CREATE VIEW v AS SELECT id, LAST_VALUE(a) AS a, 6 / SUM(b) AS b, MAX(c) AS c FROM";
    let kept = "WITH (GRACE = INTERVAL 1 SECOND, KEEP = INTERVAL 4 SECONDS)";
    for statement in [
        "CREATE TABLE v (id INT PRIMARY KEY, a INT, b DECIMAL(4,1), c TEXT) WITH (CHANGE_COLUMN = 'op')".to_owned(),
        "CREATE VIEW v AS SELECT id, a, b, c FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY id ORDER BY @time DESC) = 1".to_owned(),
        format!("{groups} s GROUP BY id WITH (TTL = INTERVAL 5 SECONDS)"),
        format!("{groups} TUMBLE(s, INTERVAL 2 SECONDS) GROUP BY id {kept}"),
        format!("{groups} SESSION(s, INTERVAL 1 SECOND) GROUP BY id EMIT FINAL {kept}"),
    ] {
        Twins::new(&statement).compare(|twins, round| {
            let records = Vec::from_iter((0..12).map(|row| {
                let id = if row == 0 { 0 } else { twins.random.random_range(0..60) };
                // A string among the numbers suspends an index.
                let a = if row == 0 && round % 30 == 12 { r#""1""# } else { twins.pick(&["null", "-1", "0", "1", "2", "3"]) };
                let b = twins.pick(&["null", "-1.5", "0", "0.5", "2", "3"]);
                let c = twins.pick(&["null", r#""""#, r#""x""#, r#""xx""#]);
                let op = twins.pick(&["insert", "update", "update", "delete"]);
                object(&format!(r#"{{"id": {id}, "a": {a}, "b": {b}, "c": {c}, "op": "{op}"}}"#))
            }));
            let time_ms = 1_700_000_000_000 + 1000 * round;
            for Running { operator, .. } in &mut twins.views {
                operator.step(&[Rows { source: 2, ..batch_at(time_ms, &records) }], time_ms).unwrap();
                while operator.is_busy() {
                    operator.step(&[], time_ms).unwrap();
                }
            }
        });
    }
}
