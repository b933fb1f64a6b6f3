//! Reads and decodes files and stdin on a dedicated thread.

use super::annotations::Annotations;
use super::columns::Columns;
use super::declared::Check;
use super::format::Format;
use super::outbox::{Chunk, Outbox};
use super::record_mapping::{InvalidInput, Key, MAX_LINE_BYTES, RecordMapping};
use super::sample::Sampled;
use super::{binary_formats, json, lines, rows, whole};
use crate::decoding::{self, HAS_NUL, READ_BYTES};
use anyhow::{Context as _, Error, Result, bail};
use encoding_rs::{Encoding, UTF_8};
use hstreamdb_proto::parse::lines::LineEnd;
use std::cell::RefCell;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal as _, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use tokio::sync::mpsc;

/// Number of leading bytes in which a NUL byte shows that an input is not text.
const INSPECTED_BYTES: usize = 1024;
/// Maximum number of chunks queued for the producer.
const MAX_QUEUED_CHUNKS: usize = 16;

/// A file, or stdin.
#[derive(Debug)]
pub(super) struct Input {
    pub name: String,
    path: Option<PathBuf>,
    /// Size in bytes, if known.
    pub size: Option<u64>,
}

impl Input {
    /// # Errors
    /// The input cannot be read, or is a binary file.
    pub fn find(path: &Path, recipe: &RecordMapping) -> Result<Input> {
        if path.as_os_str() == "-" {
            return Ok(Input { name: "stdin".to_owned(), path: None, size: size_of_stdin() });
        }
        let name = path.display().to_string();
        let about = File::open(path).and_then(|file| file.metadata());
        let about = about.with_context(|| format!("cannot read {name}"))?;
        if about.is_dir() {
            bail!("{name} is a directory");
        }
        let input = Input { name, path: Some(path.to_owned()), size: about.is_file().then_some(about.len()) };
        if about.is_file() {
            // Check files before anything is appended. A pipe is checked later, because it can be read only once.
            let mut start = Vec::new();
            let read = input.open()?.take(INSPECTED_BYTES as u64).read_to_end(&mut start);
            read.with_context(|| format!("cannot read {}", input.name))?;
            input.check(&start, recipe).with_context(|| input.name.clone())?;
        }
        Ok(input)
    }

    /// Rejects known binary formats, unless `--format lines` was given, and NUL bytes, unless `--encoding` was.
    fn check(&self, start: &[u8], recipe: &RecordMapping) -> Result<(), InvalidInput> {
        match (binary_formats::refusal(start, self.path.as_deref()), recipe.format) {
            (_, Some(Format::File)) | (Some(_), Some(Format::Lines)) => Ok(()),
            (Some(reason), _) => Err(InvalidInput(reason)),
            (None, _) if recipe.encoding.is_none() && UTF_8.decode(start).0.contains('\0') => {
                Err(InvalidInput(format!("it {HAS_NUL}")))
            }
            (None, _) => Ok(()),
        }
    }

    /// Whether the input is a terminal.
    pub fn is_typed(&self) -> bool {
        self.path.is_none() && io::stdin().is_terminal()
    }

    pub fn format(&self, recipe: &RecordMapping) -> Format {
        recipe.format_of(self.path.as_deref())
    }

    fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        Ok(match &self.path {
            Some(path) => Box::new(File::open(path)?),
            None => Box::new(io::stdin()),
        })
    }

    fn parse(&self, recipe: &RecordMapping, outbox: &Rc<RefCell<Outbox>>) -> Result<()> {
        let format = self.format(recipe);
        outbox.borrow_mut().check =
            recipe.typing.declared.as_ref().map(|declared| Check::new(declared, format));
        let (input, profiled) = match format {
            Format::File => {
                return whole::parse(
                    Source { input: self.open()?, outbox: Rc::clone(outbox) },
                    recipe,
                    outbox,
                );
            }
            Format::Csv if recipe.typing.needs_profiles() => self.open_profiled(recipe)?,
            _ => (self.open()?, None),
        };
        let (text, decoded) = self.decode(Source { input, outbox: Rc::clone(outbox) }, recipe)?;
        match format {
            Format::Csv => rows::parse(text, decoded, recipe, profiled, outbox),
            format => parse(text, format, decoded, recipe, outbox),
        }
    }

    /// Profiles the columns of a whole file or of the start of a pipe, and returns the rewound input. Errors in the
    /// table are left to the second pass, which stores the rows before them.
    fn open_profiled(&self, recipe: &RecordMapping) -> Result<(Box<dyn Read + Send>, Option<Columns>)> {
        let profile = |input: &mut dyn Read| {
            let mut columns = None;
            let decoded = self.decode(input, recipe);
            let end = decoded.and_then(|(text, decoded)| rows::profile(text, decoded, recipe, &mut columns));
            (columns, end.is_err_and(|error| error.is::<InvalidInput>()))
        };
        let file = match &self.path {
            _ if self.size.is_none() => None,
            Some(path) => Some(File::open(path)?),
            None => stdin_as_file(),
        };
        if let Some(mut file) = file {
            let start = file.stream_position()?;
            let (columns, _) = profile(&mut file);
            file.seek(SeekFrom::Start(start))?;
            return Ok((Box::new(file), columns));
        }
        let mut pipe = Sampled::start(self.open()?)?;
        loop {
            let can_grow = pipe.grow();
            let (columns, is_useless) = profile(&mut pipe.sample());
            if !can_grow || is_useless || columns.as_ref().is_some_and(|columns| columns.observed_rows() > 0)
            {
                return Ok((Box::new(pipe), columns));
            }
        }
    }

    /// The input as UTF-8 without a byte-order mark, and the encoding that it was decoded from.
    fn decode<'a>(
        &self,
        input: impl Read + 'a,
        recipe: &RecordMapping,
    ) -> Result<(Box<dyn BufRead + 'a>, Option<&'static Encoding>)> {
        let mut bytes = BufReader::with_capacity(READ_BYTES, input);
        let start = beginning(&mut bytes)?;
        let inspected: Vec<u8> = start.iter().chain(bytes.buffer()).take(INSPECTED_BYTES).copied().collect();
        self.check(&inspected, recipe)?;
        Ok(decoding::to_utf8(start, bytes, recipe.encoding)?)
    }
}

