//! Gives each CSV column one type, as named by the user, declared or inferred from its cells, and converts cells to it.

use super::date_format::{self, DateFormat};
use super::declared::Declared;
use super::numeral::{DecimalMark, Reading};
use super::profile::{Example, Profile, boolean, is_missing};
use hstreamdb::bindings::declared::{ColumnType, Misfit, OnMisfit, sql_value};
use serde_json::Value;
use std::str::FromStr;

/// The type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Type {
    Text,
    Number,
    Boolean,
    /// A declared date or timestamp.
    Date(ColumnType),
    /// Any other declared type. The conversion of the record reads its text.
    Other,
}

impl Type {
    fn of_declared(declared: ColumnType) -> Type {
        use sql_value::Type::{Bytes, Date, Decimal, Float, Integer, Text, Timestamp};
        match declared.types().only() {
            Some(Integer | Float | Decimal) => Type::Number,
            Some(Text | Bytes) => Type::Text,
            Some(Date | Timestamp) => Type::Date(declared),
            _ => Type::Other,
        }
    }
}

/// The value of one `--types`: `amount=number,zip=text`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NamedTypes(pub Vec<(String, Type)>);

impl FromStr for NamedTypes {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const EXPECTED: &str = "write COLUMN=text, COLUMN=number or COLUMN=boolean, with commas between them";
        let mut types = Vec::new();
        let mut entry = String::new();
        // A comma before the = belongs to the name of the column.
        for part in text.split_inclusive(',') {
            entry.push_str(part);
            let Some((name, kind)) = entry.rsplit_once('=') else { continue };
            let kind = match kind.trim_end_matches(',').trim().to_ascii_lowercase().as_str() {
                "text" | "string" => Type::Text,
                "number" => Type::Number,
                "boolean" | "bool" => Type::Boolean,
                other => return Err(format!("{other:?} is not a type; {EXPECTED}")),
            };
            types.push((name.trim().to_owned(), kind));
            entry.clear();
        }
        if types.is_empty() || !entry.is_empty() { Err(EXPECTED.to_owned()) } else { Ok(NamedTypes(types)) }
    }
}

/// The options that determine column types.
#[derive(Debug, Clone, Default)]
pub(super) struct Typing {
    /// Columns without a named type get an inferred one instead of text.
    pub infers: bool,
    pub named: Vec<(String, Type)>,
    pub mark: Option<DecimalMark>,
    pub date_formats: Vec<DateFormat>,
    pub declared: Option<Declared>,
}

impl Typing {
    /// Whether the cells must be profiled before the first record is made.
    pub fn needs_profiles(&self) -> bool {
        let has_numbers = self.converts() || self.named.iter().any(|(_, kind)| *kind == Type::Number);
        self.infers || (self.mark.is_none() && has_numbers)
    }

    pub fn converts(&self) -> bool {
        self.declared.as_ref().is_some_and(|declared| declared.options.converts)
    }
}

/// Evidence from the rest of the table, for a column whose cells do not reveal their decimal mark.
#[derive(Debug, Clone, Copy, Default)]
struct Fallback {
    /// The mark of the other columns.
    usual_mark: Option<DecimalMark>,
    /// Nothing points to decimal commas, so `1.234` is a fraction.
    assumes_point: bool,
    is_comma_separated: bool,
}

/// A column and its type.
#[derive(Debug)]
pub(super) struct Column {
    pub name: String,
    /// `None` until a cell with a value was seen.
    kind: Option<Type>,
    is_inferred: bool,
    /// Whether the declaration gave the type.
    is_converted: bool,
    is_declared_text: bool,
    /// Whether empty cells become null.
    has_nulls: bool,
    /// `None` until the user or a cell determines it.
    mark: Option<DecimalMark>,
    fallback: Fallback,
    profile: Profile,
    has_noted_missing: bool,
    has_noted_rounding: bool,
    date_formats: Vec<DateFormat>,
    /// Whether a date that SQL cannot read still needs the note about `--date-format`.
    suggests_date_format: bool,
}

