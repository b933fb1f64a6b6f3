//! Tests of the stored form of definitions.

use super::*;
use crate::query::definitions::definition::{Source, Target};
use crate::stream::StreamId;
use crate::task::DesiredState;
use hstream_query::engine::StateFormat::{Basic, Exact};
use serde_json::{Value, json};

fn definition() -> Definition {
    let mut definition = Definition::new("late".into(), "CREATE …;".into(), &Context::new(Dialect::FIRST), 1);
    definition.sources = vec![Source { name: "rides".into(), stream: StreamId(1), start: vec![(2, 3)] }];
    definition.result = Target { name: "late".into(), stream: StreamId(4), made: Some((Some(1), 60, 1)) };
    definition
}

#[test]
fn only_first_dialect_queries_keep_the_first_release_format() {
    let mut query = definition();
    query.name_new_journal();
    let stored: Value = serde_json::from_slice(&query.encode().unwrap()).unwrap();
    assert_eq!((&stored["format"], stored.get("dialect")), (&json!(1), None));
    assert_eq!(query.journal_name(), format!(".journal-{}", query.task));

    let context = Context::new(Dialect::STANDARD).with_parameters("[1]");
    query.set_statement("CREATE …;".into(), &context);
    assert!(query.needs_protected_journal());
    query.name_new_journal();
    assert!(!query.needs_protected_journal() && query.journal_name().starts_with(".state-"));
    let stored = query.encode().unwrap();
    assert!(decode_definition::<Value>("k", &stored, FORMAT, "query").is_err());
    let mut first_plan = context;
    first_plan.needs_first_plan = true;
    assert_eq!(Definition::decode("k", &stored).unwrap().context(), first_plan);
}

#[test]
fn earlier_releases_neither_read_a_second_plan_nor_delete_its_streams() {
    let mut query = definition();
    query.set_statement("CREATE …;".into(), &Context::new(Dialect::STANDARD));
    query.name_new_journal();
    let schema = json!({"kind": "stream", "columns": [{"name": "id", "type": "BIGINT"}]});
    let schemas = Schemas::from([("rides".to_owned(), serde_json::from_value(schema).unwrap())]);
    assert!(query.try_allow_features(schemas.clone()));
    assert!(query.needs_protected_journal());
    query.name_new_journal();
    for name in [query.journal_name(), query.push_results_name()] {
        assert!([".journal-", ".state-", ".results-"].iter().all(|known| !name.starts_with(known)), "{name}");
    }
    let stored = query.encode().unwrap();
    assert!(decode_definition::<Value>("k", &stored, DIALECT_FORMAT, "query").is_err());
    let context = Definition::decode("k", &stored).unwrap().context();
    assert_eq!((context.schemas, context.needs_first_plan), (schemas, false));
}

#[test]
fn definition_preserves_unknown_fields_of_later_releases() {
    let stored = definition();
    assert_eq!(Definition::decode("k", &stored.encode().unwrap()).unwrap(), stored);
    let mut written: Value = serde_json::from_slice(&stored.encode().unwrap()).unwrap();
    written["colour"] = json!("blue");
    let mut read = Definition::decode("k", written.to_string().as_bytes()).unwrap();
    read.intent.want(DesiredState::Paused);
    let again: Value = serde_json::from_slice(&read.encode().unwrap()).unwrap();
    assert_eq!((&again["colour"], &again["wanted"]), (&json!("blue"), &json!("paused")));
}

/// Returns a view with these features, which copies these views.
fn view(features: &[&str], views: &[&Definition]) -> Definition {
    let mut query = definition();
    query.set_statement("CREATE …;".into(), &Context::latest());
    assert!(query.try_allow_features(Schemas::new()));
    query.features = features.iter().map(ToString::to_string).collect();
    query.inputs = views.iter().map(|view| Input::View(view.to_copy())).collect();
    query
}

