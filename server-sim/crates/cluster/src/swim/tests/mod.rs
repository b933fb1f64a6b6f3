//! Membership in virtual time.

mod encodings;
mod formulas;
mod health;
mod hostile;
mod measure;
mod releases;
mod returning;
mod scenarios;
mod schedules;
