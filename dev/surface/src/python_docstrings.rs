//! Copies the doc comments of the Python extension into its hand-written stub file, where editors find them.

use crate::{output::GeneratedFile, text::wrap};
use anyhow::{Context as _, Result};
use hstreamdb::ErrorKind;
use std::{collections::HashMap, fs, path::Path};

const STUB: &str = "bindings-python/python/hstreamdb/_native.pyi";
/// Defines `run` and `run_records`, the only methods that are written in Python.
const HANDLERS: &str = "bindings-python/python/hstreamdb/_handlers.py";
const SOURCES: [&str; 2] = ["bindings-python/src", "bindings-python/src/client"];
const QUOTES: &str = r#"""""#;
const TEXT_WIDTH: usize = 100;

/// Lines of documentation by class and member name. The class is empty for classes and functions.
type Docs = HashMap<(String, String), Vec<String>>;

pub fn file(root: &Path) -> Result<GeneratedFile> {
    let read = |path: &Path| fs::read_to_string(path).with_context(|| format!("read {}", path.display()));
    let mut docs = Docs::new();
    for folder in SOURCES {
        for entry in fs::read_dir(root.join(folder))? {
            let path = entry?.path();
            if path.extension().is_some_and(|extension| extension == "rs") {
                collect(&read(&path)?, &mut docs);
            }
        }
    }
    for kind in ErrorKind::ALL {
        docs.insert((String::new(), kind.class_name().to_owned()), vec![kind.doc().to_owned()]);
    }
    let handlers = read(&root.join(HANDLERS))?;
    let template = handlers.split_once("\n_DOC = ").and_then(|(_, rest)| rest.split(QUOTES).nth(1));
    let template = template.with_context(|| format!("{HANDLERS} has no _DOC"))?;
    for (method, unit) in [("run", "batch"), ("run_records", "record")] {
        let lines = template.replace("%(what)s", unit).trim().lines().map(str::to_owned).collect();
        docs.insert(("ConsumerBase".to_owned(), method.to_owned()), lines);
    }
    Ok(GeneratedFile::in_part(STUB, with_docstrings(&read(&root.join(STUB))?, &docs)))
}

/// Renders a docstring as ruff formats it.
pub fn docstring(lines: &[String], indent: &str) -> String {
    let text = lines.join("\n").replace('\\', r"\\");
    let end = if lines.len() > 1 || text.ends_with('"') { "\n" } else { "" };
    let text = format!("{QUOTES}{text}{end}{QUOTES}");
    text.lines().map(|line| format!("{indent}{line}").trim_end().to_owned() + "\n").collect()
}

/// Adds the doc comments of the classes, methods and functions that a Rust source file exports to Python.
fn collect(source: &str, docs: &mut Docs) {
    let mut class = "";
    let mut comment = Vec::new();
    let mut is_exported = false;
    for line in source.lines() {
        let code = line.trim_start();
        if let Some(text) = code.strip_prefix("///") {
            comment.push(text.strip_prefix(' ').unwrap_or(text).to_owned());
        } else if ["#[pyclass", "#[pyfunction", "#[pymethods"].iter().any(|start| line.starts_with(start)) {
            is_exported = true;
        } else if line == "}" || code.is_empty() {
            class = if line == "}" { "" } else { class };
            comment.clear();
        } else if let Some(name) = name_after(line, &["impl "]) {
            class = if std::mem::take(&mut is_exported) { name } else { "" };
        } else if let Some(name) = name_after(code, &["fn ", "pub fn ", "struct ", "pub struct "]) {
            let comment = std::mem::take(&mut comment);
            if (std::mem::take(&mut is_exported) || !class.is_empty()) && !comment.is_empty() {
                docs.insert((class.to_owned(), name.to_owned()), comment);
            }
        }
    }
}

/// Returns the identifier after one of the keywords at the start of `code`.
fn name_after<'a>(code: &'a str, keywords: &[&str]) -> Option<&'a str> {
    let rest = keywords.iter().find_map(|keyword| code.strip_prefix(keyword))?;
    rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next()
}

/// Inserts or replaces the docstring of every public definition in `stub` that `docs` describes.
fn with_docstrings(stub: &str, docs: &Docs) -> String {
    let mut file = String::new();
    let mut class = "";
    let mut pending = None;
    let mut lines = stub.lines().peekable();
    let mut method = "";
    while let Some(line) = lines.next() {
        let find = |class: &str, name: &str| docs.get(&(class.to_owned(), name.to_owned()));
        if let Some(name) = name_after(line, &["class ", "def "]) {
            (class, method) = (name, "");
            pending = find("", name).filter(|_| !name.starts_with('_')).map(|text| (text, "    "));
        } else if let Some(name) = name_after(line, &["    def ", "    async def "]) {
            // `Producer` and `SyncProducer` inherit from `ProducerBase`.
            let base = format!("{}Base", class.trim_start_matches("Sync"));
            // Only the first overload has the docstring.
            let is_first = std::mem::replace(&mut method, name) != name;
            let text = find(class, name).or_else(|| find(&base, name));
            pending = text.filter(|_| is_first).map(|text| (text, "        "));
        }
        let head = line.strip_suffix(" ...").unwrap_or(line);
        let Some((text, indent)) = pending.take_if(|_| head.ends_with(':')) else {
            file.extend([line, "\n"]);
            continue;
        };
        if let Some(first) = lines.next_if(|line| line.trim_start().starts_with(QUOTES))
            && first.matches(QUOTES).count() == 1
        {
            lines.find(|line| line.ends_with(QUOTES));
        }
        file.extend([head, "\n", &docstring(&rewrapped(text), indent)]);
        if lines.peek().is_some_and(|line| !line.is_empty()) {
            file.push('\n');
        }
    }
    file
}

/// Wraps plain paragraphs to the width of a docstring. Lists and examples keep their lines.
fn rewrapped(lines: &[String]) -> Vec<String> {
    let paragraphs = lines.split(String::is_empty).map(|paragraph| {
        let is_plain =
            !paragraph.iter().any(|line| line.starts_with([' ', '-', '>']) || line.starts_with("```"));
        if is_plain { wrap(&paragraph.join(" "), TEXT_WIDTH) } else { paragraph.to_vec() }
    });
    paragraphs.collect::<Vec<_>>().join(&String::new())
}
