//! Decides whether two statements have the same groups.

use crate::expressions::Expression;
use crate::logical::select::{GroupKey, Grouping, Select};
use crate::values::quoted;

/// Maps the stored text of an aggregate or a key to its identity.
pub(crate) type IdentityOf = fn(&str) -> Option<String>;

/// Returns whether `new` continues with the stored groups of `old`.
pub(crate) fn keeps_groups(old: &Select, new: &Select) -> bool {
    match (old.grouping.as_ref().map(GroupingIdentity::new), new.grouping.as_ref().map(GroupingIdentity::new))
    {
        (Some(stored), Some(own)) => {
            stored.identity() == own.identity()
                || old.rules.state_format.identifies_by_text() && stored.text() == own.text()
        }
        (stored, own) => stored.is_none() && own.is_none(),
    }
}

/// A `GROUP BY` value or an event-time expression.
#[derive(Debug, Default)]
struct Key {
    /// As state format 1 spells it.
    text: String,
    identity: String,
}

impl Key {
    fn matches_text(&self, stored: &str, identity_of: IdentityOf) -> bool {
        stored == self.text || identity_of(stored).is_some_and(|identity| identity == self.identity)
    }
}

/// The parts of a statement that decide which rows form a group.
#[derive(Debug)]
pub(super) struct GroupingIdentity {
    by: Vec<Key>,
    /// The identity of the window, and its time. The key is empty for append time.
    window: Option<(String, Key)>,
}

impl GroupingIdentity {
    pub(super) fn new(grouping: &Grouping) -> GroupingIdentity {
        let key = |key: &GroupKey| Key { text: key.text.clone(), identity: key.identity.clone() };
        let by = grouping.by.iter().map(|by| match by.expression {
            Expression::Column(_) => Key { text: quoted(&by.text), ..key(by) },
            _ => key(by),
        });
        let time = grouping.time.as_ref().map(key).unwrap_or_default();
        let window = grouping.window.as_ref().map(|window| (window.shape.identity(), time));
        GroupingIdentity { by: by.collect(), window }
    }

    pub(super) fn key_count(&self) -> usize {
        self.by.len()
    }

    /// The form of state format 1.
    pub(super) fn text(&self) -> String {
        self.joined(|key| key.text.clone())
    }

    /// The form of state format 2.
    pub(super) fn identity(&self) -> String {
        self.joined(|key| quoted(&key.identity))
    }

    fn joined(&self, form: impl Fn(&Key) -> String) -> String {
        let by = self.by.iter().map(&form).collect::<Vec<_>>().join(",");
        match &self.window {
            None => by,
            Some((window, time)) => format!("{by}/{window}/{}", form(time)),
        }
    }

    /// Whether a stored [text](GroupingIdentity::text) is this grouping, in any spelling.
    pub(super) fn matches_text(&self, stored: &str, identity_of: IdentityOf) -> bool {
        if stored == self.text() {
            return true;
        }
        let matches_by = |stored: &str| {
            let texts = split_list(stored);
            texts.len() == self.by.len()
                && self.by.iter().zip(texts).all(|(key, text)| key.matches_text(text, identity_of))
        };
        let Some((window, time)) = &self.window else { return matches_by(stored) };
        // An expression can contain slashes too, so try each position.
        let separator = format!("/{window}/");
        stored.match_indices('/').any(|(at, _)| {
            let (by, rest) = stored.split_at(at);
            rest.strip_prefix(&separator)
                .is_some_and(|text| time.matches_text(text, identity_of) && matches_by(by))
        })
    }
}

/// Splits expressions at the commas outside quotes and brackets.
fn split_list(text: &str) -> Vec<&str> {
    let mut quote = None;
    let mut depth = 0;
    let is_separator = |character: char| {
        match (quote, character) {
            (Some(open), _) => quote = (open != character).then_some(open),
            (None, '"' | '\'') => quote = Some(character),
            (None, '(' | '[' | '{') => depth += 1,
            (None, ')' | ']' | '}') => depth -= 1,
            (None, _) => return character == ',' && depth == 0,
        }
        false
    };
    text.split_terminator(is_separator).collect()
}
