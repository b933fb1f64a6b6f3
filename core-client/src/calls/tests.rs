use super::*;
use crate::value::StructSpec;
use std::{collections::BTreeSet, fs, path::Path};

/// Methods of `Client` that are not management calls, or are variants of a call in the table.
const WITHOUT_ROW: &[&str] = &[
    "append",
    "append_batch",
    "shard_map",
    "call",
    "call_within",
    "read_shard_reader",
    "query",
    "query_with",
    "select",
    "execute",
    "admin_command_at",
    "admin_command_on",
    "replica_notices",
    "scrub_status",
    "start_scrub",
    "list_streams_with_prefix",
    "list_subscriptions_with_prefix",
    "subscription_policy",
    "describe_subscription",
    "cancel_job_with",
    "delete_subscription_with",
    "seek_subscription_with",
    "execute_statement",
    "trim_stream_with",
    "trim_shard_with",
    "trim_shards_with",
    "create_query_with_namespace",
];

/// Collects the names of the async methods of `Client` in the source files under `directory`.
fn methods(directory: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        // The compatibility API for upstream clients has its own calls.
        if path.ends_with("src/compat") {
            continue;
        }
        if path.is_dir() {
            methods(&path, found);
            continue;
        }
        let source = fs::read_to_string(&path).unwrap();
        for block in source.split("\nimpl Client {\n").skip(1) {
            let block = block.split("\n}\n").next().unwrap();
            for method in block.split("    pub async fn ").skip(1) {
                let (name, rest) =
                    method.split_once(|letter: char| !(letter.is_alphanumeric() || letter == '_')).unwrap();
                if rest.trim_start_matches(|letter: char| letter != '&' && letter != ')').starts_with("&self")
                {
                    found.insert(name.to_owned());
                }
            }
        }
    }
}

