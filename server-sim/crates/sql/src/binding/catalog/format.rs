//! Binds `%I`, `%L` and positions such as `%1$s` in the template of `FORMAT`.

use crate::binding::bound::Bound;
use crate::binding::revisions::constant_text;
use crate::binding::scope::Binder;
use crate::catalog::functions::IDENTIFIER;
use crate::values::declared::Scalar;
use hstream_query::engine::{SessionUse, SqlError};
use hstreamdb_proto::sql_error::SqlState;

/// Returns the template with only `%s` and `%%`, and the position and the letter of each `%s`. Returns `None` if the
/// template has that form already, or is invalid.
fn parse(template: &str) -> Option<(String, Vec<(usize, char)>)> {
    let mut plain = String::new();
    let mut directives = Vec::new();
    let mut rest = template;
    let mut position = 0_usize;
    while let Some((before, after)) = rest.split_once('%') {
        plain.push_str(before);
        if let Some(after) = after.strip_prefix('%') {
            plain.push_str("%%");
            rest = after;
            continue;
        }
        (position, rest) = match after.split_at(after.find(|c: char| !c.is_ascii_digit())?) {
            ("", _) => (position.checked_add(1)?, after),
            (digits, after) => (digits.parse().ok().filter(|given| *given > 0)?, after.strip_prefix('$')?),
        };
        directives.push((position, rest.chars().next()?));
        rest = rest.strip_prefix(['s', 'I', 'L'])?;
        plain.push_str("%s");
    }
    plain.push_str(rest);
    (plain != template).then_some((plain, directives))
}

impl Binder<'_> {
    /// Converts the arguments of `FORMAT`, so that a constant template needs only `%s`.
    pub(super) fn plain_format(&self, at: usize, of: Vec<Bound>) -> Result<Vec<Bound>, SqlError> {
        let Some((plain, directives)) = of.first().and_then(constant_text).and_then(parse) else {
            return Ok(of);
        };
        self.refuse_in_definition(at, "FORMAT with %I, %L or positions", "use %s")?;
        let mut arguments = vec![Bound::text(plain)];
        for (position, letter) in directives {
            let missing = || {
                self.error(
                    at,
                    SqlState::InvalidParameterValue.fault("FORMAT has too few values for its template"),
                )
            };
            let value = self.copy(at, of.get(position).ok_or_else(missing)?)?;
            arguments.push(match letter {
                'I' => {
                    let name = self.declared_cast(at, value, Scalar::Text.into())?;
                    self.catalog_call(at, &IDENTIFIER, vec![name], SessionUse::None)?
                }
                'L' => self.scalar(at, "QUOTE_NULLABLE", vec![value])?,
                _ => value,
            });
        }
        Ok(arguments)
    }
}
