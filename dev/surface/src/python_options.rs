//! Generates the types of Python's keyword options, with which type checkers find a wrong name or value.

use crate::{
    node::POLLED,
    option_groups::{group, of_scope, unlisted},
    output::GeneratedFile,
};
use hstreamdb::bindings::{AppendOptions, OptionKind, OptionScope, OptionSpec};
use std::fmt::Write as _;

const HEAD: &str = r#""""Types of the keyword options, for type checkers only. `None` selects the default."""

from datetime import timedelta
from os import PathLike
from typing import Mapping, Union

from typing_extensions import Literal, TypedDict

from ._native import Offset, StreamPosition
"#;

pub fn file() -> GeneratedFile {
    let mut file = HEAD.to_owned();
    for option in of_scope(OptionScope::Handler).filter(|option| option.name == "on_error") {
        let _ = writeln!(file, "\nFailureAction = {}", option_type(option));
    }
    let mut class = |name: &str, options: &mut dyn Iterator<Item = &'static OptionSpec>| {
        let _ = writeln!(file, "\nclass {name}(TypedDict, total=False):");
        let mut last = None;
        for option in options {
            if let Some(heading) = group(option)
                && last.replace(heading) != Some(heading)
            {
                let _ = writeln!(file, "    # {heading}");
            }
            let _ = writeln!(file, "    {}: Union[{}, None]", keyword(option), option_type(option));
        }
    };
    // `url` is an argument of `connect`.
    let of_client = of_scope(OptionScope::Client).filter(|option| option.name != "url");
    class("ClientOptions", &mut of_client.chain(unlisted(OptionScope::Client)));
    class("ProducerOptions", &mut of_scope(OptionScope::Producer));
    class(
        "AppendOptions",
        &mut of_scope(OptionScope::Producer).filter(|option| AppendOptions::NAMES.contains(&option.name)),
    );
    class("ConsumerOptions", &mut of_scope(OptionScope::Consumer));
    class("HandlerOptions", &mut of_scope(OptionScope::Handler));
    class("ReaderOptions", &mut of_scope(OptionScope::Reader).filter(|option| option.name != "reader_id"));
    for scope in [OptionScope::Reader, OptionScope::Stream, OptionScope::Subscription] {
        class(class_of_call(scope), &mut of_call(scope));
    }
    GeneratedFile::new("bindings-python/python/hstreamdb/_options.pyi", &file)
}

/// Returns the options of a management call. For the reader scope, only those of a polled reader.
pub fn of_call(scope: OptionScope) -> impl Iterator<Item = &'static OptionSpec> {
    of_scope(scope).filter(move |option| scope != OptionScope::Reader || POLLED.contains(&option.name))
}

/// Returns the name of the class for [`of_call`].
pub fn class_of_call(scope: OptionScope) -> &'static str {
    match scope {
        OptionScope::Reader => "PolledReaderOptions",
        OptionScope::Stream => "StreamOptions",
        OptionScope::Subscription => "SubscriptionOptions",
        other => panic!("no management call takes the options of {other:?}"),
    }
}

/// Returns the name of an option as a keyword argument. `from` is reserved.
pub fn keyword(option: &OptionSpec) -> &'static str {
    match option.name {
        "from" => "from_",
        name => name,
    }
}

/// Whether an integer of this name is a duration. The extension's `durations.rs` converts by the same suffixes.
pub fn is_duration(name: &str) -> bool {
    name.ends_with("_ms") || name.ends_with("_secs")
}

/// Renders the type that has exactly these words.
pub fn one_of(words: &[&str]) -> String {
    format!("Literal{words:?}")
}

/// Renders the types of an option's values, separated by commas.
fn option_type(option: &OptionSpec) -> String {
    let name = option.name;
    assert_eq!(is_duration(name), option.unit.ends_with("seconds"), "the name {name} must end in its unit");
    match option.kind {
        OptionKind::Bool => "bool",
        OptionKind::Integer { .. } if is_duration(name) => "int, timedelta",
        OptionKind::Integer { .. } => "int",
        OptionKind::Number => "float",
        OptionKind::Text if name == "from" => "Offset, StreamPosition",
        OptionKind::Text if name == "until" => "Offset",
        OptionKind::Text if name.ends_with("_path") => "str, PathLike[str]",
        OptionKind::Text => "str",
        OptionKind::Choice(words) => return one_of(words),
        OptionKind::Bytes => "bytes, str",
        OptionKind::TextMap => "Mapping[str, str]",
    }
    .to_owned()
}
