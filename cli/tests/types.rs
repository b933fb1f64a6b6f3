//! Tests of CSV column types in `append`, against real servers.

use crate::cluster::{Cluster, parts};
use hstream_testkit::{HANG_TIMEOUT, eventually_blocking};
use serde_json::{Value, json};
use std::io::Write as _;

const AMOUNTS: &str = "city;amount\nBern;12,50\nBern;7\nBern;1.234\n";
const PIPED: [&str; 5] = ["append", "s", "--format", "csv", "--typed"];

fn column(cluster: &Cluster, name: &str) -> Vec<Value> {
    let records = cluster.printed(&["read", "s"]);
    records.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()[name].clone()).collect()
}

#[test]
fn decimal_commas_give_the_same_sum_from_files_and_pipes() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("f.csv", AMOUNTS);
    cluster.printed(&["append", "s", "f.csv", "--typed"]);
    cluster.printed(&["append", "s", "f.csv", "--types", "amount=number"]);
    let stored = (Some(0), "3 records stored\n".to_owned(), String::new());
    let redirected = std::fs::File::open(cluster.dir.path().join("f.csv")).unwrap();
    assert_eq!(parts(cluster.command(&PIPED).stdin(redirected).output().unwrap()), stored);
    assert_eq!(cluster.with_input(&PIPED, AMOUNTS.trim_end().as_bytes()), stored);
    let utf16: Vec<u8> = format!("\u{feff}{AMOUNTS}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    assert_eq!(cluster.with_input(&PIPED, &utf16), stored);
    let amounts: Vec<f64> =
        column(&cluster, "amount").iter().map(|amount| amount.as_f64().unwrap()).collect();
    assert_eq!(amounts, [12.5, 7.0, 1234.0].repeat(5));
}

#[test]
fn the_last_row_of_a_file_counts_also_for_selected_lines() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("f.csv", format!("zip;amount\n{}01067;0,5\n", "10115;1.234\n".repeat(20_000)));
    cluster.printed(&["append", "s", "f.csv", "--typed", "--lines", "2"]);
    assert_eq!(cluster.printed(&["read", "s"]), "{\"amount\":1234,\"zip\":\"10115\"}\n");
}

#[test]
fn an_ambiguous_column_stores_nothing_until_an_option_decides() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("f.csv", "city;amount\nBern;7\nBern;1.234\n");
    let (code, stdout, stderr) = cluster.run(&["append", "s", "f.csv", "--typed"]);
    assert_eq!((code, stdout.as_str()), (Some(1), "0 records stored\n"));
    assert!(
        stderr.contains(r#"column "amount": "1.234" in line 3"#) && stderr.contains("--decimal"),
        "{stderr}"
    );
    for option in [["--decimal", "comma"], ["--decimal", "point"], ["--types", "amount=text"]] {
        cluster.printed(&[&["append", "s", "f.csv", "--typed"][..], &option].concat());
    }
    assert_eq!(json!(column(&cluster, "amount")), json!([7, 1234, 7, 1.234, "7", "1.234"]));
}

