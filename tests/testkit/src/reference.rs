//! Generates pages of the reference from the definitions of command lines.

use clap::{Arg, ArgAction};
use std::path::Path;

/// Checks a generated page, given by its path from the repository's root.
///
/// # Panics
/// The page differed from `text`. It has been rewritten then.
pub fn assert_up_to_date(page: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(page);
    if std::fs::read_to_string(&path).unwrap_or_default() != text {
        std::fs::write(&path, text).unwrap();
        panic!("{page} was outdated and has been regenerated: commit it");
    }
}

/// Returns a table of the arguments that `--help` shows, followed by an empty line. Without any, the text is empty.
pub fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: String = arguments.filter(|argument| !argument.is_hide_set()).map(row).collect();
    if rows.is_empty() {
        return rows;
    }
    format!("| Argument | Default | Description |\n| --- | --- | --- |\n{rows}\n")
}

/// Converts a help text to one line of Markdown that ends with a full stop.
pub fn sentence(help: &str) -> String {
    format!("{}.", markdown(help.trim_end().trim_end_matches('.')))
}

fn row(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let help = help.map(ToString::to_string).unwrap_or_default();
    // A default that other settings can change is in the help, so that the parser does not fill it in.
    let (help, stated_default) = help.split_once("[default: ").unwrap_or((help.as_str(), ""));
    let (stated_default, rest) = stated_default.split_once(']').unwrap_or_default();

    let mut description = vec![sentence(&format!("{help}{rest}"))];
    for value in argument.get_possible_values() {
        if let Some(help) = value.get_help().filter(|_| !value.is_hide_set()) {
            description.push(format!("`{}`: {}", value.get_name(), sentence(&help.to_string())));
        }
    }
    if let Some(variable) = argument.get_env() {
        description.push(format!("Variable: `{}`.", variable.to_string_lossy()));
    }
    let default = match argument.get_default_values().first() {
        Some(value) => format!("`{}`", value.to_string_lossy()),
        None if argument.is_required_set() => "required".to_owned(),
        None => markdown(stated_default),
    };
    let cells = [spellings(argument), default, description.join(" ")];
    format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
}

/// Returns the ways to write an argument, such as `-p`, `--port PORT`.
fn spellings(argument: &Arg) -> String {
    let shorts = argument.get_short_and_visible_aliases().unwrap_or_default();
    let longs = argument.get_long_and_visible_aliases().unwrap_or_default();
    let mut names: Vec<String> = shorts.iter().map(|short| format!("-{short}")).collect();
    names.extend(longs.iter().map(|long| format!("--{long}")));
    if argument.get_action().takes_values() {
        let value = placeholder(argument);
        match names.last_mut() {
            Some(name) => *name = format!("{name} {value}"),
            None if matches!(argument.get_action(), ArgAction::Append) => names.push(format!("{value}...")),
            None => names.push(value),
        }
    }
    format!("`{}`", names.join("`, `"))
}

/// Returns the choices of a value or else its name, in brackets if it can be left out.
fn placeholder(argument: &Arg) -> String {
    let values = argument.get_possible_values();
    let choices: Vec<&str> =
        values.iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()).collect();
    let text = match argument.get_value_names() {
        Some([name, ..]) if choices.is_empty() => name.to_string(),
        _ => choices.join("|"),
    };
    if argument.get_num_args().is_some_and(|range| range.min_values() == 0) {
        return format!("[{text}]");
    }
    text
}

/// Marks flags as code, and escapes the characters that Markdown would interpret outside code.
fn markdown(help: &str) -> String {
    let mut is_in_code = false;
    let mut words = Vec::new();
    for word in help.split_whitespace() {
        if is_in_code || word.contains('`') {
            is_in_code ^= word.matches('`').count() % 2 == 1;
            words.push(word.to_owned());
        } else if word.starts_with("--") {
            let flag = word.trim_end_matches([',', ';', ':', '.', ')']);
            words.push(format!("`{flag}`{}", &word[flag.len()..]));
        } else {
            words.push(word.replace('\\', "\\\\").replace('*', "\\*").replace('<', "\\<"));
        }
    }
    words.join(" ")
}
