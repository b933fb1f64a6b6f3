//! Reads the definition of a table from the server.

use super::{
    clause::charset_option,
    column::{Column, Kind},
    config::Config,
    foreign_key::ForeignKey,
    name::{TableName, quote, same},
    session::{Session, code_of, field},
    token::tokens,
    words::Words,
};
use hstream_airbyte::failure::{Failure, Result};
use serde::{Deserialize, Serialize};

/// The columns and the primary key of a table. The state has it, because the binlog usually has no column names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub columns: Vec<Column>,
    pub key: Vec<String>,
    /// The character set of new columns. The states of 0.7 lack it.
    #[serde(default)]
    pub charset: String,
}

/// A table that can be captured.
#[derive(Debug)]
pub struct Description {
    pub definition: Definition,
    pub foreign_keys: Vec<ForeignKey>,
    /// The columns whose collation ignores case.
    pub folded: Vec<String>,
    /// Sentences about values that the connector cannot see.
    pub warnings: Vec<String>,
}

/// The reason why a table cannot be captured.
#[derive(Debug)]
pub struct Unfit {
    pub failure: Failure,
    pub is_missing: bool,
}

impl Definition {
    /// Returns the type of each column.
    pub fn kinds(&self, table: &TableName) -> Result<Vec<Kind>> {
        let problem = |column: &Column| {
            column
                .kind()
                .err()
                .map(|problem| format!("the column {} of {table} {problem}", quote(&column.name)))
        };
        self.columns.iter().map(Column::kind).collect::<std::result::Result<_, _>>().map_err(|_| {
            Failure::config(self.columns.iter().filter_map(problem).collect::<Vec<_>>().join(". "))
        })
    }

    /// Returns whether a column has this name, in any case.
    pub fn has_column(&self, name: &str) -> bool {
        self.place(name).is_some()
    }

    pub fn place(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| same(&column.name, name, true))
    }

    /// Takes a missing default character set from the table's current definition, unless a column has changed its own
    /// since.
    pub fn complete(&mut self, current: &Definition) {
        let is_converted = |column: &Column| {
            let now = current.place(&column.name).map(|place| &current.columns[place].charset);
            now.is_some_and(|now| *now != column.charset && !now.is_empty() && !column.charset.is_empty())
        };
        if self.charset.is_empty() && !self.columns.iter().any(is_converted) {
            self.charset.clone_from(&current.charset);
        }
    }
}

/// Describes a table. Inside a transaction, this also prevents changes of the definition until the transaction ends.
///
/// The outer error is one of the connection or the server.
pub async fn describe(
    session: &mut Session,
    table: &TableName,
    config: &Config,
) -> Result<std::result::Result<Description, Unfit>> {
    let error = match read(session, table, config).await {
        Ok(described) => return Ok(described.map_err(|failure| Unfit { failure, is_missing: false })),
        Err(error) => error,
    };
    let (failure, is_missing) = match code_of(&error) {
        // It may be missing only for a moment, for example while a dump is restored.
        Some(1049 | 1146) => {
            let advice = "create it, or correct \"database\" and \"table\" or \"tables\"";
            (Failure::transient(format!("there is no table {table}; {advice}")), true)
        }
        Some(1044 | 1142 | 1143) => {
            let advice = format!("run GRANT SELECT ON {table} TO {}", session.account);
            (Failure::config(format!("the user may not read {table}, or it does not exist; {advice}")), false)
        }
        // Its tablespace is missing, discarded or corrupt.
        Some(1812 | 1814 | 1877 | 1932) => (session.failure(&error, &format!("read {table}")), false),
        _ => return Err(session.failure(&error, &format!("read the definition of {table}"))),
    };
    Ok(Err(Unfit { failure, is_missing }))
}

async fn read(
    session: &mut Session,
    table: &TableName,
    config: &Config,
) -> mysql_async::Result<Result<Description>> {
    session.try_rows(&format!("SELECT * FROM {table} LIMIT 0")).await?;
    let created = session.try_rows(&format!("SHOW CREATE TABLE {table}")).await?;
    let created = created.first().map_or("", |row| field(row, 1));
    let mut columns = Vec::new();
    let mut folded = Vec::new();
    for row in session.try_rows(&format!("SHOW FULL COLUMNS FROM {table}")).await? {
        let name = field(&row, 0);
        let mut declared = field(&row, 1);
        let charset = field(&row, 2).split('_').next().unwrap_or_default();
        // MariaDB's JSON is an alias for such a column.
        let is_checked = created.contains(&format!("CHECK (json_valid({}))", quote(name)));
        if session.is_mariadb && declared == "longtext" && charset == "utf8mb4" && is_checked {
            declared = "json";
        }
        folded.extend(field(&row, 2).ends_with("_ci").then(|| name.to_owned()));
        columns.push(Column {
            name: name.into(),
            declared: declared.into(),
            charset: charset.into(),
            is_required: field(&row, 3) == "NO",
            is_numbered: field(&row, 6).contains("auto_increment"),
        });
    }
    let key = session.try_rows(&format!("SHOW INDEX FROM {table} WHERE Key_name = 'PRIMARY'")).await?;
    let options = created.lines().rfind(|line| line.starts_with(')')).unwrap_or_default();
    let definition = Definition {
        columns,
        key: key.iter().map(|row| field(row, 4).to_owned()).collect(),
        charset: charset_option(Words(&tokens(options))).unwrap_or_default(),
    };

    let mut problems = Vec::new();
    if definition.key.is_empty() {
        problems.push(format!(
            "{table} has no primary key; add one with ALTER TABLE {table} ADD PRIMARY KEY (…)"
        ));
    }
    if let Some(column) = config.omitted_key(table, &definition) {
        problems.push(format!(
            "{} is in the primary key of {table}; remove it from \"omit_columns\"",
            quote(column)
        ));
    }
    if !options.contains(" ENGINE=InnoDB") {
        problems.push(format!(
            "{table} is not an InnoDB table, so a snapshot would block its writers; run ALTER TABLE {table} ENGINE=InnoDB"
        ));
    }
    if options.ends_with("WITH SYSTEM VERSIONING") {
        problems.push(format!("{table} is system-versioned, which is not supported; capture another table"));
    }
    problems.extend(definition.kinds(table).err().map(|failure| failure.message));
    if !problems.is_empty() {
        return Ok(Err(Failure::config(problems.join(". "))));
    }

    // The server describes columns in utf8mb3.
    let may_hide_label = |column: &&Column| column.declared.contains('?') && column.charset == "utf8mb4";
    let warnings = Vec::from_iter(definition.columns.iter().filter(may_hide_label).map(|column| {
        format!(
            "a label of the column {} of {table} has a question mark; if it stands for an emoji or another character of \
             four bytes, the records have the question mark too",
            quote(&column.name)
        )
    }));
    Ok(Ok(Description {
        definition,
        foreign_keys: ForeignKey::all(created, &table.database),
        folded,
        warnings,
    }))
}
