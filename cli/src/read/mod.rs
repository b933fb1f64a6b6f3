//! `hstream read` and `hstream tail`: print the records of a stream.

mod gaps;
mod newest;
mod position;
pub(crate) mod printer;
mod source;

use crate::interrupt::Interrupt;
use crate::show::Show;
use crate::stdout::{ReaderGone, reader_gone};
use crate::text::plain;
use anstream::eprintln;
use anyhow::Result;
use clap::Args;
pub(crate) use gaps::Gaps;
use hstreamdb::{Client, Offset, ReadFrom, Reader};
pub(crate) use position::{from, offset};
pub(crate) use printer::{Output, Printer};
use source::{Selection, Source};
use std::pin::pin;
use std::process::ExitCode;

#[derive(Debug, Args)]
pub(crate) struct Read {
    #[command(flatten)]
    selection: Selection,
    /// Start position: earliest, latest, -10m, a time such as 2026-01-31T13:00, or a record id
    #[arg(long, value_name = "PLACE", default_value = "earliest", allow_hyphen_values = true, value_parser = position::from)]
    from: ReadFrom,
    /// End position, in the same format as --from [default: the newest record]
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = position::offset)]
    until: Option<Offset>,
    /// Keep printing new records
    #[arg(long, short, conflicts_with = "until")]
    follow: bool,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "NUMBER")]
    count: Option<u64>,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Tail {
    #[command(flatten)]
    selection: Selection,
    /// Number of records; with --follow, the number to print first
    #[arg(long, short = 'n', value_name = "NUMBER", default_value_t = 10)]
    count: usize,
    /// Start at this position instead: -10m, a time such as 2026-01-31T13:00, or a record id
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = position::from, conflicts_with = "count")]
    from: Option<ReadFrom>,
    /// Keep printing new records
    #[arg(long, short)]
    follow: bool,
    #[command(flatten)]
    output: Output,
}

impl Read {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let source = self.selection.source(client, [offset_of(&self.from), self.until]).await?;
        let until = self.until.or((!self.follow).then_some(Offset::Latest));
        let reader = source.open(client, self.from.clone(), until).await?;
        let printer = Printer::new(&self.output, show).with_due_times(client, &source.stream);
        print(&reader, &source, printer, self.count).await
    }
}

impl Tail {
    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let until = (!self.follow).then_some(Offset::Latest);
        let source = self.selection.source(client, [self.from.as_ref().and_then(offset_of), None]).await?;
        let mut printer = Printer::new(&self.output, show).with_due_times(client, &source.stream);
        let from = match &self.from {
            Some(from) => from.clone(),
            None => {
                let (records, reader) = newest::newest(client, &source, self.count).await?;
                let code = Gaps::default().finish(&reader);
                for record in &records {
                    printer.print_with_due_time(record).await?;
                }
                if !self.follow {
                    printer.finish()?;
                    return Ok(code);
                }
                reader.position().into()
            }
        };
        let reader = source.open(client, from, until).await?;
        print(&reader, &source, printer, None).await
    }
}

fn offset_of(from: &ReadFrom) -> Option<Offset> {
    match from {
        ReadFrom::Offset(offset) => Some(*offset),
        _ => None,
    }
}

/// Prints all records of a reader, as `hstream read` does.
///
/// # Errors
/// Reading or writing to stdout failed.
pub(crate) async fn print_all(reader: &Reader, show: Show) -> Result<ExitCode> {
    print(reader, &Source::default(), Printer::new(&Output::default(), show), None).await
}

/// Prints records until the reader ends, the user interrupts, `count` is reached or stdout is closed.
async fn print(
    reader: &Reader,
    source: &Source,
    mut printer: Printer,
    count: Option<u64>,
) -> Result<ExitCode> {
    let mut interrupt = Interrupt::listen();
    let mut gone = pin!(reader_gone());
    let mut left = count.unwrap_or(u64::MAX);
    let mut is_complete = true;
    let mut gaps = Gaps::default();
    'batches: while left > 0 {
        let batch = match reader.try_next_batch() {
            Some(batch) => batch,
            None => {
                // No more records are ready, so flush before waiting.
                printer.flush()?;
                let next = tokio::select! {
                    biased;
                    () = interrupt.asked() => break,
                    () = &mut gone => return Err(ReaderGone.into()),
                    next = reader.next_batch() => next?,
                };
                let Some(batch) = next else { break };
                batch
            }
        };
        gaps.report(reader);
        match source.records(&batch) {
            Ok(records) => {
                for record in records.take(usize::try_from(left).unwrap_or(usize::MAX)) {
                    tokio::select! {
                        biased;
                        printed = printer.print_with_due_time(record) => printed?,
                        () = interrupt.asked() => break 'batches,
                    }
                    left -= 1;
                }
            }
            Err(error) => {
                eprintln!("hstream: {}", plain(&error.to_string()));
                is_complete = false;
            }
        }
    }
    printer.finish()?;
    // The reader may have read ahead of `count`.
    let code = if left == 0 { gaps.code() } else { gaps.finish(reader) };
    Ok(if is_complete { code } else { ExitCode::FAILURE })
}
