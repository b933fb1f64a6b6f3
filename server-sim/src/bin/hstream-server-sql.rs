//! An alias of `hstream-server`, kept for scripts from releases in which only this program had SQL.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    hstream_server::program::main()
}
