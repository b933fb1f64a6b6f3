//! `hstream append`: appends records from files or stdin.

mod annotations;
mod binary_formats;
mod columns;
mod csv_header;
mod date_format;
mod declared;
mod format;
mod input;
mod json;
mod line_numbers;
mod lines;
mod numeral;
mod object;
mod outbox;
mod profile;
mod quotes;
mod record_mapping;
mod rows;
mod sample;
mod tally;
mod types;
mod whole;

use crate::decoding::InputEncoding;
use crate::interrupt::{INTERRUPTED, Interrupt};
use crate::progress::Progress;
use crate::show::Show;
use crate::text::{plain, records};
use crate::waiting;
use annotations::Annotations;
use anstream::eprintln;
use anyhow::{Result, anyhow, bail};
use clap::Args;
use date_format::DateFormat;
use declared::Declared;
use format::Format;
use hstreamdb::bindings::declared::OnMisfit;
use hstreamdb::{AppendOutcome, Client, Error, ErrorKind, ManyReceipt, Producer};
use input::Input;
use line_numbers::LineNumbers;
use numeral::DecimalMark;
use outbox::Chunk;
use record_mapping::{Key, RecordMapping};
use serde_json::json;
use std::io::IsTerminal as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use tally::Tally;
use tokio::sync::{mpsc, watch};
use types::{NamedTypes, Typing};

/// Maximum unacknowledged bytes. Memory use stays below about twice this.
const IN_FLIGHT_BYTES: usize = 64 << 20;
/// Maximum unacknowledged chunks.
const IN_FLIGHT: usize = 64;

#[derive(Debug, Args)]
pub(crate) struct Append {
    /// Stream to append to
    stream: String,
    /// Files to read, in order; - is stdin [default: stdin]
    files: Vec<PathBuf>,
    /// Input format [default: by file extension, otherwise lines]
    #[arg(long, short, value_enum)]
    format: Option<Format>,
    /// Partition key of all records
    #[arg(long, short, conflicts_with_all = ["key_from", "separator"])]
    key: Option<String>,
    /// Field or column that holds the partition key; a.b selects a nested field
    #[arg(long, value_name = "FIELD", conflicts_with = "separator")]
    key_from: Option<String>,
    /// Separator between the partition key and the record on each line, as in key@record; \t is a tab
    #[arg(long, value_name = "TEXT", value_parser = separator)]
    separator: Option<String>,
    /// Store JSON text as it is instead of as an HRecord
    #[arg(long)]
    raw: bool,
    /// Convert the values to the declared columns of the stream or table; an empty CSV cell is null
    #[arg(long, conflicts_with = "raw")]
    convert: bool,
    /// For a line that does not fit the declared columns: warn, refuse or ignore [default: refuse]
    #[arg(long, value_name = "ACTION")]
    on_misfit: Option<OnMisfit>,
    /// CSV: infer one type per column (number, boolean or text), and store empty cells as null
    #[arg(long)]
    typed: bool,
    /// CSV: types of columns, as in amount=number,zip=text,paid=boolean [default: text, or inferred with --typed]
    #[arg(long, value_name = "COLUMN=TYPE,...")]
    types: Vec<NamedTypes>,
    /// CSV: decimal mark of numbers, for --convert, --typed and --types [default: detected per column]
    #[arg(long, value_name = "MARK", value_enum)]
    decimal: Option<DecimalMark>,
    /// CSV: form of the cells of declared date and timestamp columns, as in %m/%d/%Y; can be repeated
    #[arg(long, value_name = "FORMAT", requires = "convert")]
    date_format: Vec<DateFormat>,
    /// CSV: column delimiter [default: the most frequent one in the first line]
    #[arg(long, value_name = "CHARACTER", value_parser = delimiter)]
    delimiter: Option<u8>,
    /// CSV: line number of the header; earlier lines are skipped [default: the first non-empty line]
    #[arg(long, value_name = "LINE", value_parser = clap::value_parser!(u64).range(1..))]
    header: Option<u64>,
    /// CSV: names of the columns of a table without a header; with --header, they replace the names in that line
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    columns: Option<Vec<String>>,
    /// CSV: the table has no header; its columns are called column1, column2 and so on
    #[arg(long, conflicts_with_all = ["header", "columns"])]
    no_header: bool,
    #[command(flatten)]
    encoding: InputEncoding,
    /// Append only these lines, as in 7,12-40,1000-; an incomplete run prints the value to use
    #[arg(long, value_name = "LINES")]
    lines: Option<LineNumbers>,
    #[command(flatten)]
    annotations: Annotations,
    /// Compression for sending and storing records
    #[arg(long, value_name = "NAME", value_parser = ["none", "gzip", "zstd"], default_value = "none")]
    compression: String,
    /// Lines that are JSON objects become HRecords.
    #[arg(skip)]
    objects: bool,
    /// Retry delay and total number of attempts.
    #[arg(skip)]
    retry: Option<(Duration, u32)>,
}

