//! Tests of both metadata stores: their common contract, and the faults that only a remote store has.

mod checks;
mod contract;
mod engines;
mod faults;
mod leases;
mod peers;
