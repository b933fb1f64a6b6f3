//! The settings of the session that ran a statement, from the status variables of its event.

use super::{clause::Clause, constant::Constant, wire::Input};

/// The codes of `statement_events.h`.
const FLAGS: u8 = 0;
const SQL_MODE: u8 = 1;
const CHARSETS: u8 = 4;
const INVOKER: u8 = 11;
const DATABASES: u8 = 12;
const EXPLICIT_DEFAULTS: u8 = 16;
/// With a greater count, the event lists no database.
const MAX_DATABASES: u8 = 16;
/// MariaDB's flag for `explicit_defaults_for_timestamp`, and one of its modes.
const EXPLICIT_DEFAULTS_FLAG: u64 = 1 << 24;
const EMPTY_STRING_IS_NULL: u64 = 1 << 32;

#[derive(Debug, Default)]
pub struct Variables {
    /// `explicit_defaults_for_timestamp` is off.
    requires_timestamps: bool,
    is_empty_text_null: bool,
    is_utf8mb4: bool,
}

impl Variables {
    /// It stops at an unknown code, because a variable does not tell its length.
    pub fn parse(mut input: Input<'_>, is_mariadb: bool) -> Variables {
        let mut variables = Variables::default();
        while variables.read(&mut input, is_mariadb).is_some() {}
        variables
    }

    fn read(&mut self, input: &mut Input<'_>, is_mariadb: bool) -> Option<()> {
        match input.byte()? {
            FLAGS => self.requires_timestamps = input.little(4)? & EXPLICIT_DEFAULTS_FLAG == 0 && is_mariadb,
            SQL_MODE => self.is_empty_text_null = input.little(8)? & EMPTY_STRING_IS_NULL != 0 && is_mariadb,
            CHARSETS => {
                let client = input.little(2)?;
                let connection = input.little(2)?;
                let _server = input.take(2)?;
                // The ids of its collations.
                self.is_utf8mb4 =
                    [client, connection].iter().all(|id| matches!(id, 45 | 46 | 224..=247 | 255..=323));
            }
            EXPLICIT_DEFAULTS => self.requires_timestamps = input.byte()? == 0,
            INVOKER => _ = (input.prefixed(1)?, input.prefixed(1)?),
            DATABASES => {
                for _ in 0..Some(input.byte()?).filter(|count| *count <= MAX_DATABASES).unwrap_or(0) {
                    while input.byte()? != 0 {}
                }
            }
            // Only the lengths of the others matter.
            5 | 6 => _ = input.prefixed(1)?,
            7 | 8 => _ = input.take(2)?,
            13 => _ = input.take(3)?,
            3 | 10 => _ = input.take(4)?,
            9 => _ = input.take(8)?,
            _ => return None,
        }
        Some(())
    }

    /// Gives a declared column the meaning that it had in the session.
    pub fn apply(&self, clause: &mut Clause) {
        let (Clause::Add { new, .. } | Clause::Change { new, .. }) = clause else { return };
        new.column.is_required |=
            self.requires_timestamps && new.column.base() == "timestamp" && !new.allows_null;
        new.constant.take_if(|Constant { text, .. }| {
            (text.is_empty() && self.is_empty_text_null) || !(text.is_ascii() || self.is_utf8mb4)
        });
    }
}