impl Column {
    pub fn new(name: String, typing: &Typing) -> Self {
        let named = typing.named.iter().rev().find(|(named, _)| *named == name).map(|(_, kind)| *kind);
        let declared =
            typing.declared.as_ref().and_then(|declared| declared.target.column(name.as_bytes())?.data_type);
        let declared = declared.map(Type::of_declared);
        let converted = declared.filter(|_| typing.converts() && named.is_none());
        let kind = named.or(converted).or((!typing.infers).then_some(Type::Text));
        Column {
            kind,
            is_inferred: kind.is_none(),
            is_converted: converted.is_some(),
            is_declared_text: declared == Some(Type::Text),
            has_nulls: typing.infers || converted.is_some() || kind != Some(Type::Text),
            mark: typing.mark,
            fallback: Fallback::default(),
            profile: Profile::new(&name),
            has_noted_missing: false,
            has_noted_rounding: false,
            date_formats: typing.date_formats.clone(),
            suggests_date_format: typing
                .declared
                .as_ref()
                .is_some_and(|declared| declared.options.on_misfit != OnMisfit::Ignore),
            name,
        }
    }

    /// Adds a cell to the profile.
    pub fn observe(&mut self, line: u64, cell: &str) {
        let cell = cell.trim();
        if !cell.is_empty() {
            self.profile.add(line, cell, self.mark);
        }
    }

    /// Whether the observed cells are numbers.
    pub fn looks_numeric(&self) -> bool {
        self.profile.is_numeric()
    }

    /// Whether the values are numbers in strings, which the conversion of the record reads without rounding.
    pub fn keeps_digits(&self) -> bool {
        self.is_converted && self.kind == Some(Type::Number)
    }

    /// Reports a cell such as `1.50` that a declared text column would not get back from its value.
    pub fn changed_text(&self, cell: &str, value: &Value) -> Option<Misfit> {
        if !self.is_declared_text || value.is_string() || cell.is_empty() {
            return None;
        }
        let name = &self.name;
        let read = sql_value::Value::of_json(&value.to_string())?.to_json();
        let reason = || format!("column {name}: the text {cell:?} becomes {read}, unless it is converted");
        (read != cell || value.is_null()).then(|| Misfit::of_layout(name, reason()))
    }

    /// Infers the type from the profile. A note says why a column that has mostly numbers is text.
    fn infer(&mut self, notes: &mut Vec<String>) {
        let profile = &self.profile;
        let others = profile.booleans + profile.codes.count + profile.texts.count;
        self.kind = match profile.numbers + others {
            _ if profile.is_numeric() => Some(Type::Number),
            0 if profile.missing == 0 => None,
            values if values > 0 && values == profile.booleans => Some(Type::Boolean),
            _ => Some(Type::Text),
        };
        let name = &self.name;
        // Whole numbers beside 01067 are codes as well, which needs no note.
        let is_surprising = profile.codes.count == 0 || profile.has_fractions;
        if self.kind == Some(Type::Number) {
            notes.extend(profile.first_possible_version().map(|cell| {
                format!(
                    "column {name:?} is stored as numbers, so {cell} loses its last zero; {} keeps it",
                    self.option("text")
                )
            }));
        } else if let Some(cell) =
            profile.amounts.first.as_ref().filter(|_| profile.amounts.count * 2 > others)
        {
            notes.push(format!(
                "column {name:?} is stored as text: {cell} has a unit; remove the units to store numbers"
            ));
        } else if profile.numbers > 0 && profile.numbers >= others && is_surprising {
            let reason = match (&profile.texts.first, &profile.points.first, &profile.commas.first) {
                (Some(text), ..) => {
                    let numbers = if profile.numbers == 1 { "number" } else { "numbers" };
                    format!(
                        "it has {} {numbers} and {} text, first {text}",
                        profile.numbers, profile.texts.count
                    )
                }
                (_, Some(point), Some(comma)) => format!("{point} and {comma} have different decimal marks"),
                _ => match profile.codes.first.as_ref().or(profile.first_code()) {
                    Some(code) => format!("{code} looks like a code"),
                    None => "it has numbers and booleans".to_owned(),
                },
            };
            notes.push(format!(
                "column {name:?} is stored as text: {reason}; {} stores numbers",
                self.option("number")
            ));
        }
    }

    /// The `--types` option for this column, quoted for a shell.
    fn option(&self, kind: &str) -> String {
        let is_word =
            self.name.chars().all(|character| character.is_alphanumeric() || "_-.".contains(character));
        let entry = format!("{}={kind}", self.name);
        let quoted = shlex::try_quote(&entry).ok().filter(|_| !is_word);
        format!("--types {}", quoted.as_deref().unwrap_or(&entry))
    }

