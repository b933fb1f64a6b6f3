//! The check of the setting `edition`, which the programs of 1.0 pass.

/// The only edition that is accepted. It has no effect, except that nodes of 1.0 need it with each request.
pub const YEAR: &str = "2028";

/// Checks the edition that a program, a flag or a request names.
///
/// # Errors
/// It is not [`YEAR`]. The message has the upgrade step.
pub fn check(year: &str) -> Result<(), String> {
    if year.trim() == YEAR {
        return Ok(());
    }
    Err(REFUSAL.to_owned())
}

const REFUSAL: &str = "this edition is not supported, because the defaults of edition 2028 are the only ones; \
    read the changes of 2.0 in CHANGELOG.md, and then remove the edition";
