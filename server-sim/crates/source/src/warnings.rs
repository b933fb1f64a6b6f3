//! The warnings that a run has in the connector's status.

use hstream_airbyte::{failure::Result, output};
use std::collections::HashMap;

#[derive(Debug, Default)]
pub struct Warnings(HashMap<&'static str, String>);

impl Warnings {
    /// Sends or withdraws the warning about a subject, if it has changed.
    pub fn set(&mut self, subject: &'static str, warning: Option<String>) -> Result<()> {
        match warning {
            Some(text) if self.0.get(subject) != Some(&text) => {
                output::warn(subject, &text)?;
                self.0.insert(subject, text);
            }
            None if self.0.remove(subject).is_some() => {
                output::resolved(subject, &format!("the warning about {subject} no longer applies"))?;
            }
            _ => {}
        }
        Ok(())
    }
}