#[test]
fn cells_that_do_not_fit_are_reported_with_their_line() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("f.csv", "zip,amount\n10115,1\n10117,ten\n10119,3\n");
    let (code, _, stderr) = cluster.run(&["append", "s", "f.csv", "--typed"]);
    assert_eq!(code, Some(0));
    assert!(stderr.contains(r#"2 numbers and 1 text, first "ten" in line 3"#), "{stderr}");
    let (code, stdout, stderr) =
        cluster.run(&["append", "s", "f.csv", "--json", "--types", "amount=number,zip=text"]);
    assert_eq!(code, Some(1));
    assert!(stderr.contains(r#"line 3: not stored: it has "ten" in column "amount""#), "{stderr}");
    let answer: Value = serde_json::from_str(&stdout).unwrap();
    assert_eq!((&answer["stored"], &answer["missing_lines"]), (&json!(2), &json!("3")));
    assert_eq!(json!(column(&cluster, "amount")), json!(["1", "ten", "3", 1, 3]));
    for (words, says) in [
        (&["f.csv", "--types", "sum=number"][..], r#"--types: there is no column "sum""#),
        (&["f.csv", "--decimal", "comma"], "without --typed or --types"),
        (&["--types", "amount=number"], "add --format csv"),
    ] {
        let (code, _, stderr) = cluster.run(&[&["append", "s"], words].concat());
        assert!(code == Some(1) && stderr.contains(says), "{stderr}");
    }
}

#[test]
fn rows_of_an_open_pipe_are_stored_and_later_cells_must_fit() {
    let cluster = Cluster::start(&[("s", 1)]);
    let mut child = cluster.spawn(&PIPED);
    let mut stdin = child.stdin.take().unwrap();
    // The incomplete second row must not make its column's type text.
    stdin.write_all(b"zip;late;amount\n10115;;7\n10117;1;12,").unwrap();
    eventually_blocking("the first row is stored", HANG_TIMEOUT, || !column(&cluster, "zip").is_empty());
    stdin.write_all(b"50\n01067;2;1\n10119;3;1.234\n").unwrap();
    drop(stdin);
    let (code, stdout, stderr) = parts(child.wait_with_output().unwrap());
    assert_eq!((code, stdout.as_str()), (Some(1), "3 records stored\n"));
    assert!(stderr.contains(r#"line 4: not stored: it has "01067" in column "zip""#), "{stderr}");
    assert_eq!(json!(column(&cluster, "amount")), json!([7, 12.5, 1234]));
    assert_eq!(json!(column(&cluster, "late")), json!([null, 1, 3]));
}

#[test]
fn a_rounded_fraction_is_noted_once() {
    let cluster = Cluster::start(&[("s", 1)]);
    let (code, _, notes) =
        cluster.with_input(&PIPED, b"k,x\na,1.123456789012345678\nb,12345678901234567.89\n");
    assert_eq!((code, notes.matches("is rounded to").count()), (Some(0), 1), "{notes}");
    assert!(notes.contains("in line 2") && notes.contains("--types x=text keeps them"), "{notes}");
}

const PARTS: &str = "CREATE TABLE parts (id BIGINT PRIMARY KEY, size TEXT, qty INT, day DATE, price DECIMAL(22,2) NOT NULL DEFAULT 0);";

#[test]
fn lines_that_do_not_fit_the_declaration_are_reported_or_refused() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.printed(&["sql", "-e", PARTS]);
    cluster.file("f.csv", "id,size,qty,day\n1,1.50,,2026-01-05\n2,2.25,3,13/02/2026\n");
    cluster.file("g.csv", "id,quantity\n1,2\n");
    cluster.file("f.jsonl", "{\"id\":1}\n{\"id\":2,\"qty\":2.5}\n");
    for (words, code, stored, says) in [
        ("parts f.csv", 1, 0, "line 2: not stored: it does not fit the declaration"),
        (
            "parts f.csv --on-misfit warn",
            0,
            2,
            r#"line 2: warning: column qty: "" (STRING) does not fit INTEGER"#,
        ),
        (
            "parts f.csv --typed --on-misfit warn",
            0,
            2,
            r#"line 2: warning: column size: the text "1.50" becomes 1.5"#,
        ),
        ("parts f.csv --convert", 1, 1, "line 3: not stored: it does not fit the declaration: column day"),
        ("parts f.csv --convert --date-format %m/%d/%Y", 1, 1, r#"column "day": --date-format names"#),
        ("parts f.csv --convert --date-format %d/%m/%Y", 0, 2, ""),
        ("parts f.csv --convert --on-misfit warn", 0, 2, "1 record did not fit"),
        ("parts f.csv --on-misfit ignore", 0, 2, ""),
        (
            "parts g.csv --on-misfit warn",
            0,
            1,
            r#""quantity" is not a declared column; the input lacks size, qty"#,
        ),
        ("parts g.csv --convert", 1, 0, r#"line 1: "quantity" is not a declared column"#),
        ("parts f.jsonl --format lines --on-misfit warn", 0, 2, "line 2: warning: column qty"),
        ("parts f.jsonl", 1, 1, "--lines 2 appends what is missing"),
    ] {
        let words: Vec<_> = ["append"].into_iter().chain(words.split(' ')).collect();
        let (ended, stdout, stderr) = cluster.run(&words);
        assert!(
            ended == Some(code) && stdout.starts_with(&format!("{stored} record")),
            "{words:?}: {stdout}{stderr}"
        );
        assert!(stderr.contains(says) && stderr.is_empty() == says.is_empty(), "{words:?}: {stderr}");
    }
    let (code, _, stderr) = cluster.run(&["append", "s", "f.csv", "--convert"]);
    assert!(code == Some(1) && stderr.contains("declare them with ALTER STREAM"), "{stderr}");
}

#[test]
fn csv_and_json_are_converted_to_the_same_record_with_only_the_right_to_write() {
    let cluster = Cluster::start_with(&["--token", "admin", "--token", "writer write:parts"], &[]);
    cluster.printed(&["sql", "-e", PARTS, "--token", "admin"]);
    cluster.file("f.csv", "ID;size;qty;day;price;\n1;1.50;;2026/01/05;12.345.678.901.234.567,891;\n");
    cluster.file(
        "f.jsonl",
        r#"{"id":"1","size":"1.50","qty":null,"day":"2026-01-05","price":12345678901234567.891}"#,
    );
    cluster.printed(&["append", "parts", "f.csv", "f.jsonl", "--convert", "--token", "writer"]);
    let price = json!({"$numberDecimal": "12345678901234567.89"});
    let expected =
        json!({"id": 1, "size": "1.50", "qty": null, "day": {"$date": "2026-01-05"}, "price": price});
    let records = cluster.printed(&["read", "parts", "-o", "json", "--token", "admin"]);
    let values = records.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()["value"].take());
    assert_eq!(values.collect::<Vec<_>>(), [expected.clone(), expected]);
}

#[test]
fn a_report_gives_the_records_of_a_clean_file() {
    let cluster = Cluster::start(&[]);
    cluster.printed(&["sql", "-e", "CREATE STREAM orders (id INTEGER, ordered_on DATE, note TEXT);"]);
    for text in [
        "id,ordered_on,note\n1,2026-03-14,a\n",
        "Orders, March,,\nAccount,7,\n,,\nID,Ordered On,Note\n1,14 Mar 2026,a\n",
        "\"Orders of\r\nMarch\"\r\n\r\nid;ordered-on;note\r\n1;14.03.2026;a\r\n",
    ] {
        cluster.file("f.csv", text);
        let (code, _, stderr) = cluster.run(&["append", "orders", "f.csv", "--convert"]);
        assert_eq!(code, Some(0), "{text:?}: {stderr}");
    }
    let record = "{\"id\":1,\"note\":\"a\",\"ordered_on\":\"2026-03-14\"}\n";
    assert_eq!(cluster.printed(&["read", "orders"]), record.repeat(3));
    for text in ["id,ordered_on,Ordered On\n1,2026-03-14,2026-03-15\n", "id,ordered_on\n1,03/04/2026\n"] {
        cluster.file("f.csv", text);
        assert_eq!(cluster.run(&["append", "orders", "f.csv", "--convert"]).0, Some(1), "{text:?}");
    }
}
