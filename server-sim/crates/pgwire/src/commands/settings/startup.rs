//! Applies the settings in a startup message.

use super::definitions::USER;
use super::values::{Settings, misspelled};
use crate::error::{Error, Result, code};

impl Settings {
    /// A parameter takes precedence over the same setting in `options`.
    pub(in crate::commands) fn at_startup(
        parameters: &[(&str, &str)],
        warnings: &mut Vec<Error>,
    ) -> Result<Settings> {
        let mut settings = Settings::default();
        for (_, options) in parameters.iter().filter(|(name, _)| *name == "options") {
            settings.set_options(options)?;
        }
        for &(name, value) in parameters {
            match name {
                "user" => settings.store(USER, value),
                "database" | "options" => {}
                "replication" if matches!(value, "false" | "off" | "no" | "0") => {}
                "replication" => {
                    return Err(Error::new(
                        code::FEATURE_NOT_SUPPORTED,
                        "replication connections are not supported",
                    ));
                }
                _ if name.starts_with("_pq_.") => {}
                _ => settings.set(name, value)?,
            }
        }
        settings.reset_transaction_modes();
        warnings.extend(settings.custom().filter_map(|(name, _)| misspelled(name)));
        Ok(settings.into_initial())
    }

    /// Applies arguments such as `-c name=value --name=value`, in which a backslash escapes a space.
    fn set_options(&mut self, options: &str) -> Result<()> {
        let mut letters = options.chars().peekable();
        let mut words = std::iter::from_fn(|| {
            while letters.next_if(char::is_ascii_whitespace).is_some() {}
            let mut word = String::new();
            while let Some(letter) = letters.next_if(|letter| !letter.is_ascii_whitespace()) {
                word.extend(if letter == '\\' { letters.next() } else { Some(letter) });
            }
            (!word.is_empty()).then_some(word)
        });
        while let Some(mut word) = words.next() {
            if word == "-c" {
                word.extend(words.next());
            }
            let assignment = word.strip_prefix("-c").or_else(|| word.strip_prefix("--"));
            let (name, value) = assignment.and_then(|text| text.split_once('=')).ok_or_else(|| {
                Error::new(
                    code::SYNTAX_ERROR,
                    format!("invalid argument \"{word}\" in options: write -c name=value"),
                )
            })?;
            self.set(&name.replace('-', "_"), value)?;
        }
        Ok(())
    }
}
