//! Arrays, `int2vector` and `oidvector`. SQL holds them as JSON arrays.

use super::buffer::{NULL, begin_sized, end_sized, escape, put, take};
use super::input::{Decoder, Refusal, excerpt};
use super::{Base, Format, PgType, Style, output};
use crate::error::{Error, Result, code};
use bytes::BytesMut;
use hstreamdb_proto::sql_value::{Value, json};

/// PostgreSQL's limit.
const MAX_DIMENSIONS: usize = 6;

/// The form of one array.
struct Shape {
    element: PgType,
    format: Format,
    /// A vector counts from 0, and its text has only spaces between the elements.
    is_vector: bool,
    max_dimensions: usize,
    dimensions: usize,
    lengths: [usize; MAX_DIMENSIONS],
}

impl Shape {
    fn new(pg_type: PgType, format: Format) -> Shape {
        let vector = pg_type.base.vector_element().filter(|_| pg_type.levels == 0);
        let max_dimensions = match pg_type.base {
            // The elements can be arrays too, so only the type tells where they begin.
            Base::Json | Base::Jsonb | Base::Int2Vector | Base::OidVector => {
                usize::from(pg_type.levels).clamp(1, MAX_DIMENSIONS)
            }
            _ => MAX_DIMENSIONS,
        };
        let element = vector.map_or(PgType { levels: 0, ..pg_type }, PgType::of);
        let is_vector = vector.is_some();
        let lengths = [0; MAX_DIMENSIONS];
        Shape { element, format, is_vector, max_dimensions, dimensions: 0, lengths }
    }

    fn lengths(&self) -> &[usize] {
        &self.lengths[..self.dimensions]
    }

    fn lower_bound(&self) -> u32 {
        (!self.is_vector).into()
    }

    /// Writes one level of an array, and returns whether it has a NULL.
    fn write(&self, array: &str, depth: usize, style: &Style, out: &mut BytesMut) -> Result<bool> {
        let [open, separator, close] = match self.format {
            Format::Binary => ["", "", ""],
            Format::Text if self.is_vector => ["", " ", ""],
            Format::Text => ["{", ",", "}"],
        };
        let ragged = || {
            Error::new(
                code::DATATYPE_MISMATCH,
                "multidimensional arrays must have sub-arrays with matching dimensions",
            )
            .with_hint("Cast the column to jsonb.")
        };
        let mut count = 0;
        let mut has_null = false;
        put(out, open);
        for element in json::elements(array) {
            put(out, if count == 0 { "" } else { separator });
            count += 1;
            if depth + 1 == self.dimensions {
                let value = Value::of_json(element).ok_or_else(ragged)?;
                has_null |= value.is_null();
                self.write_element(&value, style, out)?;
            } else if element.starts_with('[') {
                has_null |= self.write(element, depth + 1, style, out)?;
            } else {
                return Err(ragged());
            }
        }
        put(out, close);
        if count == self.lengths[depth] { Ok(has_null) } else { Err(ragged()) }
    }

    fn write_element(&self, value: &Value<'_>, style: &Style, out: &mut BytesMut) -> Result<()> {
        let is_binary = self.format == Format::Binary;
        if value.is_null() {
            put(out, if is_binary { NULL } else { *b"NULL" });
            return Ok(());
        }
        let start = if is_binary { begin_sized(out) } else { out.len() };
        output::write(self.element, self.format, value, style, out)?;
        let text = &out[start..];
        let is_special = |byte: &u8| matches!(byte, b'{' | b'}' | b',' | b'"' | b'\\') || is_space(byte);
        if is_binary {
            end_sized(out, start);
        } else if text.is_empty() || text.eq_ignore_ascii_case(b"NULL") || text.iter().any(is_special) {
            escape(out, start, b"\"", |byte| matches!(byte, b'"' | b'\\').then_some([b'\\', byte]));
        }
        Ok(())
    }
}

