//! The program as a runtime sees it: started as a process, over pipes, with real databases.

mod errors;
mod files;
mod kills;
mod modes;
mod rejected;
mod support;
mod tables;
