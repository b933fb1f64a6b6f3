//! Standard functions and operators, with the results of PostgreSQL where it has them.

use crate::binding::constant;
use crate::expressions::functions::{LIKE, build};
use crate::expressions::typing::{self, Types};
use crate::expressions::{Arithmetic, Comparison, Expression, Operation};
use crate::values::{Type, Value};
use hstreamdb_proto::sql_error::SqlState;

/// Compares the type and the text of each result.
fn check(cases: &[(&str, &str)]) {
    let wrong = cases.iter().filter_map(|(text, expected)| {
        let found = match constant(text)
            .map_err(|error| error.to_string())
            .and_then(|call| Ok(call.evaluate(&[])?.into_owned()))
        {
            Ok(value) => format!("{} {}", value.kind().name(), value.to_text()),
            Err(error) => format!("error: {error}"),
        };
        (found != *expected).then(|| format!("{text} gives {found}, not {expected}"))
    });
    assert_eq!(wrong.collect::<Vec<_>>(), Vec::<String>::new());
}

#[test]
fn deciding_operand_wins_over_null_and_errors() {
    check(&[
        ("5 NOT BETWEEN NULL AND 3", "BOOLEAN TRUE"),
        ("2 BETWEEN NULL AND 3", "NULL NULL"),
        ("5 = 'x' OR 5 = 5", "BOOLEAN TRUE"),
        ("1 / 0 = 1 AND FALSE", "BOOLEAN FALSE"),
        ("1 / 0 = 1 OR NULL", "error: division by zero"),
        ("5 IN ('x', 5)", "BOOLEAN TRUE"),
        ("IFNULL('a/b'::INTEGER, 0)", "INTEGER 0"),
        ("COALESCE(1, 1 / 0)", "INTEGER 1"),
        ("COALESCE(NULL, 1 / 0)", "error: division by zero"),
        ("CASE WHEN NULL THEN 1 / 0 WHEN TRUE THEN 2 ELSE 1 / 0 END", "INTEGER 2"),
        ("CASE NULL WHEN NULL THEN 1 END", "NULL NULL"),
        ("CASE 2.0 WHEN 1 THEN 'a' WHEN 2 THEN 'b' END", "STRING b"),
        ("NULL IS NOT TRUE", "BOOLEAN TRUE"),
        ("NULL IS DISTINCT FROM NULL", "BOOLEAN FALSE"),
        ("1 IS DISTINCT FROM NULL", "BOOLEAN TRUE"),
        ("3 = ANY([1, NULL])", "NULL NULL"),
        ("TRY_CAST('x' AS INT)", "NULL NULL"),
    ]);
}

#[test]
fn times_have_arithmetic_in_every_form() {
    check(&[
        ("'2024-03-10T14:25:36Z'::TIMESTAMP - '2024-03-08 12:00'::TIMESTAMP", "INTERVAL P2DT2H25M36S"),
        ("'2024-03-10T14:25:36Z' - '2024-03-10T14:25:37Z'", "INTERVAL PT-1S"),
        ("3 * INTERVAL 1 DAY", "INTERVAL P3D"),
        ("INTERVAL 1 MONTH / 4", "INTERVAL P7DT12H"),
        ("INTERVAL 1 DAY / INTERVAL 1 HOUR", "FLOAT 24"),
        ("-INTERVAL 1 DAY + INTERVAL 1 HOUR", "INTERVAL P-1DT1H"),
        ("INTERVAL 1 DAY = INTERVAL 24 HOUR", "BOOLEAN TRUE"),
        ("'2024-03-10T14:25:36Z' + INTERVAL 1 HOUR", "TIMESTAMP 2024-03-10T15:25:36Z"),
        ("1710080736000 - INTERVAL 1 HOUR", "TIMESTAMP 2024-03-10T13:25:36Z"),
        ("1710080736000::TIMESTAMP", "TIMESTAMP 2024-03-10T14:25:36Z"),
        (
            "1710080736 + INTERVAL 1 HOUR",
            "error: 1710080736 is too small for a time in milliseconds: convert seconds with TO_TIMESTAMP",
        ),
        ("TIMESTAMP '2024-03-10 14:25' + '90 minutes'", "TIMESTAMP 2024-03-10T15:55:00Z"),
        ("TIMESTAMP '2024-03-10T14:25:36Z'::INTEGER", "INTEGER 1710080736000"),
        ("'2024-03-10T14:25:36Z'::DATE", "DATE 2024-03-10"),
        ("'2024-03-10T14:25:36Z' > DATE '2024-03-10'", "BOOLEAN TRUE"),
        ("1710080736000 >= DATE '2024-03-11'", "BOOLEAN FALSE"),
        ("DATE '2024-03-01' - DATE '2024-02-01'", "INTEGER 29"),
        ("DATE '2024-03-01' - '2024-02-01'", "INTEGER 29"),
        ("DATE '2024-03-01' - 1", "DATE 2024-02-29"),
        ("DATE '2024-03-01' + TIME '10:00'", "TIMESTAMP 2024-03-01T10:00:00Z"),
        ("TIME '23:30' + INTERVAL 1 HOUR", "TIME 00:30:00"),
        ("TIME '10:00' - TIME '10:30'", "INTERVAL PT-30M"),
    ]);
}

