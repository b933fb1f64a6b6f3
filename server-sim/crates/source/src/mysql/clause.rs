//! Parses the clauses of `ALTER TABLE`.

use super::{
    declaration::{self, Declaration},
    name::same,
    words::Words,
};

const INDEXES: [&str; 9] =
    ["INDEX", "KEY", "UNIQUE", "FULLTEXT", "SPATIAL", "FOREIGN", "CHECK", "CONSTRAINT", "PARTITION"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Clause {
    /// With `is_conditional`, a column of that name may exist, and then stays as it is.
    Add {
        new: Declaration,
        is_conditional: bool,
    },
    Change {
        old: String,
        new: Declaration,
    },
    Rename {
        old: String,
        new: String,
    },
    Drop(String),
    AddKey(Vec<String>),
    DropKey,
    /// Sets the character set of later columns.
    DefaultCharset(String),
    /// The same, and converts all columns.
    Convert(String),
    /// Adds, changes or removes rows without rows events.
    ChangeRows,
    /// Sets the engine or the partitioning, for example.
    OtherOption,
    Unknown,
}

impl Clause {
    /// Returns the old and the new name of a column that it renames.
    pub fn renaming(&self) -> Option<(&String, &String)> {
        match self {
            Clause::Rename { old, new } if old != new => Some((old, new)),
            Clause::Change { old, new } if *old != new.column.name => Some((old, &new.column.name)),
            _ => None,
        }
    }
}

/// Parses the text between two commas. Indexes and defaults yield no clause. Returns `None` for unknown syntax.
pub fn parse(mut words: Words<'_>) -> Option<Vec<Clause>> {
    let changes_rows = words.eat(&["TRUNCATE", "EXCHANGE", "DISCARD", "IMPORT"])
        || [["DROP", "PARTITION"], ["CONVERT", "PARTITION"], ["CONVERT", "TABLE"]]
            .iter()
            .any(|phrase| words.eat_phrase(phrase));
    let clause = if changes_rows {
        Clause::ChangeRows
    } else if words.eat(&["ADD"]) {
        return addition(words, false);
    } else if words.eat(&["DROP"]) {
        return removal(words);
    } else if words.eat(&["MODIFY"]) {
        return change(words, false);
    } else if words.eat(&["CHANGE"]) {
        return change(words, true);
    } else if words.eat_phrase(&["RENAME", "COLUMN"]) {
        words.eat_condition();
        let old = words.name()?.to_owned();
        words.eat(&["TO"]);
        Clause::Rename { old, new: words.name()?.to_owned() }
    } else if words.eat(&["CONVERT"]) {
        Clause::Convert(charset_option(words)?)
    } else if words.eat(&["ALGORITHM", "LOCK", "FORCE", "ALTER", "ENABLE", "DISABLE", "RENAME", "ORDER"]) {
        return Some(Vec::new());
    } else if let Some(charset) = charset_option(words) {
        Clause::DefaultCharset(charset)
    } else if words.eat(&["COMMENT", "AUTO_INCREMENT"]) {
        return Some(Vec::new());
    } else {
        Clause::OtherOption
    };
    Some(vec![clause])
}

/// Makes the value of a new column unknown if `item` alters that column in the same statement.
pub fn override_default(mut item: Words<'_>, clauses: &mut [Clause]) {
    if !item.eat(&["ALTER", "MODIFY", "CHANGE"]) {
        return;
    }
    item.eat(&["COLUMN"]);
    item.eat_condition();
    let Some(name) = item.name() else { return };
    for clause in clauses {
        if let Clause::Add { new, .. } = clause
            && same(&new.column.name, name, true)
        {
            (new.has_value, new.constant) = (new.has_value || item.has(&["DEFAULT"]), None);
        }
    }
}

/// Finds the character set among table options.
pub fn charset_option(mut words: Words<'_>) -> Option<String> {
    while !words.0.is_empty() {
        if let Some(charset) = declaration::charset(&mut words) {
            return Some(charset);
        }
        words.skip();
    }
    None
}

/// Reads the start of an index, a constraint or a period. `PERIOD` and `VECTOR` can also name a column.
fn eat_index(words: &mut Words<'_>) -> bool {
    words.eat(&INDEXES)
        || [["PERIOD", "FOR"], ["PERIOD", "IF"], ["VECTOR", "INDEX"], ["VECTOR", "KEY"]]
            .iter()
            .any(|phrase| words.eat_phrase(phrase))
}

/// `is_listed` tells that this is an item of `ADD (…)`.
fn addition(mut words: Words<'_>, is_listed: bool) -> Option<Vec<Clause>> {
    if words.eat(&["PRIMARY"]) || (words.has(&["PRIMARY"]) && words.eat(&["CONSTRAINT"])) {
        (!words.has(&["IF"])).then_some(())?;
        while !words.0.is_empty() {
            if let Some(parts) = words.group() {
                let names = parts.items().map(|mut part| part.name().map(str::to_owned));
                return Some(vec![Clause::AddKey(names.collect::<Option<_>>()?)]);
            }
            words.skip();
        }
        return None;
    }
    if eat_index(&mut words) {
        return Some(Vec::new());
    }
    (!words.eat_phrase(&["SYSTEM", "VERSIONING"])).then_some(())?;
    words.eat(&["COLUMN"]);
    let is_conditional = words.eat_condition();
    let Some(list) = words.group() else {
        return Some(vec![Clause::Add { new: Declaration::parse(words)?, is_conditional }]);
    };
    (!is_listed && !is_conditional).then_some(())?;
    Some(list.items().map(|item| addition(item, true)).collect::<Option<Vec<_>>>()?.concat())
}

fn removal(mut words: Words<'_>) -> Option<Vec<Clause>> {
    if words.eat(&["PRIMARY"]) {
        return Some(vec![Clause::DropKey]);
    }
    if eat_index(&mut words) {
        return Some(Vec::from_iter(words.has_primary().then_some(Clause::DropKey)));
    }
    (!words.eat_phrase(&["SYSTEM", "VERSIONING"])).then_some(())?;
    words.eat(&["COLUMN"]);
    words.eat_condition();
    Some(vec![Clause::Drop(words.name()?.to_owned())])
}

fn change(mut words: Words<'_>, has_old_name: bool) -> Option<Vec<Clause>> {
    words.eat(&["COLUMN"]);
    words.eat_condition();
    let old = if has_old_name { words.name()? } else { words.0.first()?.name()? };
    let mut clauses = vec![Clause::Change { old: old.to_owned(), new: Declaration::parse(words)? }];
    // A generated column gets new values.
    clauses.extend(words.has(&["AS"]).then_some(Clause::ChangeRows));
    Some(clauses)
}
