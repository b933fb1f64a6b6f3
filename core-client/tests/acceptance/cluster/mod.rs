//! Points 7, 10, 11, 12 and 22: deadlines, errors, idle connections, discovery, options.

mod addresses;
mod calls;
mod discovery;
mod errors;
mod idle;
mod options;
mod security;