#[test]
fn times_are_taken_apart_and_formatted() {
    check(&[
        ("STRINGTODATE('2024-03-10 14', '%Y-%m-%d %H')", "INTEGER 1710079200"),
        ("STRINGTODATE('1710079200', '%s')", "INTEGER 1710079200"),
        ("EXTRACT(EPOCH FROM INTERVAL '1 year 1 day')", "INTEGER 31644000"),
        ("EXTRACT(MILLISECOND FROM TIME '10:00:01.5')", "INTEGER 1500"),
        ("EXTRACT(ISOYEAR FROM DATE '2021-01-03')", "INTEGER 2020"),
        ("DATE_TRUNC('week', '2024-03-10 14:25')", "TIMESTAMP 2024-03-04T00:00:00Z"),
        ("DATE_TRUNC('quarter', '2024-06-30 14:25')", "TIMESTAMP 2024-04-01T00:00:00Z"),
        ("DATE_TRUNC('hour', '2024-10-27T01:30Z', 'Europe/Berlin')", "TIMESTAMP 2024-10-27T01:00:00Z"),
        ("DATE_TRUNC('hour', '2024-03-10 14:25', 'Asia/Kolkata')", "TIMESTAMP 2024-03-10T13:30:00Z"),
        ("TIME_BUCKET(INTERVAL 1 WEEK, '1999-12-31')", "TIMESTAMP 1999-12-27T00:00:00Z"),
        ("DATE_BIN(INTERVAL 2 MONTH, '2024-03-10', '2024-01-15')", "TIMESTAMP 2024-01-15T00:00:00Z"),
        ("DATEDIFF('2024-03-01 00:00', '2024-02-28 23:00')", "INTEGER 2"),
        ("TIMESTAMPDIFF(MONTH, '2024-03-10', '2024-01-11')", "INTEGER -1"),
        ("AGE('2001-04-10', '1957-06-13')", "INTERVAL P43Y9M27D"),
        (
            r#"TO_CHAR('2024-03-10 04:05:06.789', 'Day, FMDD FMMONTH yyyy "at" HH12:MI:SS.MS am')"#,
            "STRING Sunday   , 10 MARCH 2024 at 04:05:06.789 am",
        ),
        ("TO_CHAR('2024-03-10 14:25', 'yyyy-mm-dd hh24:mi')", "STRING 2024-03-10 14:25"),
        ("DATE_FORMAT('2024-03-10 14:25', '%M %e, %H:%i')", "STRING March 10, 14:25"),
        (
            "DATE_FORMAT('2024-03-10 14:25', 'yyyy-MM-dd''T''HH:mmXXX', '+02:00')",
            "STRING 2024-03-10T16:25+02:00",
        ),
        ("DATE_FORMAT('2024-03-10', 'yyyy-bb')", "error: DATE_FORMAT: yyyy-bb (STRING) is not a time format"),
        ("STRFTIME('2024-03-10 14:25:36.5', '%S.%f %%f')", "STRING 36.500000 %f"),
        (
            "TO_TIMESTAMP('2024-03-10 14:25:36', 'yyyy-MM-dd HH:mm:ss', 'Europe/Berlin')",
            "TIMESTAMP 2024-03-10T13:25:36Z",
        ),
        ("STRPTIME('10/Mar/2024:14:25:36 +0100', '%d/%b/%Y:%H:%M:%S %z')", "TIMESTAMP 2024-03-10T13:25:36Z"),
        ("TO_TIMESTAMP('2024-03 02:30 PM', 'YYYY-MM HH:MI AM')", "TIMESTAMP 2024-03-01T14:30:00Z"),
        (
            "TO_DATE('2023-02-29', 'YYYY-MM-DD')",
            "error: TO_DATE: 2023-02-29 (STRING) is not a time of this format",
        ),
        ("TO_TIMESTAMP(1710080736.5)", "TIMESTAMP 2024-03-10T14:25:36.500Z"),
        ("TO_CHAR(-1234.5, '99,999.99')", "STRING  -1,234.50"),
        ("TO_CHAR(7, 'FM000')", "STRING 007"),
        (
            "TO_CHAR(5, 'S99')",
            "error: TO_CHAR: the format is read as that of a time (TO_CHAR's template for a number has only FM, 9, 0, \
             commas and a point), and 5 is too small for a time in milliseconds: convert seconds with TO_TIMESTAMP",
        ),
    ]);
}

