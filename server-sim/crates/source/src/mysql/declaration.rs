//! Parses a column of `ALTER TABLE` into the form in which the server would describe it.

use super::{column::Column, constant::Constant, token::Token, words::Words};

/// Other names of types. A phrase precedes its prefixes.
const SYNONYMS: &[(&[&str], &str)] = &[
    (&["BOOL"], "tinyint"),
    (&["BOOLEAN"], "tinyint"),
    (&["INT1"], "tinyint"),
    (&["INT2"], "smallint"),
    (&["INT3"], "mediumint"),
    (&["MIDDLEINT"], "mediumint"),
    (&["INT4"], "int"),
    (&["INTEGER"], "int"),
    (&["INT8"], "bigint"),
    (&["DEC"], "decimal"),
    (&["FIXED"], "decimal"),
    (&["NUMERIC"], "decimal"),
    (&["FLOAT4"], "float"),
    (&["FLOAT8"], "double"),
    (&["REAL"], "double"),
    (&["DOUBLE", "PRECISION"], "double"),
    (&["CHAR", "VARYING"], "varchar"),
    (&["CHARACTER", "VARYING"], "varchar"),
    (&["VARCHARACTER"], "varchar"),
    (&["NCHAR", "VARYING"], "varchar"),
    (&["NCHAR", "VARCHAR"], "varchar"),
    (&["NVARCHAR"], "varchar"),
    (&["CHARACTER"], "char"),
    (&["NCHAR"], "char"),
    (&["LONG", "VARBINARY"], "mediumblob"),
    (&["LONG"], "mediumtext"),
];
/// `FLOAT(p)` with a higher precision is a `DOUBLE`.
const MAX_FLOAT_BITS: u8 = 24;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Declaration {
    /// Its character set is empty unless the statement names one, and its type is empty if it cannot be read.
    pub column: Column,
    pub place: Option<Place>,
    /// It is declared as the primary key.
    pub is_key: bool,
    /// It is generated, or has a default other than `NULL`.
    pub has_value: bool,
    /// That default, if it is a literal.
    pub constant: Option<Constant>,
    /// It is generated, or has the attribute `NULL`.
    pub allows_null: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    First,
    After(String),
}

impl Declaration {
    /// Parses a name, a type and attributes. Returns `None` for unknown syntax.
    pub fn parse(mut words: Words<'_>) -> Option<Declaration> {
        let mut column = Column { name: words.name()?.to_owned(), ..Column::default() };
        if words.eat(&["NATIONAL"]) || words.0.first()?.is(&["NCHAR", "NVARCHAR"]) {
            column.charset = "utf8".to_owned();
        }
        // `SERIAL` is also an attribute.
        column.declared = if words.0.first()?.is(&["SERIAL"]) {
            "bigint unsigned".to_owned()
        } else {
            data_type(&mut words).unwrap_or_default()
        };
        let mut declaration = Declaration {
            column,
            place: None,
            is_key: false,
            has_value: false,
            constant: None,
            allows_null: false,
        };
        while !words.0.is_empty() && !words.eat(&["PARTITION"]) {
            declaration.read_attribute(&mut words)?;
        }
        Some(declaration)
    }

    fn read_attribute(&mut self, words: &mut Words<'_>) -> Option<()> {
        let column = &mut self.column;
        if let Some(charset) = charset(words) {
            column.charset = charset;
        } else if words.eat(&["ASCII"]) {
            column.charset = "latin1".to_owned();
        } else if words.eat(&["UNICODE"]) {
            column.charset = "ucs2".to_owned();
        } else if words.eat(&["BYTE"]) {
            column.charset = "binary".to_owned();
        } else if words.eat(&["UNSIGNED", "ZEROFILL"]) {
            column.declared += " unsigned";
        } else if words.eat_phrase(&["NOT", "NULL"]) {
            column.is_required = true;
        } else if words.eat(&["AUTO_INCREMENT", "SERIAL"]) {
            (column.is_required, column.is_numbered) = (true, true);
        } else if words.eat(&["UNIQUE"]) {
            words.eat(&["KEY"]);
        } else if words.eat(&["KEY"]) {
            self.is_key = true;
        } else if words.eat(&["FIRST"]) {
            self.place = Some(Place::First);
        } else if words.eat(&["AFTER"]) {
            self.place = Some(Place::After(words.name()?.to_owned()));
        } else if words.eat(&["NULL"]) {
            self.allows_null = true;
        } else if words.eat(&["AS"]) {
            (self.has_value, self.allows_null) = (true, true);
            words.skip();
        } else if words.eat(&["DEFAULT"]) {
            self.constant = Constant::parse(*words);
            self.has_value |= !words.0.first()?.is(&["NULL"]);
            words.skip();
        } else {
            // A name after these can look like an attribute.
            let _ = words.eat(&["REFERENCES", "CONSTRAINT"]) || words.eat_symbol('.');
            words.skip();
        }
        Some(())
    }
}

/// Reads `CHARACTER SET` or `COLLATE` if it is next and determines a character set.
pub fn charset(words: &mut Words<'_>) -> Option<String> {
    let mut rest = *words;
    let is_collation = rest.eat(&["COLLATE"]);
    let is_next =
        is_collation || rest.eat(&["CHARSET"]) || rest.eat(&["CHARACTER", "CHAR"]) && rest.eat(&["SET"]);
    rest.eat_symbol('=');
    let name = match rest.0.split_off_first().filter(|_| is_next)? {
        Token::Text(name) => name,
        token => token.name()?,
    };
    let name = name.split('_').next()?.to_ascii_lowercase();
    // These collations suit several character sets.
    if is_collation && (name == "default" || name.starts_with("uca")) {
        return None;
    }
    *words = rest;
    Some(name)
}

fn data_type(words: &mut Words<'_>) -> Option<String> {
    let base = match SYNONYMS.iter().find(|(phrase, _)| words.eat_phrase(phrase)) {
        Some((_, base)) => (*base).to_owned(),
        None => words.name()?.to_ascii_lowercase(),
    };
    let argument = |item: Words<'_>| match item.0 {
        [Token::Word(number)] if number.parse::<u32>().is_ok() => Some((*number).to_owned()),
        // The meaning of a backslash depends on the session's `sql_mode`.
        [Token::Text(label)] if !label.contains('\\') => Some(format!("'{}'", label.trim_end_matches(' '))),
        [Token::Quoted(label)] if !label.contains('\\') => {
            Some(format!("'{}'", label.trim_end_matches(' ').replace('\'', "''")))
        }
        _ => None,
    };
    let arguments: Vec<String> =
        words.group().into_iter().flat_map(Words::items).map(argument).collect::<Option<_>>()?;
    Some(match (base.as_str(), arguments.as_slice()) {
        ("decimal", []) => "decimal(10,0)".to_owned(),
        ("char" | "binary" | "bit", []) => format!("{base}(1)"),
        ("float", [bits]) if bits.parse::<u8>().ok()? > MAX_FLOAT_BITS => "double".to_owned(),
        ("float", [_]) | (_, []) => base,
        _ => format!("{base}({})", arguments.join(",")),
    })
}