    /// The value of a cell. The first placeholder that becomes null adds a note.
    ///
    /// # Errors
    /// The cell does not match the type. The message completes a sentence that starts with the line number.
    pub fn value(&mut self, line: u64, cell: &str, notes: &mut Vec<String>) -> Result<Value, String> {
        let trimmed = cell.trim();
        if self.kind.is_none() && !trimmed.is_empty() {
            self.observe(line, cell);
            self.infer(notes);
        }
        let value = match self.kind {
            _ if cell.is_empty() && self.has_nulls => Ok(Value::Null),
            Some(Type::Text) | None => Ok(cell.into()),
            _ if trimmed.is_empty() => Ok(Value::Null),
            _ if is_missing(trimmed) => {
                if !std::mem::replace(&mut self.has_noted_missing, true) {
                    let name = &self.name;
                    let cell = Example::new(line, cell);
                    notes
                        .push(format!("column {name:?}: {cell} and other missing values are stored as null"));
                }
                Ok(Value::Null)
            }
            Some(Type::Boolean) => match (boolean(trimmed), trimmed) {
                (Some(value), _) => Ok(value.into()),
                (None, "0" | "1") if !self.is_inferred => Ok((trimmed == "1").into()),
                _ => Err(self.conversion_error("is neither true nor false")),
            },
            Some(Type::Date(declared)) => Ok(self.date(declared, trimmed, notes).into()),
            Some(Type::Other) => Ok(trimmed.into()),
            Some(Type::Number) => self.number(line, trimmed, notes),
        };
        value.map_err(|reason| {
            format!("has {:?} in column {:?}, which {reason}", Example::new(line, cell).cell, self.name)
        })
    }

    /// A cell in none of the formats is left to the conversion of the record.
    fn date(&mut self, declared: ColumnType, cell: &str, notes: &mut Vec<String>) -> String {
        if let Some(date) = date_format::read(&self.date_formats, cell) {
            return date;
        }
        if self.suggests_date_format && declared.convert(sql_value::Value::Text(cell.into())).is_err() {
            self.suggests_date_format = false;
            let name = &self.name;
            notes.push(format!("column {name:?}: --date-format names a form of its dates, such as %m/%d/%Y"));
        }
        cell.to_owned()
    }

    fn number(&mut self, line: u64, cell: &str, notes: &mut Vec<String>) -> Result<Value, String> {
        match Reading::of(cell, self.mark) {
            Reading::Number(numeral, mark) if self.is_inferred && self.profile.is_code(&numeral, mark) => {
                Err(self.conversion_error("looks like a code"))
            }
            Reading::Number(numeral, mark) if self.is_converted => {
                self.mark = self.mark.or(mark);
                Ok(numeral.digits().into())
            }
            // The conversion of the record reports it.
            Reading::Text if self.is_converted && Reading::of(cell, None) == Reading::Text => Ok(cell.into()),
            Reading::Number(numeral, mark) => {
                let number = numeral.value().ok_or_else(|| self.conversion_error("a double cannot hold"))?;
                self.mark = self.mark.or(mark);
                if !self.has_noted_rounding
                    && number.as_f64().is_some_and(|double| numeral.is_rounded_by(double))
                {
                    self.has_noted_rounding = true;
                    let name = &self.name;
                    let cell = Example::new(line, cell);
                    let option = self.option("text");
                    notes.push(format!(
                        "column {name:?}: {cell} has more digits than a double, and is rounded to {number}; {option} keeps them"
                    ));
                }
                Ok(number.into())
            }
            Reading::Ambiguous if self.assume_mark(&Example::new(line, cell), notes) => {
                self.number(line, cell, notes)
            }
            Reading::Ambiguous => Err(self.ambiguity()),
            Reading::Text => Err(match (Reading::of(cell, None), self.mark) {
                (Reading::Number(..), Some(mark)) => {
                    self.conversion_error(&format!("is not a number with a decimal {}", mark.name()))
                }
                _ => self.conversion_error("is not a number"),
            }),
        }
    }

    /// Takes the decimal mark for an ambiguous cell from the rest of the table. Returns whether one was found.
    fn assume_mark(&mut self, cell: &Example, notes: &mut Vec<String>) -> bool {
        let Fallback { usual_mark, assumes_point, is_comma_separated } = self.fallback;
        let has_point = cell.cell.contains('.');
        let mark = usual_mark.or((assumes_point && has_point).then_some(DecimalMark::Point));
        // A column declared as a number may contain both marks.
        self.mark = mark.filter(|_| self.profile.commas.count == 0);
        if let Some(mark) = self.mark.filter(|_| !(is_comma_separated && has_point)) {
            let name = &self.name;
            let mark = mark.name();
            notes.push(format!(
                "column {name:?}: {cell} is read with a decimal {mark}; --decimal names the mark"
            ));
        }
        self.mark.is_some()
    }

