//! Change capture from PostgreSQL.

mod changes;
mod checks;
mod database;
mod generated;
mod login;
mod positions;
mod publications;
mod slots;
mod snapshots;
mod values;
