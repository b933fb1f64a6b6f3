//! Converts between records and Arrow columns, and exchanges them through the Arrow C stream interface.
//!
//! Reading: `source` pulls batches, `tokens` and `value` decode them, `declared`, or else `sample` and `inference`,
//! find the schema, and `column` builds the arrays that `export` and `stream` hand out.
//! Appending: `import` pulls batches, `row_encoder` encodes their rows, `fitting` checks them, and `append` posts them.

mod append;
mod capsule;
mod cells;
mod chunk;
mod column;
mod declared;
mod export;
mod extensions;
mod field_index;
mod fitting;
mod fixed_width;
mod import;
mod inference;
mod mismatch;
mod period;
mod row_encoder;
mod sample;
mod scalar;
mod source;
mod stream;
mod tokens;
mod value;
mod waiting;

pub use append::TableAppend;
pub use export::{TableExport, TableOptions};
pub use fitting::FitRequest;
pub use sample::SampleSize;
pub use source::Origin;
