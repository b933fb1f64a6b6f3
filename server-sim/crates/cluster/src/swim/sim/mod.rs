//! A cluster in virtual time: real memberships, a simulated network and clock, one seed for everything.

mod network;
mod script;
mod world;

pub use script::Op;
pub use world::{World, address_of, id_of, member};
