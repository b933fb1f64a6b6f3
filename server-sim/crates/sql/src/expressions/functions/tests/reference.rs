//! Runs the examples in the table of functions, and generates `docs/reference/sql/functions.md` from it.

use crate::binding::constant;
use crate::expressions::aggregates;
use crate::expressions::functions::{BY_NAME, SECTIONS, infos, json, names_of, release_of};
use crate::testing::{batch, object, operator, values};
use hstream_query::engine::Release;
use std::fmt::Write as _;
use std::path::Path;

/// The values of column `x` in the rows that the aggregate examples read. Column `t` numbers the rows from 1.
const AGGREGATE_INPUT: [&str; 5] = ["1", "4", "4", "null", "2"];

const INTRODUCTION: &str = "\
<!-- Generated from server-sim/crates/sql/src/expressions/functions by `cargo test -p hstream-sql functions`. Do not edit. -->

# SQL functions

This page lists every scalar function and aggregate. `SHOW FUNCTIONS;` lists them too. See [SQL expressions](expressions.md) for types,
operators, casts and [errors](expressions.md#null-and-errors).

- Function names are case-insensitive.
- A scalar function returns NULL if any argument is NULL. The exceptions are the conditionals, the functions that build objects and
  arrays, and those whose description says otherwise.
- With declared columns, result types and `AT TIME ZONE` [follow PostgreSQL](columns.md#what-follows-postgresql).
- A result has at most 4 MiB.
- The examples show results as plain JSON.
";

/// The text that precedes the table of a section.
fn preface(section: &str) -> &'static str {
    match section {
        "Strings" => "Positions and lengths count Unicode code points. The first position is 1.\n\n",
        "Regular expressions" => "\
Patterns have the syntax of Rust's `regex` crate, which has no back-references or look-around. The flags are `i` (ignore case), `c` (match
case), `m` or `n` (`^` and `$` match at line breaks, and `.` does not), `s` (the opposite, and the default), `x` (ignore whitespace) and
`g` (replace all). A pattern has at most 32 KiB and 50 groups.

",
        "Dates and times" => "\
A `time` argument is a TIMESTAMP, a DATE, or [a string or a number](expressions.md#times). Functions compute in UTC unless they take
a `zone`, which is an IANA name such as `'Europe/Berlin'` or an offset such as `'+02:00'`. A `unit` is `MICROSECOND`, `MILLISECOND`,
`SECOND`, `MINUTE`, `HOUR`, `DAY`, `WEEK`, `MONTH`, `QUARTER`, `YEAR` or `DECADE`.

",
        "Time conversions" => "\
A `format` has one of four syntaxes, which the functions recognise by their tokens. `DATETOSTRING` and `STRINGTODATE` take only `strftime`.

| Syntax | Example | Recognised by |
| --- | --- | --- |
| `strftime` | `%Y-%m-%d %H:%M:%S` | `%` |
| MySQL | `%Y-%m-%d %H:%i:%s` | `%i` |
| PostgreSQL | `YYYY-MM-DD HH24:MI:SS` | `DD`, `HH24`, `MI` or `Mon` |
| Java, as in Flink and ksqlDB | `yyyy-MM-dd HH:mm:ss` | `HH:mm`, or `MM` with `yy` or `dd` |

`TO_CHAR` has all fields and modifiers of PostgreSQL, with English names. `TO_DATE` and `TO_TIMESTAMP` refuse a few, such as `J` and `WW`, and `TZ` reads only UTC.

",
        "JSON" => "A `json` argument is an object, an array, or a string that contains JSON. Indexes in paths start at 0.\n\n",
        "Arrays" => "The positions of these functions count from 1. The subscript `a[i]` counts from 0, or from 1 for a declared array.\n\n",
        _ => "",
    }
}

const HEADER: &str = "| Function | Description | Example | Result |\n| --- | --- | --- | --- |\n";

