//! Spells option names in error messages as the user's language or program does.

use std::{borrow::Cow, sync::OnceLock};

/// The naming convention for options in error messages.
#[derive(Debug, Clone, Copy, Default)]
pub enum Spelling {
    /// `tls_ca_path`, as in the option table.
    #[default]
    Snake,
    /// `tlsCaPath`.
    Camel,
    /// A program's own names, such as `--tls-ca`. The function returns `None` for an option that the program lacks.
    Own(fn(&str) -> Option<&'static str>),
}

static SPELLING: OnceLock<Spelling> = OnceLock::new();

/// Sets the spelling of options in the error messages of this process. Call it before using the client. Only the
/// first call has an effect.
pub fn spell_options(spelling: Spelling) {
    let _ = SPELLING.set(spelling);
}

/// Returns the name of an option or argument in the configured spelling.
pub(crate) fn typed(option: &str) -> String {
    spelling().name(option).unwrap_or(Cow::Borrowed(option)).into_owned()
}

/// Expands the `{option}` names in a template. A `[bracketed]` part is omitted if it names an option that the
/// program lacks.
pub(crate) fn advice(template: &str) -> String {
    spelling().fill(template)
}

fn spelling() -> Spelling {
    SPELLING.get().copied().unwrap_or_default()
}

impl Spelling {
    fn name(self, option: &str) -> Option<Cow<'_, str>> {
        match self {
            Spelling::Snake => Some(option.into()),
            Spelling::Camel => Some(camel_case(option).into()),
            Spelling::Own(name) => name(option).map(Cow::Borrowed),
        }
    }

    fn fill(self, template: &str) -> String {
        let mut text = String::with_capacity(template.len());
        for (at, part) in template.split(['[', ']']).enumerate() {
            let mut filled = String::with_capacity(part.len());
            let mut is_known = true;
            for (at, piece) in part.split(['{', '}']).enumerate() {
                if at % 2 == 0 {
                    filled.push_str(piece);
                } else {
                    let name = self.name(piece);
                    is_known &= name.is_some();
                    filled.push_str(&name.unwrap_or(Cow::Borrowed(piece)));
                }
            }
            let is_optional = at % 2 == 1;
            if is_known || !is_optional {
                text.push_str(&filled);
            }
        }
        text
    }
}

pub(crate) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        camel.push_str(letters.as_str());
    }
    camel
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_spell_options_per_language_and_omit_missing_ones() {
        let template = "check {auth_token}[, or {username} and {password}]";
        let flags = |option: &str| (option == "auth_token").then_some("--token");
        for (spelling, text) in [
            (Spelling::Snake, "check auth_token, or username and password"),
            (Spelling::Camel, "check authToken, or username and password"),
            (Spelling::Own(flags), "check --token"),
        ] {
            assert_eq!(spelling.fill(template), text);
        }
        assert_eq!(Spelling::Own(flags).fill("without {names}"), "without names");
    }
}
