//! Window functions through SQL text. Every step is followed by a restart.

use crate::testing::{self, States, batch_at, change, object, operator, values};
use hstream_query::engine::{Action, QueryCreation};

/// Runs a step with one batch for each list of records. Steps are a second apart. Returns the values of their results.
fn results(text: &str, steps: &[&[&str]]) -> Vec<String> {
    let (mut query, mut states) = (operator(text), States::new());
    let run = |(records, second): (&&[&str], u64)| {
        let records: Vec<_> = records.iter().map(|json| object(json)).collect();
        let (mut batches, mut results) = (vec![batch_at(second * 1000, &records)], Vec::new());
        while !batches.is_empty() || query.is_busy() {
            let step = query.step(&std::mem::take(&mut batches), second * 1000).unwrap();
            assert_eq!(step.dropped, []);
            results.extend(step.results.iter().map(|result| values(result).trim().to_owned()));
            change(&mut states, step);
        }
        query = operator(text);
        states.iter().for_each(|(key, state)| assert!(query.restore(key, state).unwrap()));
        results.join(", ")
    };
    steps.iter().zip(1..).map(run).collect()
}

const BIDS: [&[&str]; 3] = [
    &[r#"{"item": "a", "price": 5}"#, r#"{"item": "a", "price": 7}"#, r#"{"item": "b", "price": 1}"#],
    &[r#"{"item": "a", "price": 6}"#],
    &[r#"{"item": "b", "price": 20}"#, r#"{"item": "a", "price": 2}"#],
];

#[test]
fn a_top_n_emits_its_changes() {
    let top = |columns: &str| {
        let ranked = "SELECT *, ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) AS r FROM bids";
        results(
            &format!("SELECT {columns} FROM ({ranked}) WHERE r <= 2 EMIT CHANGES WITH (CHANGE_COLUMN = op)"),
            &BIDS,
        )
    };
    let first = "7 1 insert, 5 2 insert, 1 1 insert";
    assert_eq!(top("price, r"), [first, "6 2 update", "20 1 update, 1 2 insert"]);
    assert_eq!(top("price"), ["7 insert, 5 insert, 1 insert", "5 delete, 6 insert", "20 insert"]);
}

#[test]
fn deduplication_keeps_the_first_or_the_last_record() {
    let kept = |order: &str| {
        let rank = format!("ROW_NUMBER() OVER (PARTITION BY item ORDER BY {order})");
        results(&format!("SELECT item, price FROM bids QUALIFY {rank} = 1 EMIT CHANGES"), &BIDS)
    };
    assert_eq!(kept("@time"), ["a 5, b 1", "", ""]);
    assert_eq!(kept("@time DESC"), ["a 7, b 1", "a 6", "b 20, a 2"]);
}

#[test]
fn offsets_and_moving_aggregates_follow_the_arrival_order() {
    let of = |items: &str| {
        results(
            &format!("SELECT {items} FROM bids WINDOW w AS (PARTITION BY item ORDER BY @time) EMIT CHANGES"),
            &BIDS,
        )
    };
    assert_eq!(of("price - LAG(price, 1, 0) OVER w"), ["5, 2, 1", "-1", "19, -4"]);
    assert_eq!(
        of("SUM(price) OVER w, MAX(price) OVER (w ROWS 1 PRECEDING)"),
        ["5 5, 12 7, 1 1", "18 7", "21 20, 20 6"]
    );
    assert_eq!(of("COUNT(*) OVER (w RANGE INTERVAL 1 SECOND PRECEDING)"), ["1, 2, 1", "3", "1, 2"]);
    assert_eq!(of("price, LEAD(price) OVER w"), ["5 7", "7 6", "1 20, 6 2"]);
    let second = |second: u8| format!("1970-01-01T00:00:0{second}Z");
    assert_eq!(of("@time, LEAD(@time) OVER w")[1], format!("{} {}", second(1), second(2)));
}

#[test]
fn groups_are_ranked_as_they_change() {
    let text = "SELECT item, SUM(price), RANK() OVER (ORDER BY SUM(price) DESC) AS r FROM bids GROUP BY item EMIT CHANGES";
    assert_eq!(results(text, &BIDS), ["a 12 1, b 1 2", "a 18 1", "b 21 1, a 20 2"]);
}

#[test]
fn a_moving_average_follows_a_top_1() {
    let best =
        "SELECT item, price FROM bids QUALIFY ROW_NUMBER() OVER (PARTITION BY item ORDER BY price DESC) = 1";
    let text =
        format!("SELECT item, AVG(price) OVER (ORDER BY item ROWS 9 PRECEDING) FROM ({best}) EMIT CHANGES");
    assert_eq!(results(&text, &BIDS), ["a 7, b 4", "", "b 13.5"]);
}

#[test]
fn windowed_results_are_ranked_and_compared() {
    let of = |rest: &str| {
        let sums =
            "SELECT item, window_end, SUM(price) AS total FROM TUMBLE(bids, INTERVAL 1 SECOND) GROUP BY item";
        let steps = [&BIDS[..], &[&[], &[]]].concat();
        let text = format!(
            "WITH sums AS ({sums}) SELECT item, {rest} EMIT CHANGES WITH (GRACE = INTERVAL 0 SECOND)"
        );
        results(&text, &steps).into_iter().filter(|step| !step.is_empty()).collect::<Vec<_>>().join(", ")
    };
    let rank = "ROW_NUMBER() OVER (PARTITION BY window_end ORDER BY total DESC)";
    assert_eq!(of(&format!("total FROM sums QUALIFY {rank} = 1")), "a 12, a 6, b 20");
    let lag = "total - LAG(total) OVER (PARTITION BY item ORDER BY window_end) FROM sums WHERE item = 'a'";
    assert_eq!(of(lag), "a NULL, a -6, a -4");
}

#[test]
fn unbounded_work_is_refused_with_an_alternative() {
    for (call, advice) in [
        ("SUM(price) OVER (PARTITION BY item)", "use GROUP BY"),
        ("RANK() OVER (ORDER BY price DESC)", "QUALIFY ROW_NUMBER() OVER (…) <= 10"),
        ("SUM(price) OVER (ORDER BY price DESC)", "ROWS 9 PRECEDING"),
        ("LAG(price, 501) OVER (ORDER BY price DESC)", "at most 500 other rows"),
    ] {
        let statement = testing::parsed(&format!("SELECT {call} FROM bids EMIT CHANGES;")).unwrap();
        let Action::Select { query, .. } = statement else { panic!("{call}") };
        let error = testing::planned(&query).err().unwrap().text;
        assert!(error.contains(advice), "{error}");
    }
}

#[test]
fn the_statements_of_the_manual_can_be_planned() {
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/reference/sql/ranking.md"
    ))
    .unwrap();
    let blocks = page.split("```sql\n").skip(1).filter_map(|rest| rest.split("```").next());
    for text in blocks {
        let Action::CreateQuery(QueryCreation { query, .. }) = testing::parsed(text).unwrap() else {
            panic!("{text}")
        };
        let plan = testing::plan_text(&query).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(plan.contains("Computes") && testing::planned(&query).is_ok(), "{text}");
    }
}

#[test]
fn unnest_emits_a_row_for_each_element() {
    let orders: [&[&str]; 1] =
        [&[r#"{"id": 1, "tags": ["x", "y"]}"#, r#"{"id": 2, "tags": []}"#, r#"{"id": 3}"#]];
    let of = |from: &str| results(&format!("SELECT o.id, tag, n FROM orders o {from} EMIT CHANGES"), &orders);
    assert_eq!(of("CROSS JOIN UNNEST(o.tags) WITH ORDINALITY AS t(tag, n)"), ["1 x 1, 1 y 2"]);
    let outer = of("LEFT JOIN UNNEST(o.tags) WITH ORDINALITY AS t(tag, n) ON TRUE");
    assert_eq!(outer, ["1 x 1, 1 y 2, 2 NULL NULL, 3 NULL NULL"]);
}
