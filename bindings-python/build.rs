//! On macOS an extension module leaves Python's symbols to the interpreter that loads it. maturin passes these linker arguments by itself;
//! plain cargo does not.

fn main() {
    pyo3_build_config::add_extension_module_link_args();
}
