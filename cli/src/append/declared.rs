//! Applies the declared columns of the stream to the input.

use super::format::Format;
use anstream::eprintln;
use anyhow::Result;
use hstreamdb::bindings::declared::{
    FitOptions, Fitter, InputKind, Misfit, MisfitLog, OnMisfit, Target, target_lookup,
};
use hstreamdb::{Client, PayloadKind, Record};
use std::sync::Arc;

/// The declaration of the stream, and the options for it.
#[derive(Debug, Clone)]
pub(super) struct Declared {
    pub target: Arc<Target>,
    pub options: FitOptions,
}

impl Declared {
    /// # Errors
    /// The options need a declaration, and the server gives none.
    pub async fn find(client: &Client, stream: &str, options: FitOptions) -> Result<Option<Declared>> {
        match target_lookup(client, stream).find(options).await {
            Err(error) if !options.needs_declaration() => {
                eprintln!("hstream: the input is not checked: {}", crate::text::plain(&error.to_string()));
                Ok(None)
            }
            found => Ok(found?.map(|target| Declared { target, options })),
        }
    }

    pub fn has_column(&self, name: &[u8]) -> bool {
        self.target.column(name).is_some()
    }

    /// Returns the column for a heading such as `Ordered On`, which the import would otherwise refuse.
    pub fn column_for(&self, heading: &str) -> Option<String> {
        let unknown = self.target.unknown_fields([heading.as_bytes()].into_iter());
        unknown.first().filter(|field| self.options.converts && self.options.refuses(field))?;
        let words: Vec<&str> = heading.split([' ', '-', '_', '\n']).filter(|word| !word.is_empty()).collect();
        Some(words.join("_").to_lowercase()).filter(|name| self.has_column(name.as_bytes()))
    }

    /// # Errors
    /// Every row under this CSV header would be refused.
    pub fn check_header(&self, line: u64, names: &[String]) -> Result<(), String> {
        let unknown = self.target.unknown_fields(names.iter().map(String::as_bytes));
        match unknown.first().filter(|field| self.options.refuses(field)) {
            Some(Misfit { reason, .. }) => Err(format!(
                "line {line}: {reason}; --header {line} --columns NAME,... renames the columns, and --on-misfit warn stores it as an extra field"
            )),
            None => Ok(()),
        }
    }
}

/// Checks the records of one input.
#[derive(Debug)]
pub(super) struct Check {
    fitter: Fitter,
    options: FitOptions,
    input: InputKind,
    log: MisfitLog,
    /// The misfits of the next record that only its CSV cells show.
    pub of_cells: Vec<Misfit>,
}

impl Check {
    pub fn new(Declared { target, options }: &Declared, format: Format) -> Check {
        let input = if format == Format::Csv { InputKind::Rows } else { InputKind::Objects };
        let fitter = Fitter::new(target.clone(), input, options.converts);
        Check { fitter, options: *options, input, log: MisfitLog::default(), of_cells: Vec::new() }
    }

    /// Converts a record if that was requested. Returns whether it deserves a warning; the first ones are added to
    /// `notes`.
    ///
    /// # Errors
    /// The record is refused. The message completes a sentence that starts with the line number.
    pub fn apply(&mut self, line: u64, record: &mut Record, notes: &mut Vec<String>) -> Result<bool, String> {
        self.fitter.fit(record.kind, &record.payload);
        if let Some(payload) = self.fitter.converted() {
            (record.kind, record.payload) = (PayloadKind::HRecord, payload.to_vec().into());
        }
        let of_cells = std::mem::take(&mut self.of_cells);
        let mut misfits = self.fitter.misfits().iter().chain(&of_cells).peekable();
        if let Some(refused) = misfits.clone().find(|misfit| self.options.refuses(misfit)) {
            let hint = if self.input == InputKind::Rows && !self.options.converts {
                "; --convert reads cells by their declared types"
            } else {
                ""
            };
            return Err(format!("does not fit the declaration: {}{hint}", refused.detailed()));
        }
        if misfits.peek().is_none() || self.options.on_misfit == OnMisfit::Ignore {
            return Ok(false);
        }
        let reported = misfits.filter(|misfit| self.log.admits(misfit));
        notes.extend(reported.map(|misfit| format!("line {line}: warning: {}", misfit.detailed())));
        Ok(true)
    }
}
