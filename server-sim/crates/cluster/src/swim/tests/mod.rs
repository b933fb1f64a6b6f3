//! Membership tests in virtual time.

mod encodings;
mod formulas;
mod health;
mod hostile;
mod measure;
mod rejoin;
mod releases;
mod scenarios;
mod schedules;
