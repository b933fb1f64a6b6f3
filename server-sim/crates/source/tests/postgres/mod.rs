//! Change capture from PostgreSQL.

mod blocking;
mod changes;
mod checks;
mod database;
mod generated;
mod in_place;
mod login;
mod migrations;
mod positions;
mod publications;
mod slots;
mod snapshots;
mod tables;
mod values;