#[test]
fn decimals_are_exact() {
    check(&[
        ("0.1::DECIMAL + 0.2", "DECIMAL 0.3"),
        ("19.99::DECIMAL(10, 2) * 1.19", "DECIMAL 23.7881"),
        ("12.5::DECIMAL(10, 2)", "DECIMAL 12.50"),
        ("'2.345'::DECIMAL(3, 2)", "DECIMAL 2.35"),
        ("(-0.001)::DECIMAL(3, 2)", "DECIMAL 0.00"),
        ("9.995::DECIMAL(3, 2)", "error: 9.995 (DECIMAL) is not small enough for a DECIMAL(3, 2)"),
        ("1e-40::DECIMAL(5, 2)", "DECIMAL 0.00"),
        ("1::DECIMAL / 0", "error: division by zero"),
        ("'18446744073709551615'::DECIMAL % 10", "DECIMAL 5"),
        ("0.10::DECIMAL(5, 2) = 0.1", "BOOLEAN TRUE"),
        ("ROUND(2.5::DECIMAL)", "INTEGER 3"),
        ("ROUND(2.5::DECIMAL, 2)", "DECIMAL 2.50"),
        ("ROUND(2.675, 2)", "FLOAT 2.68"),
        ("ROUND(1250, -2)", "INTEGER 1300"),
        ("ROUND(5, -400)", "FLOAT 0"),
        ("DIV(0.3, 0.1)", "INTEGER 3"),
        ("(-2.7)::BIGINT", "INTEGER -3"),
        ("(-0.4)::INT", "INTEGER 0"),
        ("ARRAY_CONTAINS([1.5, 2], 2::DECIMAL(5, 2))", "BOOLEAN TRUE"),
    ]);
}

#[test]
fn decimals_have_38_digits() {
    const OVERFLOW: &str = "error: the result has more than the 38 digits of a DECIMAL before the point";
    check(&[
        ("100000000000::DECIMAL(38, 18) + 1e-18", "DECIMAL 100000000000.000000000000000001"),
        ("0.5::DECIMAL(38, 38)", "DECIMAL 0.50000000000000000000000000000000000000"),
        ("1::DECIMAL(38, 38)", "error: 1 (DECIMAL) is not small enough for a DECIMAL(38, 38)"),
        ("1e30::DECIMAL", "DECIMAL 1000000000000000000000000000000"),
        (
            "0.1234567890123456789012345678901234567850::DECIMAL",
            "DECIMAL 0.12345678901234567890123456789012345679",
        ),
        ("DECIMAL '0.003333333333333333333333333333' > 0", "BOOLEAN TRUE"),
        ("99999999999999999999999999999999999998 + 1", "DECIMAL 99999999999999999999999999999999999999"),
        ("99999999999999999999999999999999999999 + 1", OVERFLOW),
        ("99999999999999999999999999999999999999 + 0.5", OVERFLOW),
        ("ROUND(99999999999999999999999999999999999999, -1)", &OVERFLOW.replace("error:", "error: ROUND:")),
        ("DIV(99999999999999999999999999999999999999, 0.1)", &OVERFLOW.replace("error:", "error: DIV:")),
        ("DIV(79228162514264337593543950335, 2)", "DECIMAL 39614081257132168796771975167"),
        ("DIV(1::DECIMAL, 0)", "error: DIV: division by zero"),
        ("1::DECIMAL / 3", "DECIMAL 0.3333333333333333333333333333"),
        ("1::DECIMAL(38, 30) / 3", "DECIMAL 0.33333333333333333333333333333333333333"),
        ("1e-20::DECIMAL / 10000000000", "DECIMAL 0.000000000000000000000000000001"),
        ("1.5::DECIMAL * 1e30", "FLOAT 1.5000000000000002e30"),
    ]);
}

