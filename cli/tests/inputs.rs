//! Tests of `append` with files in the formats that programs and spreadsheets produce.

use crate::cluster::{Cluster, TYPES_HINT};

/// Appends a file and returns the exit code, the stream's records, and stderr without the hint about types.
fn appended(name: &str, bytes: impl AsRef<[u8]>, more: &[&str]) -> (Option<i32>, String, String) {
    thread_local!(static CLUSTER: Cluster = Cluster::start(&[]));
    CLUSTER.with(|cluster| {
        cluster.printed(&["stream", "create", "s"]);
        cluster.file(name, bytes);
        let (code, _, stderr) = cluster.run(&[&["append", "s", name][..], more].concat());
        let records = cluster.printed(&["read", "s"]);
        cluster.printed(&["stream", "delete", "s"]);
        (code, records, stderr.split_inclusive('\n').filter(|line| !line.contains(TYPES_HINT)).collect())
    })
}

#[test]
fn json_layout_does_not_affect_the_records() {
    let objects = "{\"id\":1,\"a\":{\"b\":[\"x y\",2.50]}}\n{\"id\":2}\n";
    for text in [
        objects,
        "{\n  \"id\": 1,\n  \"a\": {\n    \"b\": [\n      \"x y\",\n      2.50\n    ]\n  }\n}\n{\n  \"id\": 2\n}",
        "[\r\n  {\r\n    \"id\": 1, \"a\": {\"b\": [\"x y\", 2.50]}\r\n  },\r\n  {\"id\":2}\r\n]\r\n",
        "[{\"id\":1,\"a\":{\"b\":[\"x y\",2.50]}},{\"id\":2}]",
        "{\"id\":1,\"a\":{\"b\":[\"x y\",2.50]}} {\"id\":2}",
        "{\"id\":1,\r \"a\":{\"b\":[\"x y\",2.50]}}\r{\"id\":2}\r",
    ] {
        let (code, records, stderr) = appended("o.json", text, &[]);
        assert_eq!((code, records.as_str(), stderr.as_str()), (Some(0), objects, ""), "{text:?}");
        for name in ["o.json", "o.ndjson"] {
            let (code, records, stderr) = appended(name, text, &["--key-from", "id"]);
            let expected = "{\"a\":{\"b\":[\"x y\",2.5]},\"id\":1}\n{\"id\":2}\n";
            assert_eq!(
                (code, records.as_str(), stderr.as_str()),
                (Some(0), expected, ""),
                "{name}: {text:?}"
            );
        }
    }
    // A line with a single value is stored verbatim.
    let lines = "{\"id\": 1.0}\n[1, 2]\n\"x\"\n";
    assert_eq!(appended("o.json", lines, &[]), (Some(0), lines.to_owned(), String::new()));
    assert_eq!(appended("o.json", "[ ]\n", &[]), (Some(0), String::new(), String::new()));
}

#[test]
fn truncated_json_fails_one_line_or_the_rest_of_its_list() {
    let (code, records, stderr) = appended("o.ndjson", "{\"a\":\n{\"a\":1}\n{\"b\":\n{\"a\":2}", &[]);
    assert_eq!((code, records.as_str()), (Some(1), "{\"a\":1}\n{\"a\":2}\n"));
    assert!(stderr.contains("--lines 1,3 appends what is missing"), "{stderr}");

    let (code, records, stderr) = appended("o.json", "[\n{\"a\":1},\n{\"a\":\n2}\n", &[]);
    assert_eq!((code, records.as_str()), (Some(1), "{\"a\":1}\n{\"a\":2}\n"));
    assert!(stderr.contains("line 1: a JSON list begins there that does not end"), "{stderr}");

    let (code, records, stderr) = appended("o.json", "{\n\"a\":1\n}\n{\n\"a\":", &[]);
    assert_eq!((code, records.as_str()), (Some(1), "{\"a\":1}\n"));
    assert!(stderr.contains("line 4: a JSON value begins there that does not end"), "{stderr}");

    // All values start on one line, so `--lines` would append the valid ones again.
    let (code, records, stderr) = appended("o.ndjson", "[{\"a\":1},5,{\"a\":2}]", &[]);
    assert_eq!((code, records.as_str()), (Some(1), "{\"a\":1}\n{\"a\":2}\n"));
    assert!(stderr.contains("line 1: not stored: it is not a JSON object"), "{stderr}");
    assert!(!stderr.contains("--lines"), "{stderr}");
}

