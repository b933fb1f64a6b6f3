//! Generates the JSON text of random values.

use super::format::Format;
use rand::{Rng, distr::Alphanumeric, seq::IndexedRandom as _};
use std::{io::Write as _, ops::RangeInclusive};

/// A set of JSON values. Its ranges and lists of alternatives are never empty.
#[derive(Debug)]
pub enum Shape {
    /// JSON text.
    Constant(String),
    AnyOf(Vec<Shape>),
    /// The product of `step` and one of `factors`.
    Integer {
        factors: RangeInclusive<i128>,
        step: i128,
    },
    Number(RangeInclusive<f64>),
    /// Letters and digits, with a length in the range.
    Text(RangeInclusive<usize>),
    Formatted(Format),
    Array {
        item: Box<Shape>,
        lengths: RangeInclusive<usize>,
    },
    /// The names are JSON text.
    Object(Vec<(String, Shape)>),
}

impl Shape {
    /// Appends a random value.
    pub fn write(&self, random: &mut impl Rng, text: &mut Vec<u8>) {
        match self {
            Shape::Constant(value) => text.extend_from_slice(value.as_bytes()),
            Shape::AnyOf(shapes) => {
                if let Some(shape) = shapes.choose(random) {
                    shape.write(random, text);
                }
            }
            Shape::Integer { factors, step } => {
                let _ = write!(text, "{}", random.random_range(factors.clone()) * step);
            }
            Shape::Number(range) => {
                // The width of the range may overflow, so this interpolates between its ends.
                let low = *range.start();
                let high = *range.end();
                let share = random.random::<f64>();
                let _ = serde_json::to_writer(text, &(low * (1.0 - share) + high * share).clamp(low, high));
            }
            Shape::Text(lengths) => {
                text.push(b'"');
                let length = random.random_range(lengths.clone());
                text.extend((0..length).map(|_| random.sample(Alphanumeric)));
                text.push(b'"');
            }
            Shape::Formatted(format) => {
                text.push(b'"');
                format.write(random, text);
                text.push(b'"');
            }
            Shape::Array { item, lengths } => {
                text.push(b'[');
                for index in 0..random.random_range(lengths.clone()) {
                    if index > 0 {
                        text.push(b',');
                    }
                    item.write(random, text);
                }
                text.push(b']');
            }
            Shape::Object(fields) => {
                text.push(b'{');
                for (index, (name, shape)) in fields.iter().enumerate() {
                    if index > 0 {
                        text.push(b',');
                    }
                    text.extend_from_slice(name.as_bytes());
                    text.push(b':');
                    shape.write(random, text);
                }
                text.push(b'}');
            }
        }
    }

    /// Returns an upper bound for the size of a value's text.
    pub fn max_bytes(&self) -> usize {
        let content = match self {
            Shape::Constant(value) => value.len(),
            Shape::AnyOf(shapes) => shapes.iter().map(Shape::max_bytes).max().unwrap_or(0),
            Shape::Integer { .. } | Shape::Number(_) => 24,
            Shape::Text(lengths) => *lengths.end(),
            Shape::Formatted(_) => Format::MAX_LENGTH,
            Shape::Array { item, lengths } => item.max_bytes().saturating_mul(*lengths.end()),
            Shape::Object(fields) => {
                let sizes =
                    fields.iter().map(|(name, shape)| shape.max_bytes().saturating_add(name.len() + 1));
                sizes.fold(0, usize::saturating_add)
            }
        };
        // Quotes or brackets, and a comma.
        content.saturating_add(3)
    }
}
