//! Finds out what a logged statement does to the captured tables.

use super::{
    clause::{self, Clause},
    name::TableName,
    token::tokens,
    words::Words,
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    Truncated,
    Altered(Vec<Clause>),
    /// The table was created, dropped or renamed.
    Replaced,
    /// A session has logged a write as a statement.
    Written,
}

/// The captured tables.
#[derive(Debug, Clone, Copy)]
pub struct Selection<'a> {
    pub tables: &'a [TableName],
    pub ignores_case: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Statement {
    /// The effects, with indexes into the selection.
    pub effects: Vec<(usize, Effect)>,
    /// It writes rows, so it may also change tables that it does not name, through a trigger, view or function.
    pub is_write: bool,
}

impl Selection<'_> {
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
        let mut reader = Reader { selection: self, database, statement: Statement::default() };
        reader.read(words);
        reader.statement
    }
}

struct Reader<'a> {
    selection: &'a Selection<'a>,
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
        let table = self.table(&mut words);
        if words.eat(&["WAIT"]) {
            words.name();
        }
        words.eat(&["NOWAIT"]);
        let (mut clauses, mut is_renamed) =
            (Vec::from_iter(drops_duplicates.then_some(Clause::ChangeRows)), false);
        for item in words.items() {
            let mut rest = item;
            if rest.eat(&["RENAME"]) && !rest.eat(&["COLUMN", "INDEX", "KEY"]) {
                rest.eat(&["TO", "AS"]);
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
        if is_renamed {
            self.add(table, Effect::Replaced);
        } else if !clauses.is_empty() {
            self.add(table, Effect::Altered(clauses));
        }
    }

    /// Reads a name, and returns its table if that is captured.
    fn table(&self, words: &mut Words<'_>) -> Option<usize> {
        let first = words.name()?;
        if !words.eat_symbol('.') {
            return self.selection.find(self.database, first);
        }
        self.selection.find(first, words.name()?)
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
        for (index, table) in self.selection.tables.iter().enumerate() {
            if table.is_in(database, self.selection.ignores_case) {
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
        let selection = Selection { tables: &tables, ignores_case: false };
        let altered = |clause| Some(Altered(vec![clause]));
        for (sql, expected) in [
            ("/* why */ truncate `shop` . \"t\" -- now", Some(Truncated)),
            ("SET STATEMENT lock_wait_timeout=1 FOR TRUNCATE TABLE t", Some(Truncated)),
            ("TRUNCATE other.t", None),
            ("TRUNCATE T", None),
            ("ALTER TABLE t ADD INDEX i (a), DROP FOREIGN KEY f, ALGORITHM=INPLACE", None),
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
                selection.examine("shop", sql).effects,
                Vec::from_iter(expected.map(|effect| (0, effect))),
                "{sql}"
            );
        }
    }
}