/// Parses a separator. `\t` stands for a tab, which is awkward to type in a shell.
///
/// # Errors
/// The separator is empty.
pub(crate) fn separator(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("expected a non-empty string, or \\t for a tab"),
        "\\t" => Ok("\t".to_owned()),
        text => Ok(text.to_owned()),
    }
}

fn delimiter(text: &str) -> Result<u8, &'static str> {
    match separator(text).as_deref().map(str::as_bytes) {
        Ok([byte]) if byte.is_ascii() => Ok(*byte),
        _ => Err("expected one ASCII character, or \\t"),
    }
}

impl Append {
    /// Appends like the upstream tools: a key may precede the separator, and JSON objects are detected.
    pub(crate) fn of_lines(
        stream: &str,
        separator: &str,
        encoding: InputEncoding,
        retry_seconds: u32,
        retry_limit: u32,
    ) -> Append {
        Append {
            stream: stream.to_owned(),
            files: Vec::new(),
            format: Some(Format::Lines),
            key: None,
            key_from: None,
            separator: Some(separator.to_owned()),
            raw: false,
            convert: false,
            on_misfit: None,
            typed: false,
            types: Vec::new(),
            decimal: None,
            date_format: Vec::new(),
            delimiter: None,
            header: None,
            columns: None,
            no_header: false,
            encoding,
            lines: None,
            annotations: Annotations::default(),
            compression: "none".to_owned(),
            objects: true,
            retry: Some((Duration::from_secs(retry_seconds.into()), retry_limit.saturating_add(1))),
        }
    }

    pub(crate) async fn run(&self, client: &Client, show: Show) -> Result<ExitCode> {
        let mut recipe = self.record_mapping()?;
        let stdin = [PathBuf::from("-")];
        let files = if self.files.is_empty() { &stdin[..] } else { &self.files };
        if self.annotations.idempotency_key.is_some() && files.len() > 1 {
            bail!("--idempotency-key names a single input; for several, use --idempotency-key-from");
        }
        if self.lines.is_some() && files.len() > 1 {
            bail!("--lines is for a single input");
        }
        let inputs = files.iter().map(|path| Input::find(path, &recipe)).collect::<Result<Vec<_>>>()?;
        if !inputs.iter().any(|input| input.format(&recipe) == Format::Csv) {
            if !self.types.is_empty() || self.decimal.is_some() {
                bail!("--types and --decimal are for CSV; add --format csv if the input is a table");
            } else if !self.date_format.is_empty() {
                bail!("--date-format is for CSV; add --format csv if the input is a table");
            } else if recipe.names.is_some() {
                bail!("--columns and --no-header are for CSV; add --format csv if the input is a table");
            } else if self.typed {
                eprintln!(
                    "hstream: --typed has no effect without CSV; add --format csv if the input is a table"
                );
            }
        }
        let mut producer = client
            .producer(&self.stream)
            .flow_control_bytes(IN_FLIGHT_BYTES)
            .set("compression", self.compression.as_str())?;
        if let Some(on_misfit) = self.on_misfit {
            producer = producer.on_misfit(on_misfit);
        }
        if let Some((delay, tries)) = self.retry {
            producer = producer.retry_pauses(delay, delay).retry_max_attempts(tries);
        }
        let producer = producer.build().await.map_err(|error| match error.kind() {
            ErrorKind::NotFound => anyhow!("{error}; `hstream stream create {}` creates it", self.stream),
            _ => error.into(),
        })?;
        // The input is checked line by line.
        let options = producer.fit_options(self.convert, self.on_misfit);
        let producer = producer.unchecked();
        // A script gets no unsolicited output on stderr, unless it wants wrong types to be refused.
        recipe.suggests_types &= std::io::stderr().is_terminal() || options.on_misfit == OnMisfit::Refuse;
        recipe.typing.declared = Declared::find(client, &self.stream, options).await?;
        let typed = inputs.iter().any(Input::is_typed);
        if typed && self.format == Some(Format::File) {
            eprintln!("hstream: all input is one record; Ctrl-D ends");
        } else if typed {
            eprintln!("hstream: every line is a record; Ctrl-D ends");
        }
        let size = inputs.iter().map(|input| input.size).sum();
        let progress = Progress::new(size, typed);
        let (tally, interrupted) =
            append(&producer, input::read(inputs, recipe, self.annotations.clone())?, &progress).await;
        progress.clear();
        // Typed input cannot be read again.
        self.report(tally, interrupted, files.len() == 1 && !typed, show)
    }