#[test]
fn trailing_commas_are_accepted_and_nan_gets_advice() {
    // Lines copied from a JSON array, with trailing commas.
    let (code, records, stderr) = appended("o.ndjson", "{\"a\":1},\n{\"a\":2}, \n{\"a\":3}\n", &[]);
    assert_eq!((code, records.as_str(), stderr.as_str()), (Some(0), "{\"a\":1}\n{\"a\":2}\n{\"a\":3}\n", ""));
    let (code, records, stderr) = appended("o.ndjson", "{\"a\":NaN}\n{\"a\":2}\n", &[]);
    assert_eq!((code, records.as_str()), (Some(1), "{\"a\":2}\n"));
    let reason = "line 1: not stored: it is not valid JSON: expected value at column 6; JSON has no NaN and no infinity; write null";
    assert!(stderr.contains(reason), "{stderr}");
    assert!(stderr.contains("1 line was not stored; once that is correct, --lines 1 appends"), "{stderr}");
}

#[test]
fn binary_input_is_refused_with_advice() {
    for (name, start, advice) in [
        ("o.csv.gz", &b"\x1f\x8b\x08\0"[..], "zcat o.csv.gz | hstream append STREAM --format csv"),
        ("o", b"\x28\xb5\x2f\xfd", "zstdcat o | hstream append STREAM"),
        ("o.xlsx", b"PK\x03\x04", "save it as CSV"),
        ("o.csv", b"PK\x03\x04", "save it as CSV"),
        ("o.parquet", b"PAR1\x15\x04", "save it as CSV"),
    ] {
        let bytes = [start, b"a\nb\nc\n"].concat();
        let (code, records, stderr) = appended(name, &bytes, &[]);
        assert_eq!((code, records.as_str()), (Some(1), ""), "{name}");
        assert!(stderr.contains(advice) && !stderr.contains("--lines"), "{name}: {stderr}");
    }
    let cluster = Cluster::start(&[("s", 1)]);
    let (code, stdout, stderr) = cluster.with_input(&["append", "s"], b"\x1f\x8b\x08\0a\nb\n");
    assert_eq!((code, stdout.as_str()), (Some(1), "0 records stored\n"));
    assert!(stderr.contains("zcat | hstream append STREAM") && !stderr.contains("--lines"), "{stderr}");
    // `--format lines` accepts binary input.
    let (code, ..) = cluster.with_input(&["append", "s", "-f", "lines"], b"\x1f\x8b\x08\0a\nb\n");
    assert_eq!(code, Some(0));
    assert_eq!(cluster.command(&["read", "s"]).output().unwrap().stdout, b"\x1f\x8b\x08\0a\nb\n");
}

#[test]
fn text_in_an_unnamed_encoding_is_refused_with_the_option() {
    let cluster = Cluster::start(&[("s", 1)]);
    for text in ["{\"a\":\"ü\"}\n", "流\n水\n"] {
        for order in [u16::to_le_bytes, u16::to_be_bytes] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(order).collect();
            cluster.file("wide", &bytes);
            let formats = ["lines", "json", "csv", "records"];
            let from_file = formats.map(|format| cluster.run(&["append", "s", "wide", "-f", format]));
            let commands = [&["append", "s"][..], &["stream", "append", "s"]];
            let piped = commands.map(|words| cluster.with_input(words, &bytes));
            for (code, _, stderr) in from_file.into_iter().chain(piped) {
                assert!(code == Some(1) && stderr.contains("add --encoding utf-16le"), "{text:?}: {stderr}");
            }
        }
    }
    assert_eq!(cluster.printed(&["read", "s"]), "");
    for (name, bytes) in [("o.csv", &b"a\nZ\xfcrich\n"[..]), ("o.ndjson", b"{\"a\":\"Z\xfcrich\"}\n")] {
        let (code, records, stderr) = appended(name, bytes, &[]);
        assert!(code == Some(1) && records.is_empty() && stderr.contains("--encoding"), "{stderr}");
        assert_eq!(appended(name, bytes, &["--encoding", "windows-1252"]).1, "{\"a\":\"Zürich\"}\n");
    }
}

#[test]
fn utf16_in_the_other_byte_order_is_refused() {
    for (name, text) in [("o.csv", "a,b\n1,2\n"), ("o.txt", "one\ntwo\n")] {
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let (code, records, stderr) = appended(name, &bytes, &["--encoding", "utf-16le"]);
        assert_eq!((code, records.as_str()), (Some(1), ""), "{stderr}");
        assert!(stderr.contains("has the other byte order"), "{stderr}");
    }
}

#[test]
fn an_import_continues_if_the_reader_of_its_errors_is_gone() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("o.csv", b"a\nZ\xfcrich\nBern\n");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = cluster.command(&["append", "s", "o.csv"]).stderr(writer).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(cluster.printed(&["read", "s"]), "{\"a\":\"Bern\"}\n");
}

