//! Tests of stream selection and the configured catalog.

use super::*;
use serde_json::{Value, json};

fn catalog(streams: Value) -> Catalog {
    let line = json!({"type": "CATALOG", "catalog": {"streams": streams}}).to_string();
    match parse(&line) {
        Some(Message::Catalog(catalog)) => catalog,
        other => panic!("{other:?}"),
    }
}

fn named(names: &[(Option<&str>, &str)]) -> Catalog {
    catalog(
        names
            .iter()
            .map(|(namespace, name)| json!({"name": name, "namespace": namespace, "json_schema": {}}))
            .collect(),
    )
}

fn select(catalog: &Catalog, names: &[&str]) -> Result<Vec<String>, String> {
    let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
    let selected = catalog.select(&names, 1)?;
    Ok(selected.streams.iter().map(|stream| stream.stream.name.to_string()).collect())
}

#[test]
fn configured_catalog_repeats_each_offered_stream_verbatim() {
    let stream = r#"{"name":"users","namespace":"s","json_schema":{"z":1.0, "a":{}},"supported_sync_modes":["full_refresh","incremental"],"source_defined_cursor":true,"default_cursor_field":["updated_at"],"source_defined_primary_key":[["id"],["at","site"]],"is_resumable":true,"is_file_based":false}"#;
    let line = format!(
        r#"{{"type":"CATALOG","catalog":{{"streams":[{stream},{{"name":"users","namespace":"s"}}]}}}}"#
    );
    let Some(Message::Catalog(catalog)) = parse(&line) else { panic!() };
    let configured = catalog.select(&[], 7).unwrap();
    let rest = r#""cursor_field":["updated_at"],"destination_sync_mode":"append","generation_id":1,"include_files":false,"minimum_generation_id":0,"primary_key":[["id"],["at","site"]],"sync_id":7,"sync_mode":"incremental""#;
    assert_eq!(
        configured.file(),
        format!(r#"{{"streams":[{{"stream":{stream},{rest}}}]}}"#),
        "each stream once"
    );
}

#[test]
fn a_stream_is_read_from_its_cursor_if_it_has_one() {
    let both = json!(["full_refresh", "incremental"]);
    for (members, expected) in [
        (json!({"supported_sync_modes": both, "source_defined_cursor": true}), SyncMode::Incremental),
        (json!({"supported_sync_modes": both, "default_cursor_field": ["at"]}), SyncMode::Incremental),
        (json!({"supported_sync_modes": both}), SyncMode::FullRefresh),
        (
            json!({"supported_sync_modes": both, "source_defined_cursor": null, "default_cursor_field": []}),
            SyncMode::FullRefresh,
        ),
        (json!({"supported_sync_modes": ["incremental"]}), SyncMode::Incremental),
        (
            json!({"supported_sync_modes": ["full_refresh"], "source_defined_cursor": true}),
            SyncMode::FullRefresh,
        ),
        (json!({}), SyncMode::FullRefresh),
    ] {
        let mut stream = members.clone();
        stream["name"] = json!("a");
        let configured = catalog(json!([stream])).select(&[], 1).unwrap();
        assert_eq!(configured.streams[0].sync_mode, expected, "{members}");
    }
}

#[test]
fn streams_are_selected_by_name_or_qualified_name() {
    let catalog = named(&[
        (Some("a"), "users"),
        (Some("b"), "users"),
        (None, "orders"),
        (Some("a"), "tags"),
        (None, "tags"),
    ]);
    assert_eq!(
        select(&catalog, &["orders", "b.users", "orders"]),
        Ok(vec!["b.users".into(), "orders".into()])
    );
    assert_eq!(select(&catalog, &["tags"]), Ok(vec!["tags".into()]), "the one without a namespace");
    assert_eq!(select(&catalog, &["a.tags"]), Ok(vec!["a.tags".into()]));
    assert_eq!(select(&catalog, &[]).unwrap().len(), 5);
    assert_eq!(
        select(&catalog, &["users"]),
        Err(r#""users" matches 2 streams of the source; name one with its namespace: a.users, b.users"#
            .into())
    );
}

#[test]
fn unknown_stream_error_suggests_similar_names() {
    let catalog =
        named(&[(None, "users"), (None, "user_roles"), (None, "purchases"), (Some("public"), "Products")]);
    for (asked, expected) in [
        ("usres", r#"the source has no stream "usres"; similar names: users"#),
        ("USERS", r#"the source has no stream "USERS"; similar names: users"#),
        ("user", r#"the source has no stream "user"; similar names: users, user_roles"#),
        ("product", r#"the source has no stream "product"; similar names: public.Products"#),
        ("zzz", r#"the source has no stream "zzz"; it has users, user_roles, purchases, public.Products"#),
    ] {
        assert_eq!(select(&catalog, &["users", asked]), Err(expected.into()));
    }
    let both = select(&catalog, &["usres", "zzz"]).unwrap_err();
    assert!(both.contains("similar names: users; the source has no stream \"zzz\""), "{both}");
    assert_eq!(select(&named(&[]), &[]), Err("the source offers no streams with this configuration".into()));
}

#[test]
fn selection_handles_thousands_of_streams() {
    let names: Vec<String> = (0..5000).map(|number| format!("table_{number}")).collect();
    let catalog = named(&names.iter().map(|name| (Some("dbo"), name.as_str())).collect::<Vec<_>>());
    let asked: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(select(&catalog, &asked).unwrap().len(), 5000);
    let error = select(&catalog, &["zzz"]).unwrap_err();
    assert!(error.ends_with("dbo.table_9 and 4990 more"), "{error}");
}

#[test]
fn destination_catalog_has_all_required_fields() {
    let schema = serde_json::value::to_raw_value(&json!({"properties": {"id": {}}})).unwrap();
    let of = |key: &[&str]| {
        let key = key.iter().map(|&name| vec![name.to_owned()]).collect();
        let stream =
            ConfiguredStream::for_destination(StreamName::new("a"), &schema, key, vec!["at".into()], 3);
        serde_json::from_str::<Value>(&ConfiguredCatalog { streams: vec![stream] }.file()).unwrap()
    };
    let expected = |key: Value, mode: &str| {
        json!({"streams": [{
            "stream": {
                "name": "a",
                "json_schema": {"properties": {"id": {}}},
                "supported_sync_modes": ["full_refresh", "incremental"],
                "source_defined_cursor": true,
                "default_cursor_field": ["at"],
                "source_defined_primary_key": key,
            },
            "sync_mode": "incremental",
            "destination_sync_mode": mode,
            "cursor_field": ["at"],
            "primary_key": key,
            "generation_id": 1,
            "minimum_generation_id": 0,
            "sync_id": 3,
            "include_files": false,
        }]})
    };
    assert_eq!(of(&[]), expected(json!([]), "append"));
    assert_eq!(of(&["id", "no"]), expected(json!([["id"], ["no"]]), "append_dedup"));
}