    fn record_mapping(&self) -> Result<RecordMapping> {
        let key = match (&self.key, &self.key_from, &self.separator) {
            (_, Some(field), _) => Key::Field(field.clone()),
            (_, _, Some(separator)) => Key::Before(separator.clone()),
            (key, ..) => Key::Same(key.clone().unwrap_or_default()),
        };
        match (self.format, &key) {
            (Some(Format::Lines), Key::Field(_)) => {
                bail!("--key-from: lines have no fields; use --separator")
            }
            (Some(Format::Csv), Key::Before(_)) => {
                bail!("--separator: in CSV the key has a column; use --key-from")
            }
            (Some(Format::File), Key::Field(_) | Key::Before(_)) => {
                bail!("--format file: the content is not read, so give the key with --key")
            }
            (Some(Format::File), _) if self.lines.is_some() || self.encoding.named.is_some() => {
                bail!("--format file stores all bytes unchanged, so --lines and --encoding do not apply")
            }
            (Some(Format::Records), key) if *key != Key::Same(String::new()) => {
                bail!("--format records: the records already have keys")
            }
            _ => {}
        }
        let has_types = self.convert || self.typed || !self.types.is_empty();
        if self.decimal.is_some() && !has_types {
            bail!("--decimal: all cells are text without --typed or --types");
        }
        Ok(RecordMapping {
            format: self.format,
            key,
            // The conversion starts from the text, which has all digits.
            raw: self.raw || self.convert,
            objects: self.objects,
            keeps_due_times: !self.annotations.has_time(),
            suggests_types: !has_types,
            typing: Typing {
                infers: self.typed,
                named: self.types.iter().flat_map(|types| types.0.clone()).collect(),
                mark: self.decimal,
                date_formats: self.date_format.clone(),
                declared: None,
            },
            delimiter: self.delimiter,
            header: self.header,
            names: self.columns.clone().or_else(|| self.no_header.then(Vec::new)),
            encoding: self.encoding.named,
            wanted: self.lines.clone(),
        })
    }

