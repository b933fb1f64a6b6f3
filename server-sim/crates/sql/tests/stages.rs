//! Checks that the stages of the crate depend on each other in one direction.

use std::fs;
use std::path::{Path, PathBuf};

/// The stages, in the order of the table in `lib.rs`.
fn stages() -> Vec<&'static str> {
    let rows = include_str!("../src/lib.rs").lines().filter_map(|line| line.strip_prefix("//! | `"));
    rows.filter_map(|row| row.split('`').next()).collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

/// The files below a path, without those of tests. Tests may use any stage.
fn source_files(path: PathBuf) -> Vec<PathBuf> {
    match path {
        path if path.with_extension("").to_string_lossy().ends_with("tests") => Vec::new(),
        path if path.is_dir() => entries(&path).flat_map(source_files).collect(),
        path => vec![path],
    }
}

#[test]
fn every_module_belongs_to_a_stage() {
    let name = |path: PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
    let mut others: Vec<_> = entries(Path::new("src")).map(name).collect();
    others.retain(|name| !stages().contains(&name.as_str()));
    others.sort();
    assert_eq!(others, ["lib.rs", "testing.rs"]);
}

#[test]
fn no_stage_imports_a_later_one() {
    let (stages, mut wrong) = (stages(), Vec::new());
    for (index, stage) in stages.iter().enumerate() {
        for file in source_files(Path::new("src").join(stage)) {
            let text = fs::read_to_string(&file).unwrap();
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
            for line in code.lines().filter(|line| !line.trim_start().starts_with("//")) {
                let is_allowed = |path: &str| stages[..=index].iter().any(|stage| path.starts_with(stage));
                if line.contains("super::super::") || !line.split("crate::").skip(1).all(is_allowed) {
                    wrong.push(format!("{}: {}", file.display(), line.trim()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "these paths must begin with crate:: and this or an earlier stage: {wrong:#?}");
}