#[test]
fn features_add_only_top_level_fields_and_the_marked_dialect_is_decoded() {
    let inner = view(&["a"], &[]);
    let reader = view(&[], &[&view(&[], &[&inner]), &view(&["b"], &[])]);
    for (query, field, names) in
        [(inner, "features", json!(["a"])), (reader, "view_features", json!([[], ["a"], ["b"]]))]
    {
        let bytes = query.encode().unwrap();
        assert_eq!(Definition::decode("k", &bytes).unwrap(), query);
        let mut stored: Value = serde_json::from_slice(&bytes).unwrap();
        assert_eq!((&stored["format"], &stored["dialect"]), (&json!(4), &json!(2)));
        let mut marked = stored.clone();
        marked["dialect"] = json!(u32::MAX);
        assert_eq!(Definition::decode("k", marked.to_string().as_bytes()).unwrap(), query);
        assert_eq!(stored.as_object_mut().unwrap().remove(field), Some(names));
        assert!(!stored.to_string().contains("features"), "{stored}");
    }
}

#[test]
fn a_node_needs_the_features_of_a_query_and_of_its_views() {
    let mut query = view(&["a"], &[&view(&["b"], &[])]);
    query.release = Some(StoredRelease::PRECEDING);
    assert_eq!(Vec::from_iter(query.node_features()), ["a", "b"]);
    query.release = serde_json::from_value(json!([7, 1])).unwrap();
    assert_eq!(Vec::from_iter(query.node_features()), ["a", "b", "release 7.1"]);
    assert!(query.check_engine(&hstream_sql::Sql).unwrap_err().text.ends_with("it uses a and b"));
}

/// `released.jsonl` has one definition for each row of the table. Its name begins with the release that wrote it. The
/// first one is rebuilt from the fields of 0.6 Views.
#[test]
fn released_definitions_keep_their_bytes_and_their_rules() {
    // The name, the state format, the lag clock without and with `--sql-dialect 1`, planner features, and the journal's
    // prefix.
    let expected = [
        ("v06_views", Basic, [false, true], false, ".journal-"),
        ("v06_joins_view", Exact, [false, false], false, ".state-"),
        ("v06_joins_reader", Exact, [false, false], false, ".state-"),
        ("v07_chosen", Basic, [true, true], false, ".journal-"),
        ("v07_plain", Exact, [false, false], false, ".state-"),
        ("v07_ranked", Exact, [false, false], true, ".state4-"),
        ("v07_table", Exact, [false, false], true, ".state4-"),
        ("v07_reader", Exact, [false, false], true, ".state4-"),
    ];
    let lines = std::fs::read_to_string("src/query/definitions/versions/released.jsonl").unwrap();
    assert_eq!(lines.lines().count(), expected.len());
    let engine = &hstream_sql::Sql;
    for (line, (name, format, lag_clock, has_features, prefix)) in lines.lines().zip(expected) {
        let query = Definition::decode(name, line.as_bytes()).unwrap();
        assert_eq!(query.result.name, name);
        assert_eq!(query.encode().unwrap(), line);
        assert!(query.journal_name().starts_with(prefix) && !query.needs_protected_journal(), "{name}");
        let context = query.plan_context(engine).unwrap();
        for (flag, lag_clock) in [Dialect::STANDARD, Dialect::FIRST].into_iter().zip(lag_clock) {
            let rules = context.with_node_default(flag).rules();
            assert_eq!((rules.state_format, rules.plans_with_features), (format, has_features), "{name}");
            assert_eq!(
                [rules.lag_clock, rules.any_number_is_time, rules.labels_decimal_keys],
                [lag_clock; 3],
                "{name}"
            );
            assert_eq!(
                [rules.standard_syntax, rules.slice_includes_end, rules.week_starts_monday],
                [format == Exact; 3],
                "{name}"
            );
        }
        engine.plan(&query.parse(engine).unwrap().0, &context).unwrap();
    }
}