#[test]
fn a_decimal_with_more_digits_is_kept_but_not_computed_with() {
    const DIGITS: &str = "1.00000000000000000000000000000000000005";
    let refused = format!(
        "error: {DIGITS} has too many digits for a DECIMAL, which has 38 and ends at most 76 places after the point: cast it \
         to FLOAT, or to DECIMAL to round its fraction"
    );
    let labelled = |digits: &str| format!(r#"('{{"$numberDecimal": "{digits}"}}'::JSONB)"#);
    for (text, expected) in [
        ("# + 1", refused.as_str()),
        ("0 < #", &refused),
        ("ABS(#)", &refused.replace("error:", "error: ABS:")),
        (&format!("# = {}", labelled(&format!("{DIGITS}0"))), "BOOLEAN TRUE"),
        (&format!("# = {}", labelled(&format!("{DIGITS}1"))), "BOOLEAN FALSE"),
        ("TYPEOF(#)", "STRING DECIMAL"),
        ("#::STRING", &format!("STRING {DIGITS}")),
        ("#::FLOAT", "FLOAT 1"),
        ("#::DECIMAL", "DECIMAL 1.0000000000000000000000000000000000001"),
        ("#::DECIMAL(5, 2)", "DECIMAL 1.00"),
        ("TO_JSON([#])", &format!("STRING [{DIGITS}]")),
    ] {
        check(&[(&text.replace('#', &labelled(DIGITS)), expected)]);
    }
}

#[test]
fn strings_and_patterns_follow_postgresql() {
    check(&[
        ("SUBSTRING('stream', -1, 4)", "STRING st"),
        ("SUBSTRING('Zürich' FROM 2)", "STRING ürich"),
        ("LEFT('Zürich', -2)", "STRING Züri"),
        ("RIGHT('Zürich', -1)", "STRING ürich"),
        ("SPLIT_PART('a,b,c', ',', -1)", "STRING c"),
        ("LPAD('Zürich', 2)", "STRING Zü"),
        ("TRIM(BOTH 'xy' FROM 'yxaxy')", "STRING a"),
        ("'a' || 1 || 2.5", "STRING a12.5"),
        ("'a' || NULL", "NULL NULL"),
        ("'abc' LIKE 'a%c' AND 'abc' LIKE '%b%' AND 'aüc' LIKE 'a_c' AND '' LIKE '%'", "BOOLEAN TRUE"),
        ("'a' LIKE 'a%a' OR 'abc' LIKE 'ab' OR 'abc' LIKE 'a._' OR 'ab' LIKE '%b%a%'", "BOOLEAN FALSE"),
        (r"'50%' LIKE '50\%' AND '500' NOT LIKE '50!%' ESCAPE '!'", "BOOLEAN TRUE"),
        ("'ÜBER' ILIKE 'üb%'", "BOOLEAN TRUE"),
        ("'abc' SIMILAR TO '%(b|d)_' AND 'abc' NOT SIMILAR TO 'a.c'", "BOOLEAN TRUE"),
        ("'abc' ~* 'B' AND 'abc' !~ 'B'", "BOOLEAN TRUE"),
        (r"REGEXP_REPLACE('a1b2', '\d', '$0')", "STRING a$0b2"),
        (r"REGEXP_SPLIT_TO_ARRAY('ab c', '\s*')", r#"JSONB ["a","b","c"]"#),
        (
            "REGEXP_LIKE('a', '(')",
            "error: REGEXP_LIKE: ( (STRING) is not a regular expression: unclosed group",
        ),
        ("REGEXP_EXTRACT('a', 'a', 1)", "error: REGEXP_EXTRACT: the pattern has no group 1"),
        ("(6 & 3) | (1 << 4)", "INTEGER 18"),
    ]);
}

#[test]
fn objects_and_arrays_are_navigated() {
    check(&[
        ("[10, 20, 30][0:1]", "JSONB [10,20]"),
        ("[10, 20, 30][0:-1]", "JSONB []"),
        ("[1] || [] || [2] || 3", "JSONB [1,2,3]"),
        ("{'b': 1, 'a': 1} || {'b': 2}", r#"JSONB {"a":1,"b":2}"#),
        (r#"'{"a": {"b": [7, 8]}}' #>> '{a,b,1}'"#, "STRING 8"),
        (r#"'{"a": "x"}' -> 'a'"#, "STRING x"),
        (r#"{'a': [1, {'b': 2, 'c': 3}]} @> '{"a": [{"c": 3}]}'"#, "BOOLEAN TRUE"),
        ("[1, 2] @> [3]", "BOOLEAN FALSE"),
        (r#"JSON_EXTRACT('{"a b": [{"c": 1}]}', '$."a b"[0][''c'']')"#, "INTEGER 1"),
        (r#"JSON_EXTRACT('{"a": 1}', '$.a.b')"#, "NULL NULL"),
        (r#"JSON_EXTRACT('{"a": [5]}', '/a/0')"#, "INTEGER 5"),
        ("TO_JSON({'p': 1.5::DECIMAL(4, 2)})", r#"STRING {"p":1.50}"#),
        ("'{1,NULL,3}'::INT[]", "JSONB [1,null,3]"),
    ]);
}

#[test]
fn a_constant_pattern_is_compiled_once() {
    let arguments = vec![Expression::Column(0), Expression::Constant(Value::text("a%"))];
    let call = Expression::call(Operation::Function(&LIKE), arguments).unwrap().folded();
    assert!(matches!(call, Expression::Call { operation: Operation::Compiled(_), .. }));
    assert_eq!(call.holds(&[Value::text("ab")]), Ok(true));
    assert_eq!(call.holds(&[Value::Null]), Ok(false));
}

#[test]
fn calls_that_can_never_succeed_are_refused() {
    let column = |kind| (Expression::Column(0), Types::of(kind));
    let (any, text) = ((Expression::Column(0), Types::ANY), |text| {
        (Expression::Constant(Value::text(text)), Types::of(Type::Text))
    });
    let function = |name, count| match build(name, vec![Expression::Column(0); count]) {
        Some(Ok(Expression::Call { operation, .. })) => operation,
        other => panic!("{other:?}"),
    };
    let less = Operation::Compare(Comparison::Less);
    for (operation, operands, expected) in [
        (function("SQRT", 1), vec![column(Type::Text)], "SQRT takes a number, not STRING"),
        (function("LEFT", 2), vec![any.clone(), text("x")], "LEFT takes a number as argument 2, not STRING"),
        (
            function("DATE_TRUNC", 2),
            vec![text("eon"), any.clone()],
            "DATE_TRUNC: eon (STRING) is not a unit of time from MICROSECOND to DECADE",
        ),
        (
            Operation::Arithmetic(Arithmetic::Add),
            vec![column(Type::Timestamp); 2],
            "+ cannot be applied to TIMESTAMP and TIMESTAMP",
        ),
        (
            Operation::Arithmetic(Arithmetic::Multiply),
            vec![any, text("x")],
            "* cannot be applied to any value and STRING",
        ),
        (
            less.clone(),
            vec![column(Type::Text), column(Type::Integer)],
            "STRING cannot be compared with INTEGER",
        ),
        (less, vec![column(Type::Timestamp), text("soon")], "soon (STRING) is not a TIMESTAMP in ISO 8601"),
    ] {
        let (arguments, types): (Vec<_>, Vec<_>) = operands.into_iter().unzip();
        assert_eq!(
            typing::check(&operation, &arguments, &types).map_err(String::from),
            Err(expected.to_owned())
        );
    }
    assert_eq!(
        build("TAKE", Vec::new()),
        Some(Err(SqlState::UndefinedFunction.fault("TAKE takes 2 arguments, not 0")))
    );
    assert_eq!(
        build("CONCAT", Vec::new()),
        Some(Err(SqlState::UndefinedFunction.fault("CONCAT takes at least 1 argument, not 0")))
    );
}
