//! Adds the linker arguments for a Python extension module, and `Py_GIL_DISABLED` for a free-threaded build.
//!
//! On macOS, Python's symbols are resolved at load time. maturin passes these arguments itself; plain cargo does not.

fn main() {
    // Otherwise a change to any file of this folder, such as a Python test, compiles the extension again.
    println!("cargo:rerun-if-changed=build.rs");
    pyo3_build_config::use_pyo3_cfgs();
    pyo3_build_config::add_extension_module_link_args();
}