#[test]
fn lf_crlf_and_cr_line_endings_are_accepted() {
    for end in ["\n", "\r\n", "\r"] {
        let rows = ["id,name", "1,\"a\nb\"", "", "2,b"].join(end);
        for text in [rows.clone(), format!("{rows}{end}"), format!("sep=,{end}{rows}")] {
            let (code, records, stderr) = appended("o.csv", &text, &[]);
            let expected = "{\"id\":\"1\",\"name\":\"a\\nb\"}\n{\"id\":\"2\",\"name\":\"b\"}\n";
            assert_eq!((code, records.as_str(), stderr.as_str()), (Some(0), expected, ""), "{text:?}");
        }
        for text in [["a", "", "b"].join(end), ["a", "b", ""].join(end)] {
            assert_eq!(appended("o.txt", &text, &[]).1, "a\nb\n", "{text:?}");
        }
    }
    // A progress bar redrawn with CR is one line.
    assert_eq!(appended("o.txt", "10%\r100%\ndone\r\n", &[]).1, "10%\r100%\ndone\n");
}

#[test]
fn a_quote_that_is_not_closed_stores_no_wrong_record() {
    for text in ["a,b\n0,z\n1,\"oops\n2,x\n3,y\n", "a,b\n0,z\n1,\"oops\n2,\"x\"\n3,y\n"] {
        let (code, records, stderr) = appended("q.csv", text, &[]);
        assert_eq!((code, records.as_str()), (Some(1), "{\"a\":\"0\",\"b\":\"z\"}\n"), "{text:?}");
        assert!(stderr.contains("line 3: a quote is not closed"), "{stderr}");
        assert!(stderr.contains("--lines 3- appends what is missing"), "{stderr}");
    }
}

#[test]
fn rows_without_a_value_make_no_record() {
    let expected = "{\"id\":\"1\",\"name\":\"a\"}\n{\"id\":\"2\",\"name\":\"\"}\n";
    for text in [
        "id,name\n1,a\n,\n2,\n, \n,,,\n",
        ",\n\nid,name\n1,a\n\"\",\"\"\n2,\n",
        "\r\nid;name\r\n1;a\r\n;\r\n2;\r\n",
    ] {
        let (code, records, stderr) = appended("o.csv", text, &[]);
        assert_eq!((code, records.as_str(), stderr.as_str()), (Some(0), expected, ""), "{text:?}");
    }
    // Line numbers include lines that produce no record.
    let (_, _, stderr) = appended("o.csv", "\n,\nid,name\n,\n1,a,b\n2,b\n", &[]);
    assert!(stderr.contains("line 5: not stored: it has 3 columns, but line 3 names 2"), "{stderr}");
}

#[test]
fn space_after_each_comma_is_stripped_from_cells() {
    let text = "id, name, \"full name\"\n1, Ann, \"Bob, jr\"\n2,b ,  c\n";
    let expected = "{\"full name\":\"Bob, jr\",\"id\":\"1\",\"name\":\"Ann\"}\n{\"full name\":\"c\",\"id\":\"2\",\"name\":\"b \"}\n";
    assert_eq!(appended("o.csv", text, &[]), (Some(0), expected.to_owned(), String::new()));
    // The header has no space after its comma, so the space is part of the cell.
    assert_eq!(appended("o.csv", "id,name\n1, Ann\n", &[]).1, "{\"id\":\"1\",\"name\":\" Ann\"}\n");
}

#[test]
fn title_line_is_not_mistaken_for_the_header() {
    let table = "{\"id\":\"1\",\"name\":\"a\"}\n{\"id\":\"2\",\"name\":\"b\"}\n";
    for (text, header) in [
        ("Sales,\nid,name\n1,a\n2,b\n", "2"),
        ("Sales\r\n\r\nid;name\r\n1;a\r\n2;b\r\n", "3"),
        ("Sales\rid\tname\r1\ta\r2\tb", "2"),
        ("sep=;\nSales;\nMay;\nid;name\n1;a\n2;b\n", "4"),
    ] {
        let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [text.as_bytes().to_vec(), utf16] {
            let (code, records, stderr) = appended("o.csv", &bytes, &[]);
            assert_eq!((code, records.as_str()), (Some(1), ""), "{text:?}");
            assert!(stderr.contains(&format!("add --header {header} if")), "{text:?}: {stderr}");
            assert!(!stderr.contains("--lines"), "{stderr}");
            let (code, records, stderr) = appended("o.csv", &bytes, &["--header", header]);
            assert_eq!((code, records.as_str(), stderr.as_str()), (Some(0), table, ""), "{text:?}");
        }
    }
    // `--header` overrides the detection.
    let (code, records, _) = appended("o.csv", "id,\n1,a\n", &["--header", "1"]);
    assert_eq!((code, records.as_str()), (Some(0), "{\"column2\":\"a\",\"id\":\"1\"}\n"));
}