fn is_space(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

pub(super) fn write(
    pg_type: PgType,
    format: Format,
    value: &Value<'_>,
    style: &Style,
    out: &mut BytesMut,
) -> Result<()> {
    let array = match value {
        Value::Json(array) if array.starts_with('[') => &**array,
        _ => return Err(output::misfit(pg_type, value)),
    };
    let mut shape = Shape::new(pg_type, format);
    let mut first = array;
    while first.starts_with('[') && shape.dimensions < shape.max_dimensions {
        shape.lengths[shape.dimensions] = json::elements(first).count();
        shape.dimensions += 1;
        first = json::elements(first).next().unwrap_or_default();
    }
    // An array without elements has no dimensions.
    let start = out.len();
    let is_empty = first.is_empty() && !shape.is_vector;
    if format == Format::Binary {
        let lengths = if is_empty { &[] } else { shape.lengths() };
        put(out, [lengths.len() as u32, 0, shape.element.oid()].map(u32::to_be_bytes).as_flattened());
        for length in lengths {
            put(out, [*length as u32, shape.lower_bound()].map(u32::to_be_bytes).as_flattened());
        }
    }
    let has_null = shape.write(array, 0, style, out)?;
    if format == Format::Binary {
        out[start + 7] = has_null.into();
    } else if is_empty {
        out.truncate(start);
        put(out, "{}");
    }
    Ok(())
}

pub(super) fn read(
    decoder: &Decoder,
    pg_type: PgType,
    format: Format,
    bytes: &[u8],
) -> Result<Value<'static>> {
    let shape = Shape::new(pg_type, format);
    let mut parser = Parser { decoder, shape, rest: bytes, json: String::new(), error: None };
    let parsed = match format {
        Format::Binary => parser.binary(),
        Format::Text if parser.shape.is_vector => parser.vector(),
        Format::Text => parser.text(),
    };
    match (parsed, parser.error) {
        (Some(()), _) if parser.rest.is_empty() => Ok(Value::Json(parser.json.into())),
        (_, Some(error)) => Err(error),
        _ if format == Format::Binary => Err(Refusal::Malformed.error(pg_type, format, bytes)),
        _ => Err(Error::new(
            code::INVALID_TEXT_REPRESENTATION,
            format!("malformed array literal: {}", excerpt(bytes)),
        )),
    }
}

/// Converts an array to JSON. Methods return `None` if it is malformed, or after they have set `error`.
struct Parser<'a> {
    decoder: &'a Decoder,
    shape: Shape,
    rest: &'a [u8],
    json: String,
    error: Option<Error>,
}

