//! The rights that callers need to create, see, change and read queries and views, and the rights with which queries
//! run.

use super::definition::Definition;
use super::table_statement::TableStatement;
use crate::auth::{Principal, Right, Tokens};
use crate::error::{Class, Result, ServerError};

/// Checks the right to the name that a statement changes, whether or not the name exists and the statement is valid.
///
/// # Errors
/// [`Class::PermissionDenied`](crate::error::Class::PermissionDenied).
pub(crate) fn check_changed_name(caller: &Principal, sql: &str, namespace: &str) -> Result<()> {
    let Some((statement, name)) = TableStatement::of(sql) else { return Ok(()) };
    let right = if statement == TableStatement::Alter { Right::Manage } else { Right::Write };
    caller.check(right, &format!("{namespace}{name}"))
}

/// Each check fails with [`Class::PermissionDenied`](crate::error::Class::PermissionDenied), except that nobody may
/// change the remnant of a table.
impl Definition {
    /// Checks that a caller may create this query, or replace its statement. A replacement keeps the state, so the
    /// caller is checked against the old definition and the new one.
    pub fn check_create(&self, caller: &Principal) -> Result<()> {
        self.check_not_remnant()?;
        self.check_run(caller)?;
        if self.is_view { caller.check(Right::Manage, &self.result.name) } else { Ok(()) }
    }

    /// Checks that a caller may pause, resume, terminate or delete this query.
    pub fn check_change(&self, caller: &Principal) -> Result<()> {
        self.check_not_remnant()?;
        if self.is_view { caller.check(Right::Manage, &self.result.name) } else { self.check_run(caller) }
    }

    /// Checks that a caller may see the statement and the state of this query.
    pub fn check_see(&self, caller: &Principal) -> Result<()> {
        if !self.is_view {
            caller.check(Right::Describe, &self.result.name)?;
        } else if self.check_change(caller).is_ok() {
            return Ok(());
        }
        self.check_sources(caller, Right::Describe)
    }

    /// Checks that a caller may see the columns and the plan. They can have declared columns that the statement does
    /// not name.
    pub fn check_see_columns(&self, caller: &Principal) -> Result<()> {
        self.check_see(caller)?;
        if self.uses_declarations() { self.check_sources(caller, Right::Describe) } else { Ok(()) }
    }

    /// Checks that a caller may see values that come from the sources: the rows of a push query, the state of a view,
    /// or why a row was dropped.
    pub fn check_read(&self, caller: &Principal) -> Result<()> {
        self.check_sources(caller, Right::Read)
    }

    /// Checks that a caller may read the current rows of this view or table.
    pub fn check_select(&self, caller: &Principal) -> Result<()> {
        if self.is_granted_to(caller) { Ok(()) } else { self.check_read(caller) }
    }

    /// Whether a caller has the right to the rows and the columns of this view, whatever its sources are.
    pub fn is_granted_to(&self, caller: &Principal) -> bool {
        self.is_view && !self.is_table && caller.rights().allow_view(&self.result.name)
    }

    /// Checks that a caller may read all fields of the records behind this query, including those that a table leaves
    /// out.
    pub(in crate::query) fn check_read_records(&self, caller: &Principal) -> Result<()> {
        self.sources.iter().try_for_each(|source| caller.check(Right::Read, &source.name))
    }

    fn check_sources(&self, caller: &Principal, right: Right) -> Result<()> {
        let checked = self.protected_names().into_iter().try_for_each(|name| caller.check(right, name));
        if checked.is_err() && self.is_granted_to(caller) {
            let text = format!(
                "{} has the right read-view on {}, which allows SELECT without EMIT; this call needs a right to the view's sources",
                caller.name(),
                self.result.name
            );
            return Err(ServerError::new(Class::PermissionDenied, text));
        }
        checked
    }