    fn report(&self, mut tally: Tally, interrupted: bool, is_single: bool, show: Show) -> Result<ExitCode> {
        let is_cut_off = interrupted || tally.failure.is_some();
        if is_cut_off {
            tally.missing_lines.add_from(tally.last_line + 1);
        }
        tally.missing_lines.sort();
        if let Some(wanted) = &self.lines {
            tally.missing_lines = tally.missing_lines.within(wanted);
        }
        let missing = Some(tally.missing_lines.to_string())
            .filter(|lines| is_single && !lines.is_empty() && !tally.missing_lines.is_cut());
        tally.unclear_lines.sort();
        let unclear = Some(tally.unclear_lines.to_string())
            .filter(|lines| is_single && !lines.is_empty() && !tally.unclear_lines.is_cut());
        let mut json = json!({
            "stored": tally.stored,
            "not_stored": tally.missing,
            "unclear": tally.unclear,
            "missing_lines": missing,
            "unclear_lines": unclear,
            "failure": tally.failure,
            "interrupted": interrupted,
        });
        if tally.misfits > 0 {
            json["misfits"] = tally.misfits.into();
            let convert =
                if self.convert { "" } else { "--convert converts values by the declaration, and " };
            eprintln!(
                "hstream: warning: {} did not fit the declared columns, so SQL can miss rows or values; {convert}--on-misfit refuse stores only lines that fit",
                records(tally.misfits)
            );
        }
        if self.annotations.has_keys() {
            json["duplicates"] = tally.duplicates.into();
        }
        show.either(json, || match tally.duplicates {
            0 => format!("{} stored", records(tally.stored)),
            1 => format!("{} stored, 1 duplicate skipped", records(tally.stored)),
            duplicates => format!("{} stored, {duplicates} duplicates skipped", records(tally.stored)),
        })?;
        if let (Some(separator), None) = (&self.separator, self.retry)
            && tally.keyed == 0
            && tally.stored > 0
        {
            eprintln!("hstream: no line has the separator {separator:?}, so the records have no key");
        }
        if tally.missing == 0 && tally.unclear == 0 && !is_cut_off {
            return Ok(ExitCode::SUCCESS);
        }
        let lines = if tally.missing == 1 {
            "1 line was".to_owned()
        } else {
            format!("{} lines were", tally.missing)
        };
        let mut text = match (tally.missing, is_cut_off) {
            (0, _) => "the input was not read to its end".to_owned(),
            (_, false) => format!("{lines} not stored"),
            (_, true) => format!("{lines} not stored, and the input was not read to its end"),
        };
        if tally.unclear > 0 {
            let lines = unclear.map(|lines| format!(", lines {lines}")).unwrap_or_default();
            let advice = match self.annotations.has_keys() {
                true => "within the stream's idempotency window, it is safe to repeat the command",
                false => "check before appending them again",
            };
            text = format!("{text}; {} records may or may not be stored{lines}: {advice}", tally.unclear);
        }
        let has_advice = missing.is_some();
        if let Some(lines) = missing {
            let once = if tally.is_input_wrong { "once that is correct, " } else { "" };
            text = format!("{text}; {once}--lines {lines} appends what is missing");
        }
        // Files are read one after another.
        let failed = tally.failed_input.as_deref();
        let mut files = self.files.iter().skip_while(|file| Some(&*file.to_string_lossy()) != failed);
        let next = files.nth(1);
        if let Some(next) = next {
            text = format!("{text}; nothing was appended from {} on", next.display());
        }
        // The reason has already been printed.
        let is_reason_enough = tally.failure.is_some() && tally.missing == 0 && tally.unclear == 0;
        if !is_reason_enough || has_advice || next.is_some() {
            eprintln!("hstream: {}", plain(&text));
        }
        Ok(if interrupted { ExitCode::from(INTERRUPTED) } else { ExitCode::FAILURE })
    }
}

/// Appends until the input ends, the user interrupts, or a fatal error occurs. Returns whether the user interrupted.
async fn append(
    producer: &Producer,
    mut pieces: mpsc::Receiver<Chunk>,
    progress: &Progress,
) -> (Tally, bool) {
    let mut interrupt = Interrupt::listen();
    let watching = waiting::watch(producer, progress, interrupt.clone());
    let (handed_over, mut waiting) = mpsc::channel::<(Chunk, Result<ManyReceipt, Error>)>(IN_FLIGHT);
    let (give_up, mut given_up) = watch::channel(false);
    let hand_over = async move {
        loop {
            let mut piece = tokio::select! {
                biased;
                () = interrupt.asked() => return true,
                _ = given_up.wait_for(|given_up| *given_up) => return false,
                piece = pieces.recv() => match piece {
                    Some(piece) => piece,
                    None => return false,
                },
            };
            let receipt = producer.append_many(std::mem::take(&mut piece.records)).await;
            if handed_over.send((piece, receipt)).await.is_err() {
                return false;
            }
        }
    };
    let settle = async move {
        let mut tally = Tally::default();
        while let Some((piece, receipt)) = waiting.recv().await {
            let outcome = match receipt {
                Ok(receipt) => receipt.await,
                Err(error) => {
                    let records = piece.lines.len();
                    AppendOutcome { ids: vec![None; records], errors: vec![(0..records, error)] }
                }
            };
            if !tally.settle(&piece, &outcome, progress) {
                give_up.send_replace(true);
            }
        }
        tally
    };
    tokio::select! {
        biased;
        (interrupted, tally) = async { tokio::join!(hand_over, settle) } => (tally, interrupted),
        never = watching => match never {},
    }
}