#[test]
fn header_errors_are_reported_without_lines_advice() {
    for (text, more, reason) in [
        ("id,a,a\n1,2,3\n", &[][..], "line 1 names two columns \"a\"; rename one of them"),
        ("id,a\n1,2\n", &["--header", "3"], "--header 3: nothing is in that line or behind it"),
        ("id,a\n1,2\n", &["--key-from", "Id"], "there is no column \"Id\"; line 1 names id, a"),
    ] {
        let (code, records, stderr) = appended("o.csv", text, more);
        assert_eq!((code, records.as_str()), (Some(1), ""), "{text:?}");
        assert!(stderr.contains(reason) && !stderr.contains("--lines"), "{stderr}");
        assert_eq!(stderr.lines().count(), 1, "{stderr}");
    }
    let cluster = Cluster::start(&[("s", 1)]);
    for (name, text) in
        [("a.csv", "a\n1\n"), ("b.csv", "a,a\n1,2\n"), ("c.csv", "a\n2\n"), ("d.csv", "a\n3\n")]
    {
        cluster.file(name, text);
    }
    let (code, stdout, stderr) = cluster.run(&["append", "s", "a.csv", "b.csv", "c.csv", "d.csv"]);
    assert_eq!((code, stdout.as_str()), (Some(1), "1 record stored\n"));
    assert!(stderr.contains("nothing was appended from c.csv on"), "{stderr}");
}

#[test]
fn equal_numbers_give_the_same_key() {
    let cluster = Cluster::start(&[("s", 4)]);
    cluster
        .file("a.ndjson", "{\"id\":7,\"n\":1}\n{\"id\":7.0,\"n\":2}\n{\"id\":7e0,\"n\":3}\n{\"id\":1e3}\n");
    cluster.file("b.csv", "id,n\n7,4\n 7,5\n7.0,6\n007,7\n");
    cluster.printed(&["append", "s", "--key-from", "id", "a.ndjson"]);
    cluster.printed_with_hint(&["append", "s", "--key-from", "id", "b.csv"]);
    cluster.printed(&["append", "s", "--key-from", "id", "--typed", "b.csv"]);
    let keys = |key| cluster.printed(&["read", "s", "--key", key]).lines().count();
    assert_eq!((keys("7"), keys("007"), keys("1000")), (9, 2, 1));
}

#[test]
fn separator_accepts_escaped_tab_and_warns_if_unused() {
    let cluster = Cluster::start(&[("s", 1)]);
    for words in [&["append", "s"][..], &["stream", "append", "s"]] {
        let (code, _, stderr) = cluster.with_input(&[words, &["--separator", "\\t"]].concat(), b"k1\tbody\n");
        assert_eq!((code, stderr.as_str()), (Some(0), ""));
    }
    assert_eq!(cluster.printed(&["read", "s", "--key", "k1"]), "body\nbody\n");
    let (code, _, stderr) = cluster.with_input(&["append", "s", "--separator", "|"], b"k1\tbody\n");
    assert_eq!(code, Some(0));
    assert!(stderr.contains("no line has the separator \"|\""), "{stderr}");
}

#[test]
fn columns_can_be_named_instead_of_by_a_header() {
    let named = "{\"a\":\"1\",\"b\":\"2\"}\n";
    for (text, more, expected) in [
        ("1,2\n", &["--columns", "a,b"][..], named),
        ("x,x\n1,2\n", &["--header", "1", "--columns", "a,b"], named),
        ("1;2\n3;4\n", &["--no-header", "--typed", "--lines", "2"], "{\"column1\":3,\"column2\":4}\n"),
    ] {
        assert_eq!(appended("t.csv", text, more), (Some(0), expected.to_owned(), String::new()), "{more:?}");
    }
    for (more, says) in [(&[][..], "--header 1 --columns"), (&["--columns", "a"], "but --columns names 1")] {
        let (code, records, stderr) = appended("t.csv", "x,x\n1,2\n", more);
        assert!(code == Some(1) && records.is_empty() && stderr.contains(says), "{stderr}");
    }
}

#[test]
fn a_whole_file_becomes_one_record() {
    let cluster = Cluster::start(&[("s", 1)]);
    cluster.file("a.gz", b"\x1f\x8b\x08\n\xff");
    cluster.file("b.txt", "one\r\ntwo\n");
    cluster.file("large", vec![b'x'; (8 << 20) + 1]);
    assert_eq!(
        cluster.printed(&["append", "s", "-f", "file", "-k", "k", "a.gz", "b.txt"]),
        "2 records stored\n"
    );
    let (code, _, stderr) = cluster.run(&["append", "s", "-f", "file", "large"]);
    assert!(code == Some(1) && stderr.contains("larger than 8 MiB"), "{stderr}");
    let read = cluster.printed(&["read", "s", "-o", "csv", "--raw", "--fields", "@key,base64,value"]);
    assert_eq!(read, "@key,base64,value\nk,H4sICv8=,\nk,,\"one\r\ntwo\n\"\n");
}
