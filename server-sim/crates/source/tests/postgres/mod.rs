//! Change capture from PostgreSQL.

mod changes;
mod checks;
mod database;
mod generated;
mod login;
mod migrations;
mod positions;
mod publications;
mod slots;
mod snapshots;
mod tables;
mod values;