/// Parses lines or JSON.
fn parse(
    mut text: impl BufRead,
    format: Format,
    decoded: Option<&'static Encoding>,
    recipe: &RecordMapping,
    outbox: &RefCell<Outbox>,
) -> Result<()> {
    // The first line determines the line ending. A pipe may deliver it in several reads.
    let mut first = Vec::new();
    text.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut first)?;
    let end = LineEnd::detect(&first);
    let text = first.as_slice().chain(text);
    match format {
        Format::Ndjson | Format::Json if !matches!(recipe.key, Key::Before(_)) => {
            json::parse(text, end, format, decoded, recipe, outbox)
        }
        format => lines::parse(text, end, format, decoded, recipe, outbox),
    }
}

/// Reads enough bytes to identify the format, stopping early at the end of the first line or of the input.
fn beginning(bytes: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    while start.len() < binary_formats::SIGNATURE_BYTES && !start.ends_with(b"\n") {
        let Some(next) = bytes.fill_buf()?.first().copied() else { break };
        bytes.consume(1);
        start.push(next);
    }
    Ok(start)
}

/// A reader that flushes the records parsed so far to the producer before each read.
struct Source {
    input: Box<dyn Read>,
    outbox: Rc<RefCell<Outbox>>,
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.outbox.borrow_mut().send()?;
        let read = self.input.read(buffer)?;
        self.outbox.borrow_mut().count(read);
        Ok(read)
    }
}

/// Reads the inputs in order on a new thread. The thread may outlive the command, because a read of stdin cannot be
/// interrupted.
///
/// # Errors
/// The thread cannot be spawned.
pub(super) fn read(
    inputs: Vec<Input>,
    recipe: RecordMapping,
    annotations: Annotations,
) -> Result<mpsc::Receiver<Chunk>> {
    let (pieces, receiver) = mpsc::channel(MAX_QUEUED_CHUNKS);
    std::thread::Builder::new().name("input".to_owned()).spawn(move || {
        for input in inputs {
            let outbox = Outbox::new(&input.name, pieces.clone(), recipe.wanted.clone());
            let outbox = Rc::new(RefCell::new(outbox.with_annotations(annotations.clone())));
            let failure = input.parse(&recipe, &outbox).err();
            let failed = failure.is_some();
            let is_useless = failure.as_ref().is_some_and(Error::is::<InvalidInput>);
            outbox.borrow_mut().finish(failure.map(|error| format!("{error:#}")), is_useless);
            if failed {
                break;
            }
        }
    })?;
    Ok(receiver)
}

fn size_of_stdin() -> Option<u64> {
    let about = stdin_as_file()?.metadata().ok()?;
    about.is_file().then_some(about.len())
}

#[cfg(unix)]
fn stdin_as_file() -> Option<File> {
    use std::os::fd::AsFd as _;
    io::stdin().as_fd().try_clone_to_owned().ok().map(File::from)
}

#[cfg(not(unix))]
fn stdin_as_file() -> Option<File> {
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_prefix_is_collected_from_single_byte_reads() {
        for (bytes, begins) in [
            (&b"\xff\xfea\0b\0"[..], &b"\xff\xfea\0b\0"[..]),
            (b"a\nbcd", b"a\n"),
            (b"a", b"a"),
            (b"PK\x03\x04 and what else is in such a file", b"PK\x03\x04 and what el"),
        ] {
            let mut input = BufReader::with_capacity(1, bytes);
            assert_eq!(beginning(&mut input).unwrap(), begins);
            let mut rest = Vec::new();
            input.read_to_end(&mut rest).unwrap();
            assert_eq!([begins, &rest].concat(), bytes);
        }
    }
}
