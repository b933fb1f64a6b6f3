//! Reads the foreign keys in the output of `SHOW CREATE TABLE`.

use super::{name::TableName, token::tokens, words::Words};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub name: String,
    pub columns: Vec<String>,
    pub parent: TableName,
    pub parent_columns: Vec<String>,
    pub on_delete: Option<Action>,
    pub on_update: Option<Action>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Cascade,
    SetNull,
}

impl ForeignKey {
    /// Returns the keys of a table in `database`.
    pub fn all(statement: &str, database: &str) -> Vec<ForeignKey> {
        statement.lines().filter_map(|line| ForeignKey::parse(Words(&tokens(line)), database)).collect()
    }

    pub fn changes_rows(&self) -> bool {
        self.on_delete.or(self.on_update).is_some()
    }

    fn parse(mut words: Words<'_>, database: &str) -> Option<ForeignKey> {
        let names = |list: Words<'_>| {
            list.items().map(|mut item| item.name().map(str::to_owned)).collect::<Option<Vec<_>>>()
        };
        words.eat(&["CONSTRAINT"]).then_some(())?;
        let name = words.name()?.to_owned();
        words.eat_phrase(&["FOREIGN", "KEY"]).then_some(())?;
        let columns = names(words.group()?)?;
        words.eat(&["REFERENCES"]);
        let (database, table) = words.qualified_name(database)?;
        let parent_columns = names(words.group()?)?;
        let action = |event: &str| {
            let mut rest = words;
            rest.skip_past(&[event]);
            if rest.eat(&["CASCADE"]) {
                Some(Action::Cascade)
            } else {
                rest.eat_phrase(&["SET", "NULL"]).then_some(Action::SetNull)
            }
        };
        let parent = TableName { database: database.to_owned(), table: table.to_owned() };
        Some(ForeignKey {
            name,
            columns,
            parent,
            parent_columns,
            on_delete: action("DELETE"),
            on_update: action("UPDATE"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_their_parents_and_actions() {
        let statement = "CREATE TABLE `t` (\n  `a` int COMMENT ' FOREIGN KEY ( CASCADE',
            CONSTRAINT `delete` FOREIGN KEY (`a`, `b`) REFERENCES `x`.`p` (`c`, `d`) ON DELETE SET NULL ON UPDATE CASCADE,
            CONSTRAINT `g` FOREIGN KEY (`a`) REFERENCES `p` (`c`) ON DELETE RESTRICT,
            CONSTRAINT `h` CHECK ((`a` > 0))\n) ENGINE=InnoDB";
        let [first, second] = &ForeignKey::all(statement, "shop")[..] else { panic!("two keys") };
        assert_eq!((first.on_delete, first.on_update), (Some(Action::SetNull), Some(Action::Cascade)));
        assert_eq!([&first.columns, &first.parent_columns], [&["a", "b"], &["c", "d"]]);
        assert_eq!([&first.parent.database, &second.parent.database], ["x", "shop"]);
        assert!(!second.changes_rows());
    }
}
