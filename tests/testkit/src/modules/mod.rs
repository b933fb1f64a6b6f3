//! Checks that the modules of a crate depend on each other in one direction.

mod source;

pub use source::{Source, sources};

/// Returns the names in the first column of the table in a module's documentation, or in a comment of a public crate.
fn documented_order(text: &str) -> Vec<&str> {
    let cells = text
        .lines()
        .filter_map(|line| line.strip_prefix("//! |").or(line.strip_prefix("// |"))?.split('|').next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect()
}

/// Checks the children of the module `parent`, which is empty for the crate root. Returns one line per violation.
///
/// The first column of the table in the parent's documentation must list each child. Within the parent, a child may use
/// only the names that are listed before it, so a re-export cannot hide a dependency.
pub fn order_violations(sources: &[Source], parent: &[&str]) -> Vec<String> {
    let parent: Vec<String> = parent.iter().map(|name| (*name).to_owned()).collect();
    let Some(table) = sources.iter().find(|source| source.module == parent) else {
        return vec![format!("module {} does not exist", parent.join("::"))];
    };
    let order = documented_order(&table.text);
    let rank = |name: &String| order.iter().position(|listed| listed == name);
    let stale = order.iter().filter(|name| !table.names(name));
    let mut violations: Vec<String> =
        stale.map(|name| format!("{name} is listed, but does not exist")).collect();
    for source in sources {
        let Some([child, ..]) = source.module.strip_prefix(parent.as_slice()) else { continue };
        let Some(own) = rank(child) else {
            violations.push(format!("{child} is missing from the table in {}", table.file.display()));
            continue;
        };
        for path in &source.paths {
            let Some(rest) = path.strip_prefix(parent.as_slice()) else { continue };
            if rest.first().and_then(rank).is_none_or(|used| used > own) {
                violations.push(format!("{} uses crate::{}", source.file.display(), path.join("::")));
            }
        }
    }
    violations.dedup();
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "//! | `low`, `high` | `other` |\nmod low; mod high; pub use high::Exported;";

    /// Counts the violations of a crate that has `code` in `low::inner`.
    fn violations(root: &str, code: &str) -> usize {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("low")).unwrap();
        for (file, text) in [
            ("lib.rs", root),
            ("high.rs", "use crate::low::inner;"),
            ("low/mod.rs", "pub(crate) mod inner;"),
            ("low/inner.rs", code),
        ] {
            std::fs::write(folder.path().join(file), text).unwrap();
        }
        order_violations(&sources(folder.path()), &[]).len()
    }

    #[test]
    fn finds_every_form_of_a_path_to_a_later_module() {
        for code in [
            "use crate::high::A;",
            "use crate::{low::{self, A}, high as other};",
            "use super::super::high;",
            "use super::{A, super::high};",
            "use crate::Exported;",
            "use crate::*;",
            "use crate as root;",
            "fn f(a: Vec<crate::high::A>) {}",
            "fn f() { crate::low::g::<crate::high::A>() }",
            "fn f() { println!(\"{}\", crate::high::A) }",
            "mod nested { use super::super::super::high; }",
            "#[cfg(test)] mod tests {} use crate::high;",
            "#[cfg(not(test))] use crate::high;",
        ] {
            assert_eq!(violations(ROOT, code), 1, "{code}");
        }
    }

    #[test]
    fn ignores_comments_strings_visibility_and_tests() {
        for code in [
            "/// [`crate::high`]\npub(crate) const A: &str = \"crate::high\";",
            "mod nested { use super::super::high; }",
            "#[cfg(test)] mod tests { use crate::high; }",
            "#[cfg(all(test, unix))] mod tests;",
        ] {
            assert_eq!(violations(ROOT, code), 0, "{code}");
        }
    }

    #[test]
    fn the_table_lists_exactly_the_existing_modules() {
        assert_eq!(violations(&ROOT.replace(", `high`", ""), ""), 1);
        assert_eq!(violations(&ROOT.replace("`high`", "`high`, `gone`"), ""), 1);
    }
}
