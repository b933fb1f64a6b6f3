//! `INSERT`, `UPDATE`, `DELETE`, `TRUNCATE` and `COPY … FROM`.

mod changes;
mod copy;
mod stream_target;
mod table_target;
mod target;

pub(super) use changes::{changes_rows, run_many};
pub(super) use copy::copy_in;