impl Parser<'_> {
    fn fail(&mut self, error: Error) -> Option<()> {
        self.error = Some(error);
        None
    }

    fn refuse_bounds(&mut self) -> Option<()> {
        self.fail(Error::new(code::FEATURE_NOT_SUPPORTED, "arrays with their own bounds are not supported"))
    }

    fn set_dimensions(&mut self, dimensions: usize) -> Option<()> {
        let max = self.shape.max_dimensions;
        if dimensions > max {
            let message =
                format!("number of array dimensions ({dimensions}) exceeds the maximum allowed ({max})");
            return self.fail(Error::new(code::PROGRAM_LIMIT_EXCEEDED, message));
        }
        self.shape.dimensions = dimensions;
        Some(())
    }

    fn element(&mut self, bytes: Option<&[u8]>) -> Option<()> {
        let Shape { element, format, .. } = self.shape;
        match bytes.map_or(Ok(Value::Null), |bytes| self.decoder.column(element, format, bytes)) {
            Ok(value) => value.write_json(&mut self.json),
            Err(error) => return self.fail(error),
        }
        Some(())
    }

    fn word(&mut self) -> Option<u32> {
        take(&mut self.rest).map(u32::from_be_bytes)
    }

    fn binary(&mut self) -> Option<()> {
        let dimensions = self.word()?;
        let _has_null = self.word().filter(|flags| *flags <= 1)?;
        let oid = self.word()?;
        if oid != self.shape.element.oid() {
            let message =
                format!("binary data has array element type {oid} instead of {}", self.shape.element);
            return self.fail(Error::new(code::DATATYPE_MISMATCH, message));
        }
        self.set_dimensions(dimensions as usize)?;
        for depth in 0..self.shape.dimensions {
            self.shape.lengths[depth] = self.word()? as usize;
            if self.word()? != self.shape.lower_bound() && self.shape.lengths[depth] > 0 {
                return self.refuse_bounds();
            }
        }
        // Otherwise each step of the loops consumes input, which bounds them.
        if self.shape.lengths().contains(&0) {
            self.shape.lengths[0] = 0;
        }
        self.binary_level(0)
    }

    fn binary_level(&mut self, depth: usize) -> Option<()> {
        self.json.push('[');
        for index in 0..self.shape.lengths[depth] {
            self.json.push_str(if index == 0 { "" } else { "," });
            if depth + 1 < self.shape.dimensions {
                self.binary_level(depth + 1)?;
                continue;
            }
            let bytes = match self.word()? {
                u32::MAX => None,
                length => Some(self.rest.split_off(..length as usize)?),
            };
            self.element(bytes)?;
        }
        self.json.push(']');
        Some(())
    }

    fn vector(&mut self) -> Option<()> {
        let numbers = std::mem::take(&mut self.rest).split(is_space).filter(|number| !number.is_empty());
        self.json.push('[');
        for (index, number) in numbers.enumerate() {
            self.json.push_str(if index == 0 { "" } else { "," });
            self.element(Some(number))?;
        }
        self.json.push(']');
        Some(())
    }

    fn text(&mut self) -> Option<()> {
        if self.rest.starts_with(b"[") && self.rest.windows(2).any(|pair| pair == b"]=") {
            return self.refuse_bounds();
        }
        let marks = self.rest.iter().filter(|byte| !is_space(byte));
        let dimensions = marks.clone().take_while(|byte| **byte == b'{').count();
        let is_empty = marks.clone().nth(dimensions) == Some(&b'}');
        self.set_dimensions(dimensions)?;
        self.shape.lengths = [usize::MAX; MAX_DIMENSIONS];
        self.text_level(0, &mut Vec::new())?;
        self.skip_spaces();
        if is_empty {
            self.json.replace_range(.., "[]");
        }
        Some(())
    }

    fn text_level(&mut self, depth: usize, scratch: &mut Vec<u8>) -> Option<()> {
        self.mark(b'{')?;
        self.json.push('[');
        let mut count = 0;
        while self.mark(b'}').is_none() {
            if count > 0 {
                self.mark(b',')?;
                self.json.push(',');
            }
            count += 1;
            match depth + 1 < self.shape.dimensions {
                true => self.text_level(depth + 1, scratch)?,
                false => self.text_element(scratch)?,
            }
        }
        self.json.push(']');
        [usize::MAX, count].contains(&std::mem::replace(&mut self.shape.lengths[depth], count)).then_some(())
    }

    fn text_element(&mut self, text: &mut Vec<u8>) -> Option<()> {
        text.clear();
        let is_quoted = self.mark(b'"').is_some();
        // `end` leaves out the spaces that follow an unquoted element.
        let mut end = 0;
        let mut is_literal = is_quoted;
        while is_quoted || !matches!(self.rest.first()?, b',' | b'}') {
            let byte = self.rest.split_off_first()?;
            match byte {
                b'"' if is_quoted => break,
                b'"' | b'{' if !is_quoted => return None,
                b'\\' => {
                    text.push(*self.rest.split_off_first()?);
                    is_literal = true;
                }
                _ => text.push(*byte),
            }
            if is_quoted || !is_space(byte) {
                end = text.len();
            }
        }
        let text = Some(&text[..end]).filter(|text| is_quoted || !text.is_empty())?;
        self.element((is_literal || !text.eq_ignore_ascii_case(b"NULL")).then_some(text))
    }

    /// Skips spaces, and then this byte.
    fn mark(&mut self, byte: u8) -> Option<()> {
        self.skip_spaces();
        self.rest = self.rest.strip_prefix(&[byte])?;
        Some(())
    }

    fn skip_spaces(&mut self) {
        self.rest = &self.rest[self.rest.iter().take_while(|byte| is_space(byte)).count()..];
    }
}
