//! Turns the column list of `CREATE VIEW v (a, b) AS …` into aliases, because a query is stored as the text of its
//! `SELECT`.

use super::ast::{Item, Select};
use super::columns::ColumnName;
use super::cursor::Cursor;
use hstream_query::engine::SqlError;

impl Cursor<'_> {
    /// Gives the leading result columns these names. Returns the text of the `SELECT` with them.
    pub(super) fn rename_columns(
        &self,
        select: &mut Select,
        names: &[ColumnName],
    ) -> Result<String, SqlError> {
        let source = self.source;
        let tokens = select.tokens.clone();
        let uses = |name: &str| {
            let is_name =
                |token: &usize| source.token(*token).trim_matches(['"', '`']).eq_ignore_ascii_case(name);
            tokens.clone().filter(is_name).count()
        };
        let mut items = select.items.iter_mut().filter(|item| !matches!(item, Item::Key(_)));
        let mut text = String::new();
        let mut copied = source.range(tokens.start).start;
        for ColumnName { at, name, .. } in names {
            let (value, alias) = match items.next() {
                Some(Item::Named { value, alias }) => (value, alias),
                Some(_) => {
                    return Err(self.refused_at(
                        *at,
                        "a column list cannot rename * or a UNION: name the columns with AS",
                    ));
                }
                None => {
                    return Err(
                        self.refused_at(*at, "the view has more column names than its SELECT has columns")
                    );
                }
            };
            let end = value.tokens.end;
            let is_column = matches!(value.tokens.len(), 1 | 3)
                && source.text(&value.tokens).rsplit('.').next() == Some(name);
            if alias.as_ref().map_or(is_column, |alias| alias == name) {
                continue;
            }
            // Other clauses can refer to an alias, so adding or removing one could change their meaning.
            if let Some(used) =
                (uses(name) > 0).then_some(name).or(alias.as_ref().filter(|alias| uses(alias) > 1))
            {
                return Err(self.refused_at(
                    *at,
                    format!("the SELECT also uses the name {used}: name the columns with AS instead"),
                ));
            }
            let alias_tokens =
                alias.as_ref().map_or(0, |_| 1 + usize::from(source.token(end).eq_ignore_ascii_case("AS")));
            text += &format!("{} AS {}", &source.text[copied..source.range(end - 1).end], source.token(*at));
            (copied, *alias) = (source.range(end + alias_tokens - 1).end, Some(name.clone()));
            // `COUNT(*)FROM` has no space to end the alias.
            text.extend(source.is_attached(end + alias_tokens).then_some(' '));
        }
        Ok(text + &source.text[copied..source.range(tokens.end - 1).end])
    }
}