fn write_row(
    page: &mut String,
    signature: &str,
    aliases: &[&str],
    description: &str,
    (example, result): (&str, &str),
) {
    let aliases =
        if aliases.is_empty() { String::new() } else { format!(" Also named `{}`.", aliases.join("`, `")) };
    let since = match signature.split('(').next().and_then(release_of) {
        Some((_, release)) if release > Release::BASE => format!(" Since {release}."),
        _ => String::new(),
    };
    let cells = [
        format!("`{signature}`"),
        format!("{description}{aliases}{since}"),
        format!("`{example}`"),
        format!("`{result}`"),
    ];
    writeln!(page, "| {} |", cells.map(|cell| cell.replace('|', "\\|")).join(" | ")).unwrap();
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    for (title, functions) in SECTIONS {
        write!(page, "\n## {title}\n\n{}{HEADER}", preface(title)).unwrap();
        for function in functions {
            let (reference, aliases) = (function.reference, function.aliases);
            let signature = format!("{}({})", function.name, reference.arguments);
            write_row(&mut page, &signature, aliases, reference.description, reference.example);
        }
    }
    write!(
        page,
        "\n## Aggregates\n\n\
         Aggregates ignore NULL values unless their description says otherwise. If a group has no other value, the counts return 0 and\n\
         the other aggregates return NULL. The examples read one group of rows in which `x` is `{}`, and `t` is 1 to 5.\n\n{HEADER}",
        AGGREGATE_INPUT.join("`, `"),
    )
    .unwrap();
    for entry in aggregates::REFERENCE {
        write_row(
            &mut page,
            entry.signature,
            &entry.names[1..],
            entry.description,
            (entry.example, entry.result),
        );
    }
    page
}

#[test]
fn every_name_has_one_meaning() {
    let mut names: Vec<_> = infos().into_iter().map(|info| info.name).collect();
    let count = names.len();
    names.dedup();
    assert_eq!((names.len(), count), (BY_NAME.len() + aggregates::names().count(), names.len()));
}

#[test]
fn no_function_is_newer_than_this_build() {
    for info in infos() {
        assert!(release_of(&info.name).unwrap().1 <= Release::CURRENT, "raise the version for {}", info.name);
    }
}

/// A function that lacks its release would reach nodes that cannot run it.
#[test]
fn functions_after_release_0_6_record_their_release() {
    let base = infos().into_iter().filter(|info| release_of(&info.name).unwrap().1 == Release::BASE);
    assert_eq!(base.count(), 373, "a new name needs an entry of its own, with `since`");
}

#[test]
fn scalar_examples_give_the_documented_results() {
    let wrong = SECTIONS.into_iter().flat_map(|(_, functions)| functions).filter_map(|function| {
        let (example, result) = function.reference.example;
        assert!(
            names_of(function).any(|name| example.contains(name)),
            "the example of {} must call it",
            function.name
        );
        let call = constant(example).map_err(|error| error.to_string());
        let actual = call.and_then(|call| Ok(json::plain(&call.evaluate(&[])?)?));
        (actual.as_deref() != Ok(result)).then(|| format!("{example} gives {actual:?}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), Vec::<String>::new());
}

#[test]
fn the_binder_accepts_every_name() {
    // The arguments of OVERLAY are separated by keywords. Its example covers it.
    let wrong = BY_NAME.iter().filter(|(name, _)| **name != "OVERLAY").filter_map(|(name, function)| {
        let call = format!("{name}({})", vec!["NULL"; function.arguments.0].join(", "));
        constant(&call).err().map(|error| format!("{call}: {error}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), Vec::<String>::new());
}

#[test]
fn aggregate_examples_give_the_documented_results() {
    let records: Vec<_> =
        (1..).zip(AGGREGATE_INPUT).map(|(t, x)| object(&format!(r#"{{"x": {x}, "t": {t}}}"#))).collect();
    for entry in aggregates::REFERENCE {
        let query = format!("SELECT TO_JSON({}) AS y FROM s", entry.example);
        let step = operator(&query).step(&[batch(&records)], 0).unwrap();
        let actual: String = step.results.iter().map(values).collect();
        assert_eq!(actual.trim_start(), entry.result, "{}", entry.example);
    }
}

#[test]
fn the_page_is_up_to_date() {
    let (path, page) = (Path::new("../../../docs/reference/sql/functions.md"), page());
    if std::fs::read_to_string(path).unwrap_or_default() != page {
        std::fs::write(path, page).unwrap();
        panic!("docs/reference/sql/functions.md was outdated and has been regenerated: commit it");
    }
}
