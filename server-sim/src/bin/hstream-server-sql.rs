//! Another name for `hstream-server`, for scripts that were written when only this program had SQL.

fn main() -> std::process::ExitCode {
    hstream_server::program::main()
}
