//! The rights of stored work that continues after its call: queries, connectors and dead-lettering.
//!
//! Such work stores the name of the token that configured it, its maker, and needs that token's current rights.

use super::principal::Principal;
use super::tokens::Tokens;
use crate::error::Result;

impl Principal {
    /// Returns the name to store with work that this caller configures.
    ///
    /// A token with all rights is not recorded, so its work survives its removal.
    pub fn as_maker(&self) -> Option<String> {
        (!self.rights().are_all()).then(|| self.name().to_owned())
    }
}

impl Tokens {
    /// Checks that a stored maker still passes `check`. Work without a maker always passes.
    ///
    /// # Errors
    /// A sentence with the reason and the `remedy`.
    pub fn check_maker(
        &self,
        maker: Option<&str>,
        remedy: &str,
        check: impl FnOnce(&Principal) -> Result<()>,
    ) -> Result<(), String> {
        let Some(name) = maker else { return Ok(()) };
        let rights = self.rights_of(name).ok_or_else(|| {
            format!("it runs with the rights of {name}, and this node has no token of that name; {remedy}")
        })?;
        check(&Principal::new(name, rights)).map_err(|refused| format!("{refused}; {remedy}"))
    }
}
