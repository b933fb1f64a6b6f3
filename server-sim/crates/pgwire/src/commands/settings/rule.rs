//! The definition of a setting, and the validation of its values.

use super::quantity::Unit;
use super::{date_style, search_path, time_zone};
use crate::encoding::Encoding;
use crate::error::{Error, Result, code};

pub(in crate::commands) struct Definition {
    pub name: &'static str,
    pub(super) default: &'static str,
    pub(super) rule: Rule,
    /// Whether the client is told of each change.
    pub is_reported: bool,
    /// It is also the hint for a refused value.
    pub(super) description: &'static str,
}

/// The values that a setting accepts.
#[derive(Clone, Copy)]
pub(super) enum Rule {
    Any,
    /// Printable ASCII, cut to the length of a name.
    Label,
    Boolean,
    Choice(&'static [&'static str]),
    /// With the minimum and the maximum.
    Integer(Unit, i32, i32),
    Real(Unit, f64, f64),
    /// The C locale, or one of these that has the same effect.
    Locale(&'static [&'static str]),
    Encoding,
    DateStyle,
    TimeZone,
    SearchPath,
    /// A function gives the reason for a refusal.
    Checked(fn(&str) -> Result<(), String>),
    ReadOnly(&'static Rule),
    /// Only the value that it has. PostgreSQL has others.
    Fixed(&'static Rule),
    /// All but this value.
    Except(&'static Rule, &'static str),
    /// Also invalid values, because release 0.8 accepts them.
    Unchecked(&'static Rule),
}

enum Refusal {
    Invalid,
    Unsupported,
    ReadOnly,
    Explained(String),
}

pub(super) const fn plain(
    name: &'static str,
    default: &'static str,
    rule: Rule,
    description: &'static str,
) -> Definition {
    Definition { name, default, rule, is_reported: false, description }
}

impl Definition {
    /// Validates a new value, and returns it as `SHOW` prints it.
    pub(super) fn normalize(&self, value: &str, current: &str) -> Result<String> {
        let name = self.name;
        self.rule.normalize(value, current).map_err(|refusal| match refusal {
            Refusal::ReadOnly => {
                Error::new(code::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{name}\" cannot be changed"))
            }
            Refusal::Unsupported => {
                Error::new(code::FEATURE_NOT_SUPPORTED, format!("{name} \"{value}\" is not supported"))
                    .with_hint(self.description)
            }
            Refusal::Explained(why) => Error::new(code::INVALID_PARAMETER_VALUE, format!("{name}: {why}")),
            Refusal::Invalid => {
                let message = format!("invalid value for parameter \"{name}\": \"{value}\"");
                Error::new(code::INVALID_PARAMETER_VALUE, message).with_hint(self.valid_values())
            }
        })
    }

    fn valid_values(&self) -> String {
        match self.rule.base() {
            Rule::Boolean => "The values are on and off.".to_owned(),
            Rule::Choice(choices) => format!("The values are: {}.", choices.join(", ")),
            Rule::Integer(unit, min, max) => {
                format!("The range is {} to {}.", unit.show(min.into()), unit.show(max.into()))
            }
            Rule::Real(_, min, max) => format!("The range is {min:?} to {max:?}."),
            _ => self.description.to_owned(),
        }
    }
}

impl Rule {
    /// The type of the values, without the restrictions of this server.
    pub(super) fn base(self) -> Rule {
        match self {
            Rule::ReadOnly(rule) | Rule::Fixed(rule) | Rule::Except(rule, _) | Rule::Unchecked(rule) => *rule,
            rule => rule,
        }
    }

    fn normalize(self, value: &str, current: &str) -> Result<String, Refusal> {
        let lower = value.trim().to_ascii_lowercase();
        let supported =
            |is_so: bool, shown: &str| is_so.then(|| shown.to_owned()).ok_or(Refusal::Unsupported);
        let valid = match self {
            Rule::Any => Some(value.to_owned()),
            Rule::Label => {
                let printable = |byte| if matches!(byte, b' '..=b'~') { char::from(byte) } else { '?' };
                Some(value.bytes().take(63).map(printable).collect())
            }
            Rule::Boolean => boolean(&lower).map(str::to_owned),
            Rule::Choice(choices) => {
                let word = boolean(&lower).unwrap_or(&lower);
                choices.contains(&word).then(|| word.to_owned())
            }
            Rule::Integer(unit, min, max) => unit
                .parse(value)
                .map(f64::round_ties_even)
                .filter(|amount| (f64::from(min)..=f64::from(max)).contains(amount))
                .map(|amount| unit.show(amount)),
            Rule::Real(unit, min, max) => unit
                .parse(value)
                .filter(|amount| (min..=max).contains(amount))
                .map(|amount| unit.show(amount)),
            Rule::DateStyle => date_style::normalize(&lower, current),
            Rule::TimeZone => time_zone::normalize(value),
            Rule::Locale(others) => {
                let language = lower.split('.').next().unwrap_or_default();
                return supported(
                    matches!(language, "" | "c" | "posix") || others.contains(&language),
                    value,
                );
            }
            Rule::Encoding => {
                return Encoding::named(value).map(|(name, _)| name.to_owned()).ok_or(Refusal::Unsupported);
            }
            Rule::SearchPath => return supported(search_path::is_supported(value), value),
            Rule::Checked(check) => return check(&lower).map(|()| lower).map_err(Refusal::Explained),
            Rule::ReadOnly(_) => return Err(Refusal::ReadOnly),
            Rule::Fixed(rule) => {
                return supported(rule.normalize(value, current)?.eq_ignore_ascii_case(current), current);
            }
            Rule::Except(rule, refused) => {
                return rule.normalize(value, current).and_then(|shown| supported(shown != refused, &shown));
            }
            Rule::Unchecked(rule) => {
                Some(rule.normalize(value, current).unwrap_or_else(|_| value.to_owned()))
            }
        };
        valid.ok_or(Refusal::Invalid)
    }
}

fn boolean(text: &str) -> Option<&'static str> {
    let begins = |words: [&str; 4]| words.iter().any(|word| word.starts_with(text));
    match (begins(["on", "true", "yes", "1"]), begins(["off", "false", "no", "0"])) {
        (true, false) => Some("on"),
        (false, true) => Some("off"),
        _ => None,
    }
}