    /// Checks that a caller may do what the running query does. A view needs no right for its name to keep running:
    /// earlier releases created views without one.
    fn check_run(&self, caller: &Principal) -> Result<()> {
        if !self.is_table {
            self.check_read(caller)?;
        } else if self.own_stream().is_none() {
            self.check_read_records(caller)?;
        }
        if let Some(stream) = &self.dead_letters {
            // A dead letter is the whole record, also of a stream behind a table.
            self.check_read_records(caller)?;
            caller.check(Right::Write, &stream.name)?;
        }
        if self.is_view || self.is_push() {
            return Ok(());
        }
        caller.check(Right::Write, &self.result.name)?;
        if self.result.made.is_some() { caller.check(Right::Manage, &self.result.name) } else { Ok(()) }
    }

    /// Returns the name of the token whose rights the query runs with, unless it depends on no token.
    pub fn owner(&self) -> Option<&str> {
        self.maker.as_deref()
    }

    /// Sets the token whose rights the query runs with.
    pub fn belongs_to(&mut self, caller: &Principal) {
        // Such a table moves no rows between names, so it does not stop when its creator's token is revoked.
        let needs_no_rights = self.own_stream().is_some() && self.dead_letters.is_none();
        self.maker = caller.as_maker().filter(|_| !needs_no_rights);
    }

    /// Checks that the query's token still has the rights to run it.
    ///
    /// # Errors
    /// A sentence with the reason and the remedy.
    pub fn check_maker(&self, tokens: &Tokens) -> Result<(), String> {
        let remedy = "give the right to the token, or choose another one with ALTER … OWNER TO";
        tokens.check_maker(self.maker.as_deref(), remedy, |maker| self.check_run(maker))
    }
}

#[cfg(test)]
mod tests {
    use super::super::definition::{Source, Target};
    use super::super::remnant::remnant_name;
    use super::*;
    use crate::stream::StreamId;
    use hstream_query::engine::{Context, Dialect};

    fn query() -> Definition {
        let mut definition =
            Definition::new("late".into(), "CREATE …;".into(), &Context::new(Dialect::FIRST), 1);
        definition.sources = vec![Source { name: "rides".into(), stream: StreamId(1), start: vec![(2, 3)] }];
        definition.result = Target { name: "late".into(), stream: StreamId(4), made: Some((Some(1), 60, 1)) };
        definition
    }

    fn tokens(rights: &str) -> Tokens {
        Tokens::new([format!("secret name=app {rights}")])
    }

    fn caller(rights: &str) -> Principal {
        tokens(rights).accept(Some("secret")).unwrap()
    }

    #[test]
    fn query_runs_only_while_its_creator_has_the_rights() {
        let mut query = query();
        for (rights, allowed) in [
            ("read:rides write:late manage:late", true),
            ("read:rides write:late", false),
            ("write:late manage:late", false),
            ("all", true),
        ] {
            assert_eq!(query.check_create(&caller(rights)).is_ok(), allowed, "{rights}");
        }
        query.belongs_to(&caller("read write manage"));
        assert_eq!(query.check_maker(&tokens("read write manage")), Ok(()));
        assert!(query.check_maker(&tokens("read write")).unwrap_err().contains("app may not manage late"));
        assert!(query.check_maker(&Tokens::default()).unwrap_err().contains("no token of that name"));
    }

    #[test]
    fn nobody_may_change_the_remnant_of_a_table() {
        let (mut remnant, admin) = (query(), caller("all"));
        remnant.id = remnant_name(&remnant.task);
        assert!(remnant.check_change(&admin).is_err() && remnant.check_create(&admin).is_err());
    }

    #[test]
    fn a_view_that_a_reader_created_in_an_earlier_release_keeps_running() {
        let mut view = query();
        (view.is_view, view.result.made) = (true, None);
        let reader = caller("read:rides");
        view.belongs_to(&reader);
        assert!(view.check_create(&reader).is_err() && view.check_change(&reader).is_err());
        assert_eq!(view.check_maker(&tokens("read:rides")), Ok(()));
        assert!(view.check_maker(&tokens("manage:late")).unwrap_err().contains("app may not read rides"));
    }
}