    fn conversion_error(&self, reason: &str) -> String {
        let cause = if self.is_inferred { ", unlike the cells before it" } else { "" };
        format!("{reason}{cause}; {} stores the column as text", self.option("text"))
    }

    fn ambiguity(&self) -> String {
        format!(
            "can have a decimal mark or a thousands separator; add --decimal point or --decimal comma, or {}",
            self.option("text")
        )
    }
}

/// Determines the types and decimal marks from the profiles. Returns notes for the user.
///
/// # Errors
/// If the numbers of a column depend on a decimal mark that the input does not show.
pub(super) fn decide(columns: &mut [Column], delimiter: u8) -> Result<Vec<String>, String> {
    let mut notes = Vec::new();
    columns.iter_mut().filter(|column| column.is_inferred).for_each(|column| column.infer(&mut notes));
    let numeric = || columns.iter().filter(|column| column.kind == Some(Type::Number));
    let shown = |mark| numeric().any(|column| column.profile.mark() == Some(mark));
    let has_points = shown(DecimalMark::Point);
    let has_commas = shown(DecimalMark::Comma);
    // Semicolons are the delimiter of locales with a decimal comma.
    let usual_mark = match (has_points, has_commas, delimiter) {
        (true, false, _) => Some(DecimalMark::Point),
        (false, true, b';') => Some(DecimalMark::Comma),
        _ => None,
    };
    let assumes_point = !has_commas && delimiter != b';';
    for column in columns.iter_mut().filter(|column| column.mark.is_none()) {
        column.fallback = Fallback { usual_mark, assumes_point, is_comma_separated: delimiter == b',' };
        column.mark = column.profile.mark();
        let is_undecided = column.kind == Some(Type::Number) && column.mark.is_none();
        if let Some(cell) = column.profile.ambiguous.first.clone().filter(|_| is_undecided)
            && !column.assume_mark(&cell, &mut notes)
        {
            return Err(format!("column {:?}: {cell} {}", column.name, column.ambiguity()));
        }
    }
    Ok(notes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The values of the first column, and the notes.
    fn convert(table: &[(&str, &[&str])], delimiter: u8, typing: &Typing) -> Result<(Value, String), String> {
        let mut columns: Vec<_> =
            table.iter().map(|(name, _)| Column::new((*name).to_owned(), typing)).collect();
        for (column, (_, cells)) in columns.iter_mut().zip(table) {
            (2..).zip(*cells).for_each(|(line, cell)| column.observe(line, cell));
        }
        let mut notes = decide(&mut columns, delimiter)?;
        let values = (2..).zip(table[0].1).map(|(line, cell)| columns[0].value(line, cell, &mut notes));
        Ok((values.collect::<Result<_, _>>()?, notes.join("\n")))
    }

    fn inferring() -> Typing {
        Typing { infers: true, ..Typing::default() }
    }

    fn inferred(cells: &[&str], delimiter: u8) -> Result<(Value, String), String> {
        convert(&[("a", cells)], delimiter, &inferring())
    }

    #[test]
    fn unambiguous_columns_get_their_type_without_a_note() {
        for (cells, delimiter, expected) in [
            (&["12,50", "7", "1.234"][..], b';', json!([12.5, 7, 1234])),
            (&["1.234", "2.500"], b',', json!([1.234, 2.5])),
            (&["1,234", "2.5", ""], b';', json!([1234, 2.5, null])),
            (&["1.10", "1.25", "2.00"], b',', json!([1.1, 1.25, 2.0])),
            (&["1.10", "1.5", "1.05"], b',', json!([1.1, 1.5, 1.05])),
            (&["1e3", "0.5", " +2"], b',', json!([1000.0, 0.5, 2])),
            (&["12E3", "1.5E-3"], b',', json!([12000.0, 0.0015])),
            (&["true", "FALSE", ""], b',', json!([true, false, null])),
            (&["10115", "01067"], b',', json!(["10115", "01067"])),
            (&["7", "9007199254740993"], b',', json!(["7", "9007199254740993"])),
            (&["192.168.100.200"], b';', json!(["192.168.100.200"])),
            (&["NA", "DE", "7", "FR", ""], b',', json!(["NA", "DE", "7", "FR", null])),
        ] {
            assert_eq!(inferred(cells, delimiter), Ok((expected, String::new())), "{cells:?}");
        }
    }

    #[test]
    fn codes_and_mixed_columns_stay_text_with_a_note() {
        for (cells, note) in [
            (&["12000", "12E3", "1.10"][..], r#""12E3" in line 3 looks like a code"#),
            (&["1.9", "1.10"], r#""1.10" in line 3 looks like a code"#),
            (&["+4930123", "110"], r#""+4930123" in line 2 looks like a code"#),
            (&["12", "12a", "14"], r#"it has 2 numbers and 1 text, first "12a" in line 3; --types a=number"#),
            (&["1.5", "007"], r#""007" in line 3 looks like a code"#),
            (&["$1.50", "-$2"], r#""$1.50" in line 2 has a unit"#),
            (&["1.5", "2,5"], "different decimal marks"),
        ] {
            let (values, notes) = inferred(cells, b';').unwrap();
            assert_eq!(values, json!(cells));
            assert!(notes.contains(note), "{notes}");
        }
        let (values, _) = convert(&[("app_version", &["1.10", "2.20"])], b',', &inferring()).unwrap();
        assert_eq!(values, json!(["1.10", "2.20"]));
    }

    #[test]
    fn a_choice_that_the_cells_do_not_prove_has_a_note() {
        for (cells, delimiter, expected, note) in [
            (&["9.5", "12.50"][..], b',', json!([9.5, 12.5]), r#""12.50" in line 3 loses its last zero"#),
            (&["1.234"], b'\t', json!([1.234]), "is read with a decimal point"),
            (
                &["1", "n/a", "NULL"],
                b',',
                json!([1, null, null]),
                r#""n/a" in line 3 and other missing values"#,
            ),
        ] {
            let (values, notes) = inferred(cells, delimiter).unwrap();
            assert_eq!(values, expected);
            assert!(notes.contains(note) && notes.lines().count() == 1, "{notes}");
        }
    }

    #[test]
    fn an_ambiguous_column_needs_another_column_or_the_option() {
        for (cells, delimiter) in [(["7", "1.234"], b';'), (["7", "1,234"], b','), (["7", "1,234"], b'\t')] {
            let error = inferred(&cells, delimiter).unwrap_err();
            assert!(error.contains("in line 3") && error.contains("--decimal comma"), "{error}");
        }
        let table: [(_, &[_]); 2] = [("a", &["1.234"]), ("b", &["2,5"])];
        assert_eq!(convert(&table, b';', &inferring()).unwrap().0, json!([1234]));
        assert!(convert(&table, b',', &inferring()).is_err());
        for (mark, expected) in [(DecimalMark::Point, json!([1.234])), (DecimalMark::Comma, json!([1234]))] {
            let typing = Typing { mark: Some(mark), ..inferring() };
            assert_eq!(convert(&table[..1], b';', &typing), Ok((expected, String::new())));
        }
    }

    #[test]
    fn named_types_replace_inference() {
        let named = |types: &str, cells: &[&str]| {
            let typing = Typing { named: types.parse::<NamedTypes>().unwrap().0, ..Typing::default() };
            convert(&[("a", cells)], b',', &typing).map(|(values, _)| values)
        };
        assert_eq!(named("a=number", &["007", "12E3", ""]), Ok(json!([7, 12000.0, null])));
        assert_eq!(named("a=number", &["2,5", "1.000"]), Ok(json!([2.5, 1000])));
        assert_eq!(named("a=boolean", &["1", "False"]), Ok(json!([true, false])));
        assert_eq!(named("b=number", &["1", ""]), Ok(json!(["1", ""])));
        assert!(
            named("a=number", &["x"]).unwrap_err().contains(r#""x" in column "a", which is not a number"#)
        );
        assert!(named("a=number", &["9007199254740993"]).unwrap_err().contains("a double cannot hold"));
        let types = vec![("net, EUR".to_owned(), Type::Number), ("zip".to_owned(), Type::Text)];
        assert_eq!("net, EUR=number, zip=text".parse(), Ok(NamedTypes(types)));
        for wrong in ["", "a", "a=date", "a=text,b"] {
            assert!(wrong.parse::<NamedTypes>().is_err(), "{wrong}");
        }
    }
}
