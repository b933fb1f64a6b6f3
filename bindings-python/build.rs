//! Adds the linker arguments for a Python extension module.
//!
//! On macOS, Python's symbols are resolved at load time. maturin passes these arguments itself; plain cargo does not.

fn main() {
    pyo3_build_config::add_extension_module_link_args();
}
