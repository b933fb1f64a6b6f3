//! Finds the SQLSTATE and the position in the text of an engine's error.
//!
//! Only the text of an error passes between nodes and through the state of a view, and released programs rely on its form.

/// Each SQLSTATE, with the phrases that identify it. The phrase that begins first decides, and then the order of this table.
const CODES: &[(&str, &[&str])] = &[
    ("22012", &["division by zero"]),
    ("21000", &["rows instead of one"]),
    ("23502", &["but the column is NOT NULL"]),
    ("42703", &["has no column ", "there is no column ", "a column needs a FROM", "expected a constant;"]),
    ("42P01", &["FROM names no ", " here, so write ", "there is no table ", "there is no relation "]),
    ("42P02", &["no value was given for the parameter"]),
    ("42702", &[" is ambiguous"]),
    ("42701", &[" is given twice", "two columns are called"]),
    ("42712", &[" twice: give one of them an alias", "WITH defines "]),
    (
        "42704",
        &[
            "there is no type ",
            "there is no window ",
            "there is no role ",
            "unrecognized configuration parameter",
        ],
    ),
    ("42803", &["must appear in GROUP BY", "aggregates are not allowed", "aggregates cannot be nested"]),
    ("42P20", &["OVER is allowed only", "runs before calls with OVER", "OVER cannot be nested"]),
    (
        "42P10",
        &[
            " takes a position from",
            "must be in the select list",
            "must begin with the values",
            "ON CONFLICT must name",
        ],
    ),
    (
        "42804",
        &["have no common type", "this expression is never", " takes a BOOLEAN", ", but this value is "],
    ),
    ("42846", &[" cannot be cast to "]),
    (
        "42883",
        &[
            "there is no function ",
            " cannot be applied to ",
            " cannot be compared",
            "but its argument has the type",
            " argument, not ",
            " arguments, not ",
        ],
    ),
    ("2201W", &["LIMIT must be"]),
    ("2201X", &["OFFSET must be"]),
    ("2201B", &["(STRING) is not a regular expression"]),
    ("2201F", &["SQRT: there is no result"]),
    ("22000", &["there is no result for"]),
    ("42P18", &[", so its type is unknown"]),
    ("22001", &["(STRING) does not fit VARCHAR", "(STRING) does not fit CHAR"]),
    (
        "22007",
        &[
            "(STRING) does not fit DATE",
            "(STRING) does not fit TIME",
            "(STRING) does not fit INTERVAL",
            "(STRING) is not a DATE",
            "(STRING) is not a TIME",
            "(STRING) is not an INTERVAL",
        ],
    ),
    ("22P02", &["(STRING) does not fit", "(STRING) is not "]),
    (
        "22003",
        &[
            " does not fit ",
            " is out of range",
            " is too large",
            "small enough for",
            "digits of a DECIMAL",
            "too many digits",
        ],
    ),
    ("0A000", &[" not supported", " does not support ", " supported only "]),
];

/// The parts of `Bind exception at <line 1, column 8>: …`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Diagnosis<'a> {
    pub code: &'static str,
    pub message: &'a str,
    /// Line and column, starting at 1.
    pub at: Option<(usize, usize)>,
}

impl<'a> Diagnosis<'a> {
    /// Reads the detail of an error with the class `InvalidQuerySql`.
    pub(crate) fn of(detail: &'a str) -> Diagnosis<'a> {
        let parts = detail
            .split_once(": ")
            .and_then(|(head, message)| Some((head.split_once(" exception")?, message)));
        let ((stage, place), message) = parts.unwrap_or((("", ""), detail));
        let at = || {
            let (line, column) =
                place.strip_prefix(" at <line ")?.strip_suffix('>')?.split_once(", column ")?;
            Some((line.parse().ok()?, column.parse().ok()?))
        };
        let found = CODES.iter().filter_map(|(code, phrases)| {
            Some((phrases.iter().filter_map(|phrase| message.find(phrase)).min()?, *code))
        });
        let code = match (found.min_by_key(|(start, _)| *start), stage) {
            (Some((_, code)), _) => code,
            (None, "Parse") => "42601",
            (None, "Bind") if message.contains(" takes ") => "42883",
            (None, "Evaluation") => "22000",
            (None, "Plan" | "Dialect") => "0A000",
            (None, _) => "42000",
        };
        Diagnosis { code, message, at: at() }
    }

    /// Returns the position as a number of bytes from the start of the statement.
    pub(crate) fn offset(&self, sql: &str) -> Option<usize> {
        let (line, column) = self.at?;
        let start: usize = sql.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
        Some(start + sql[start..].chars().take(column.checked_sub(1)?).map(char::len_utf8).sum::<usize>())
    }
}
