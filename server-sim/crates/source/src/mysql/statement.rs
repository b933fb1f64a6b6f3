//! Finds out what a logged statement does to the captured tables.

use super::{
    clause::{self, Clause},
    name::TableName,
    token::tokens,
    words::Words,
};
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Truncated,
    Altered(Vec<Clause>),
    /// The table was created, dropped or renamed.
    Replaced,
    /// A session has logged a write as a statement.
    Written,
    /// A foreign key may have been added or dropped.
    Relinked,
}

impl Effect {
    pub fn alters_table(&self) -> bool {
        !matches!(self, Effect::Truncated | Effect::Written)
    }
}

/// The captured tables.
#[derive(Debug, Clone, Default)]
pub struct Captured {
    pub tables: Rc<[TableName]>,
    ignores_case: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Statement {
    /// The effects, with indexes into the captured tables.
    pub effects: Vec<(usize, Effect)>,
    /// It writes rows, so it may also change tables that it does not name, through a trigger, view or function.
    pub is_write: bool,
    /// It may have created or repaired a table that is not captured yet.
    pub may_add_tables: bool,
    /// The old and the new name of each table that it renames.
    pub renames: Vec<(TableName, TableName)>,
}

impl Captured {
    pub fn new(tables: Rc<[TableName]>, ignores_case: bool) -> Captured {
        Captured { tables, ignores_case }
    }

    pub fn index(&self, name: &TableName) -> Option<usize> {
        self.find(&name.database, &name.table)
    }

    pub fn find(&self, database: &str, table: &str) -> Option<usize> {
        self.tables.iter().position(|name| name.is(database, table, self.ignores_case))
    }

    /// Examines a statement whose session has the default database `database`.
    pub fn examine(&self, database: &str, sql: &str) -> Statement {
        let tokens = tokens(sql);
        let mut words = Words(&tokens);
        if words.eat(&["SET"]) && words.eat(&["STATEMENT"]) {
            words.skip_past(&["FOR"]);
        }
        let mut reader = Reader { captured: self, database, statement: Statement::default() };
        reader.read(words);
        reader.statement.may_add_tables = words.eat(&["CREATE", "ALTER", "RENAME", "DROP", "GRANT"]);
        reader.statement
    }
}

struct Reader<'a> {
    captured: &'a Captured,
    database: &'a str,
    statement: Statement,
}