#[test]
fn every_managing_method_has_a_row_and_every_row_a_method() {
    let mut found = BTreeSet::new();
    methods(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"), &mut found);
    let rows: BTreeSet<_> = call_table().iter().map(|call| call.name.to_owned()).collect();
    // The polled reader's builder implements this call.
    let builders = BTreeSet::from(["create_shard_reader".to_owned()]);
    let without: BTreeSet<_> = WITHOUT_ROW.iter().map(|name| (*name).to_owned()).collect();
    let expected: BTreeSet<_> = found.difference(&without).cloned().chain(builders).collect();
    assert_eq!(rows, expected);
    assert!(without.is_subset(&found), "{:?}", without.difference(&found));
}

#[test]
fn rows_have_unique_names_and_arguments_and_a_text() {
    let mut names = BTreeSet::new();
    for call in call_table() {
        assert!(names.insert(call.name), "{} twice", call.name);
        assert!(call.doc.trim_end().ends_with('.'), "{}: {:?}", call.name, call.doc);
        let arguments: BTreeSet<_> = call.arguments.iter().map(|argument| argument.name).collect();
        assert_eq!(arguments.len(), call.arguments.len(), "{}", call.name);
        let mut is_named = false;
        for argument in call.arguments {
            assert!(argument.is_named || !is_named, "{}: {} comes too late", call.name, argument.name);
            assert!(!argument.is_named || !argument.is_required, "{}: {}", call.name, argument.name);
            is_named = argument.is_named;
        }
    }
}

fn structs(shape: Shape, found: &mut Vec<&'static StructSpec>) {
    match shape {
        Shape::Struct(spec) => {
            found.push(spec);
            spec.fields.iter().for_each(|field| structs(field.shape, found));
        }
        Shape::Optional(of) | Shape::List(of) => structs(*of, found),
        Shape::Map(name, value) => {
            structs(*name, found);
            structs(*value, found);
        }
        _ => {}
    }
}

#[test]
fn result_structs_and_their_fields_are_documented() {
    let mut found = Vec::new();
    call_table().iter().for_each(|call| structs(call.answer, &mut found));
    assert!(found.iter().any(|spec| spec.name == "StreamInfo"));
    for spec in found {
        assert!(spec.doc.trim_end().ends_with('.'), "{}: {:?}", spec.name, spec.doc);
        assert!(spec.fields.iter().all(|field| !field.doc.trim().is_empty()), "{}", spec.name);
    }
}

/// Returns the error message for `value` as an argument of type `T`. Needs neither a client nor a server.
fn refusal<T: argument::Argument>(value: impl Into<Value>) -> String {
    let arguments = [("x".to_owned(), value.into())];
    match NamedArguments::new("try_it", arguments).take::<T>("x", None) {
        Ok(_) => String::new(),
        Err(error) => error.to_string(),
    }
}

#[test]
fn arguments_of_another_kind_are_refused_by_name() {
    assert_eq!(
        refusal::<String>(5),
        "call \"try_it\": invalid argument: x: text is expected, an integer was given"
    );
    assert!(refusal::<u64>(-1).contains("x: -1 is outside 0 to"), "{}", refusal::<u64>(-1));
    assert!(refusal::<u32>(0.5).contains("a whole number is expected, a number was given"));
    assert!(refusal::<bool>("yes").contains("true or false is expected"));
    assert!(refusal::<Offset>("soon").contains("x: \"soon\" is invalid"), "{}", refusal::<Offset>("soon"));
    assert!(refusal::<Offset>(1_700_000_000).contains("milliseconds"));
    assert!(refusal::<ResourceKind>("table").contains("one of stream, subscription"));
    assert!(refusal::<Vec<Stat>>("nothing").contains("\"nothing\" is not in the table of statistics"));
    assert!(
        refusal::<StreamOptions>(Value::Map(vec![("shards".into(), 1.into())])).contains("the options are")
    );
    assert!(refusal::<Schema>(Value::Map(Vec::new())).contains("owner is missing"));
    let missing = NamedArguments::new("try_it", []).take::<String>("x", None).unwrap_err();
    assert!(missing.to_string().ends_with("x: it is missing"), "{missing}");
    let unknown = NamedArguments::new("try_it", [("y".to_owned(), 1.into())]).end().unwrap_err();
    assert!(unknown.to_string().ends_with("it takes no argument \"y\""), "{unknown}");
}

#[test]
fn arguments_accept_every_binding_representation() {
    assert_eq!(refusal::<u64>(7), "");
    assert_eq!(refusal::<u64>(7.0), "");
    assert_eq!(refusal::<u64>(u64::MAX), "");
    assert_eq!(refusal::<u64>("18446744073709551615"), "");
    assert_eq!(refusal::<Offset>("1-2-3"), "");
    assert_eq!(refusal::<Offset>(1_700_000_000_000_i64), "");
    assert_eq!(refusal::<Vec<RecordId>>("1-2-3"), "");
    assert_eq!(refusal::<ConnectorKind>("Source"), "");
    assert_eq!(refusal::<Vec<Duration>>(vec![Value::from(0.5), Value::from(60)]), "");
    assert_eq!(refusal::<Option<String>>(Value::Null), "");
    let camel =
        NamedArguments::new("try_it", [("shardId".to_owned(), 7.into())]).take::<u64>("shard_id", None);
    assert_eq!(camel.unwrap(), 7);
    let given = NamedArguments::new("try_it", [("x".to_owned(), Value::Null)]).take("x", Some(false));
    assert!(!given.unwrap());
    let options =
        Value::Map(vec![("shardCount".into(), 3.into()), ("replication_factor".into(), Value::Null)]);
    assert_eq!(refusal::<StreamOptions>(options), "");
}

#[test]
fn json_is_taken_as_text_and_as_a_value() {
    let config = vec![(Value::from("a"), Value::from(vec![Value::from(i64::MAX), Value::from(0.5)]))];
    let given =
        NamedArguments::new("try_it", [("x".to_owned(), Value::Map(config))]).take::<JsonText>("x", None);
    assert_eq!(given.unwrap().0, r#"{"a":[9223372036854775807,0.5]}"#);

    let config = serde_json::json!({ "a": [u64::MAX, 9_007_199_254_740_993_i64] });
    let given =
        NamedArguments::new("try_it", [("x".to_owned(), config.clone().into())]).take::<JsonText>("x", None);
    assert_eq!(given.unwrap().0, config.to_string());
    assert!(refusal::<u64>(serde_json::json!(9_007_199_254_740_993_i64)).contains("a number was given"));
}