impl Reader<'_> {
    fn read(&mut self, mut words: Words<'_>) {
        if words.eat(&["TRUNCATE"]) {
            words.eat(&["TABLE"]);
            self.next_table(&mut words, Effect::Truncated);
        } else if words.eat(&["ALTER"]) {
            words.eat(&["ONLINE"]);
            let drops_duplicates = words.eat(&["IGNORE"]);
            if words.eat(&["TABLE"]) {
                self.alter(words, drops_duplicates);
            }
        } else if words.eat(&["RENAME"]) && words.eat(&["TABLE", "TABLES"]) {
            self.all_tables(words, &Effect::Replaced);
            words.eat_condition();
            for old in words.items() {
                let mut new = old;
                new.skip_past(&["TO"]);
                self.rename(old, new);
            }
        } else if words.eat(&["CREATE"]) {
            let replaces = words.eat(&["OR"]) && words.eat(&["REPLACE"]);
            if replaces && words.eat(&["DATABASE", "SCHEMA"]) {
                self.next_database(words);
            // MySQL also logs CREATE TABLE IF NOT EXISTS for a table that exists. Otherwise a DROP has come before.
            } else if words.eat(&["TABLE"]) && !words.eat(&["IF"]) {
                self.next_table(&mut words, Effect::Replaced);
            }
        } else if words.eat(&["DROP"]) {
            if words.eat(&["TABLE", "TABLES"]) {
                self.all_tables(words, &Effect::Replaced);
            } else if words.eat(&["DATABASE", "SCHEMA"]) {
                self.next_database(words);
            } else if words.eat(&["INDEX"]) && words.has_primary() {
                words.skip_past(&["ON"]);
                self.next_table(&mut words, Effect::Altered(vec![Clause::DropKey]));
            }
        } else if words.eat(&["INSERT", "REPLACE"]) {
            self.statement.is_write = true;
            words.skip_all(&["LOW_PRIORITY", "DELAYED", "HIGH_PRIORITY", "IGNORE", "INTO"]);
            self.next_table(&mut words, Effect::Written);
        } else if words.eat(&["UPDATE", "DELETE", "LOAD", "WITH", "SELECT", "DO", "CALL"]) {
            self.statement.is_write = true;
            self.all_tables(words, &Effect::Written);
        }
    }

    fn alter(&mut self, mut words: Words<'_>, drops_duplicates: bool) {
        words.eat_condition();
        let start = words;
        let table = self.table(&mut words);
        if words.eat(&["WAIT"]) {
            words.name();
        }
        words.eat(&["NOWAIT"]);
        let mut clauses = Vec::from_iter(drops_duplicates.then_some(Clause::ChangeRows));
        let mut is_renamed = false;
        for item in words.items() {
            let mut rest = item;
            if rest.eat(&["RENAME"]) && !rest.eat(&["COLUMN", "INDEX", "KEY"]) {
                rest.eat(&["TO", "AS"]);
                self.rename(start, rest);
                self.next_table(&mut rest, Effect::Replaced);
                is_renamed = true;
                continue;
            }
            // A partition is exchanged with a table, or converted from or to one.
            let is_exchange = rest.eat(&["EXCHANGE"]);
            rest.skip_past(&["TABLE"]);
            self.next_table(
                &mut rest,
                if is_exchange { Effect::Altered(vec![Clause::ChangeRows]) } else { Effect::Replaced },
            );
            clauses.extend(clause::parse(item).unwrap_or_else(|| vec![Clause::Unknown]));
        }
        words.items().for_each(|item| clause::override_default(item, &mut clauses));
        if is_renamed {
            self.add(table, Effect::Replaced);
        } else if !clauses.is_empty() {
            self.add(table, Effect::Altered(clauses));
        } else if words.has(&["FOREIGN", "CONSTRAINT"]) {
            self.add(table, Effect::Relinked);
        }
    }

    /// Reads a name, and returns its table if that is captured.
    fn table(&self, words: &mut Words<'_>) -> Option<usize> {
        let (database, table) = words.qualified_name(self.database)?;
        self.captured.find(database, table)
    }

    fn rename(&mut self, old: Words<'_>, new: Words<'_>) {
        let name = |mut words: Words<'_>| {
            words
                .qualified_name(self.database)
                .map(|(database, table)| TableName { database: database.into(), table: table.into() })
        };
        self.statement.renames.extend(name(old).zip(name(new)));
    }

    fn add(&mut self, table: Option<usize>, effect: Effect) {
        let entry =
            table.map(|table| (table, effect)).filter(|entry| !self.statement.effects.contains(entry));
        self.statement.effects.extend(entry);
    }

    fn next_table(&mut self, words: &mut Words<'_>, effect: Effect) {
        let table = self.table(words);
        self.add(table, effect);
    }

    fn all_tables(&mut self, mut words: Words<'_>, effect: &Effect) {
        while !words.0.is_empty() {
            self.next_table(&mut words, effect.clone());
        }
    }

    fn next_database(&mut self, mut words: Words<'_>) {
        words.eat_condition();
        let Some(database) = words.name() else { return };
        for (index, table) in self.captured.tables.iter().enumerate() {
            if table.is_in(database, self.captured.ignores_case) {
                self.add(Some(index), Effect::Replaced);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Effect::*, *};

    #[test]
    fn statements_are_classified() {
        let tables = [TableName { database: "shop".into(), table: "t".into() }];
        let captured = Captured::new(tables.into(), false);
        let altered = |clause| Some(Altered(vec![clause]));
        for (sql, expected) in [
            ("/* why */ truncate `shop` . \"t\" -- now", Some(Truncated)),
            ("SET STATEMENT lock_wait_timeout=1 FOR TRUNCATE TABLE t", Some(Truncated)),
            ("TRUNCATE other.t", None),
            ("TRUNCATE T", None),
            ("ALTER TABLE t ADD INDEX i (a), ALGORITHM=INPLACE", None),
            ("ALTER TABLE t DROP FOREIGN KEY f", Some(Relinked)),
            ("/*!40000 ALTER TABLE `t` DISABLE KEYS */", None),
            ("ALTER TABLE u ADD FOREIGN KEY (a) REFERENCES t (id), DROP COLUMN t", None),
            ("DROP INDEX `PRIMARY` ON t", altered(Clause::DropKey)),
            ("ALTER TABLE t ADD SYSTEM VERSIONING", altered(Clause::Unknown)),
            ("ALTER TABLE t /*!50100 DROP PARTITION p0 */", altered(Clause::ChangeRows)),
            ("ALTER IGNORE TABLE t ADD UNIQUE (a)", altered(Clause::ChangeRows)),
            ("ALTER TABLE u EXCHANGE PARTITION p WITH TABLE t", altered(Clause::ChangeRows)),
            ("ALTER TABLE u RENAME TO shop.t", Some(Replaced)),
            ("RENAME TABLE t TO old, new TO t", Some(Replaced)),
            ("DROP TABLE IF EXISTS `u`,`t` /* generated by server */", Some(Replaced)),
            ("DROP /*!40005 TEMPORARY */ TABLE IF EXISTS `t`", None),
            ("DROP DATABASE IF EXISTS shop", Some(Replaced)),
            ("CREATE OR REPLACE TABLE t (id INT)", Some(Replaced)),
            ("CREATE TABLE IF NOT EXISTS t (id INT)", None),
            ("CREATE TABLE u LIKE t", None),
            ("UPDATE u JOIN t USING (id) SET t.a = 1", Some(Written)),
            ("INSERT IGNORE INTO t VALUES (1)", Some(Written)),
            ("INSERT INTO u SELECT 't' FROM t", None),
        ] {
            assert_eq!(
                captured.examine("shop", sql).effects,
                Vec::from_iter(expected.map(|effect| (0, effect))),
                "{sql}"
            );
        }
    }
}
