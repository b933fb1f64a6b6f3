//! Generates the Python management methods with their docstrings, their stubs, and their result classes.

use crate::{
    node::structs,
    output::GeneratedFile,
    python_docstrings::docstring,
    python_options::{class_of_call, is_duration, keyword, of_call, one_of},
    text::{lines, wrap},
};
use hstreamdb::bindings::{
    ArgumentKind, ArgumentSpec, CallSpec, FieldSpec, OptionKind, OptionScope, OptionSpec, Shape, StructSpec,
    call_table,
};
use std::fmt::Write as _;

/// Line widths of rustfmt and ruff.
const RUST_WIDTH: usize = 110;
const PYTHON_WIDTH: usize = 120;
/// Width of a docstring in `help()`.
const TEXT_WIDTH: usize = 100;

/// Results that differ from the core's table for compatibility: call, type and description. The binding's `result_of`
/// builds them.
const RESULTS: &[(&str, &str, &str)] = &[
    (
        "get_subscription",
        "Tuple[resources.Subscription, Dict[int, int]]",
        "with the subscription and, for each shard, the batch up to which all records are acknowledged",
    ),
    ("trim_shards", "Dict[int, RecordId]", "by shard"),
];

/// Hand-written classes, whose fields differ from the core's table for compatibility.
const BY_HAND: &[&str] = &["Shard", "Stream", "Subscription"];

/// Released tuples that have gained fields, each with its length. Programs unpack them, so later fields are attributes.
const TUPLE_LENGTHS: &[(&str, usize)] = &[
    ("QueueInfo", 10),
    ("StreamHolder", 5),
    ("SubscriptionSettings", 3),
    ("StreamRetention", 4),
    ("StreamStorage", 4),
    ("SubscriptionPolicy", 6),
    ("BlockingRecord", 7),
    ("SubscriptionStatus", 16),
];

/// Additional members of the generated classes.
const MEMBERS: &[(&str, &str)] = &[
    (
        "Connector",
        r#"
    def __repr__(self) -> str:
        # The configuration may hold secrets.
        return "Connector(name=%r, kind=%r, target=%r, state=%r)" % (self.name, self.kind, self.target, self.state)
"#,
    ),
    (
        "ClusterStats",
        r#"
    @property
    def is_complete(self) -> bool:
        """Whether every node returned all requested statistics."""
        return not self.failures and not self.refusals
"#,
    ),
];

pub fn files() -> Vec<GeneratedFile> {
    vec![
        GeneratedFile::new("bindings-python/src/client/calls.rs", &methods()),
        GeneratedFile::new("bindings-python/src/classes.rs", &names_of_classes()),
        GeneratedFile::new("bindings-python/python/hstreamdb/_calls.pyi", &stub_file()),
        GeneratedFile::new("bindings-python/python/hstreamdb/_result_types.py", &classes()),
    ]
}

const STUBS_HEAD: &str = r#""""Signatures of the management calls. These base classes exist for type checkers only."""

from datetime import timedelta
from typing import Any, Dict, Iterable, List, Mapping, Optional, Sequence, Tuple, Union

from typing_extensions import Literal, Unpack

from . import _options, resources
from ._futures import Future
from ._native import Id, Offset, Seconds
from .record_id import RecordId
from .resources import Node
"#;

const CLASSES_HEAD: &str = r#""""Results of the management calls. `hstreamdb.resources` exports them."""

from typing import Any, Dict, List, NamedTuple, Optional, Sequence

from .errors import HStreamError
from .record_id import RecordId


def _repr_with_attributes(result: Any) -> str:
    fields = [*zip(result._fields, result), *((name, value) for name, value in vars(result).items() if value)]
    return "%s(%s)" % (type(result).__name__, ", ".join("%s=%r" % field for field in fields))


"#;

const CLASSES_TAIL: &str = r#"
# Documentation and pickles use the public module.
for _name in __all__:
    globals()[_name].__module__ = "hstreamdb.resources"
"#;

const METHODS_HEAD: &str = "\
//! Management calls.

use super::{ClientBase, call_arguments::*};
use crate::durations::Seconds;
use pyo3::prelude::*;

";

const NAMES_HEAD: &str = "\
//! Structs of the core and their classes in `hstreamdb.resources`.

pub const CLASSES: &[(&str, &str)] = &[
";

fn names_of_classes() -> String {
    let mut file = NAMES_HEAD.to_owned();
    for spec in described() {
        let _ = writeln!(file, "    ({:?}, {:?}),", spec.name, class(spec));
    }
    file.push_str("];\n");
    file
}

fn methods() -> String {
    let mut file = METHODS_HEAD.to_owned();
    file.push_str("#[allow(clippy::too_many_arguments)]\n#[pymethods]\nimpl ClientBase {\n");
    for (index, call) in call_table().iter().enumerate() {
        if index > 0 {
            file.push('\n');
        }
        for line in documentation(call) {
            let _ = writeln!(file, "{}", format!("    /// {line}").trim_end());
        }
        // The core supplies the default of an integer.
        let has_default = |argument: &ArgumentSpec| !argument.default.is_empty() && !is_integer(argument);
        let names = |argument: &ArgumentSpec| match argument.is_required {
            true => argument.name.to_owned(),
            false if has_default(argument) => format!("{} = {}", argument.name, argument.default),
            false => format!("{} = None", argument.name),
        };
        let types = |argument: &ArgumentSpec| {
            let taken = parameter(argument.kind);
            let is_optional = !argument.is_required && !has_default(argument);
            let taken = if is_optional { format!("Option<{taken}>") } else { taken.to_owned() };
            format!("{}: {taken}", argument.name)
        };
        let mut signature = parameters(call, names, "timeout = None");
        let mut parameters = parameters(call, types, "timeout: Option<Seconds>");
        parameters.retain(|part| part != "*");
        parameters.splice(0..0, ["&self".to_owned(), "py: Python<'py>".to_owned()]);
        if scope(call).is_some() {
            signature.push("**options".to_owned());
            parameters.push("options: Option<Options>".to_owned());
        }
        let _ = writeln!(file, "    #[pyo3(signature = ({}))]", signature.join(", "));
        if call.arguments.iter().any(|argument| is_integer(argument) && !argument.default.is_empty()) {
            let _ = writeln!(file, "    #[pyo3(text_signature = {:?})]", text_signature(call));
        }
        let head = format!("fn {}<'py>(", call.name);
        file.push_str(&listed(&head, &parameters, ") -> PyResult<Bound<'py, PyAny>> {", RUST_WIDTH));
        for ArgumentSpec { name, .. } in call.arguments.iter().filter(|argument| is_integer(argument)) {
            let _ = writeln!(file, "        let {name} = integer({name:?}, {name})?;");
        }
        let names: Vec<_> = call.arguments.iter().map(|argument| argument.name).collect();
        let mut body =
            format!("self.call(py, {:?}, timeout, named_values![{}])", call.name, names.join(", "));
        if 8 + body.len() > RUST_WIDTH {
            let mut values = format!("let values = named_values![{}];", names.join(", "));
            if 8 + values.len() > RUST_WIDTH {
                let names = names.join(",\n            ");
                values = format!("let values = named_values![\n            {names}\n        ];");
            }
            body = format!("{values}\n        self.call(py, {:?}, timeout, values)", call.name);
        }
        let _ = writeln!(file, "        {body}\n    }}");
    }
    file.push_str("}\n");
    file
}

/// Whether the method converts an argument itself, so that an error has its name and the core checks its range.
fn is_integer(argument: &ArgumentSpec) -> bool {
    matches!(argument.kind, ArgumentKind::Integer | ArgumentKind::Id | ArgumentKind::Count)
}

/// Renders the signature that `inspect` shows.
fn text_signature(call: &CallSpec) -> String {
    let spell = |argument: &ArgumentSpec| match (argument.is_required, argument.default) {
        (true, _) => argument.name.to_owned(),
        (false, "") => format!("{}=None", argument.name),
        (false, default) => format!("{}={}", argument.name, literal(default)),
    };
    let options = if scope(call).is_some() { ", **options" } else { "" };
    format!("($self, {}{options})", parameters(call, spell, "timeout=None").join(", "))
}

/// Returns a call's parameters in Python's order, without its options.
fn parameters(call: &CallSpec, spell: impl Fn(&ArgumentSpec) -> String, timeout: &str) -> Vec<String> {
    let of = |is_named| {
        let plain =
            call.arguments.iter().filter(|argument| !matches!(argument.kind, ArgumentKind::Options(_)));
        plain.filter(move |argument| argument.is_named == is_named).map(&spell)
    };
    of(false).chain(["*".to_owned()]).chain(of(true)).chain([timeout.to_owned()]).collect()
}

/// Returns the scope of a call's options.
fn scope(call: &CallSpec) -> Option<OptionScope> {
    call.arguments.iter().find_map(|argument| match argument.kind {
        ArgumentKind::Options(scope) => Some(scope),
        _ => None,
    })
}

/// Renders a method signature on one line, or with one line per parameter.
fn listed(head: &str, parameters: &[String], tail: &str, width: usize) -> String {
    let line = format!("    {head}{}{tail}\n", parameters.join(", "));
    if line.trim_end().chars().count() <= width {
        return line;
    }
    let each: String = parameters.iter().map(|parameter| format!("        {parameter},\n")).collect();
    format!("    {head}\n{each}    {tail}\n")
}

/// Renders the docstring of a call.
fn documentation(call: &CallSpec) -> Vec<String> {
    let text = lines(call.doc).join(" ");
    let mut text = wrap(&text, TEXT_WIDTH);
    let mut paragraph = |words: String| {
        text.push(String::new());
        text.extend(wrap(&words, TEXT_WIDTH));
    };
    let forms: Vec<_> = call.arguments.iter().filter_map(form).collect();
    if !forms.is_empty() {
        paragraph(format!("{}.", forms.join("; ")));
    }
    if !matches!(call.answer, Shape::Nothing) {
        let text = older_result(call).map_or_else(String::new, |(_, _, text)| format!(" {text}"));
        paragraph(format!("Result: `{}`{text}.", result(call).replace("resources.", "")));
    }
    let errors = call
        .errors
        .iter()
        .map(|(kind, when)| format!("`{}` {when}", kind.class_name()).trim_end().to_owned());
    let mut errors: Vec<_> = errors.collect();
    let every = if errors.is_empty() { "" } else { "or, like every call, " };
    errors.push(format!("{every}`UnavailableError`, `TimeoutError` or `ClosedError`"));
    paragraph(format!("Raises {}.", errors.join("; ")));
    if let Some(scope) = scope(call) {
        text.extend([String::new(), "Options:".to_owned()]);
        text.extend(of_call(scope).flat_map(option_text));
    }
    text
}

/// Renders an option as a keyword argument, with its default and description.
fn option_text(option: &OptionSpec) -> Vec<String> {
    let name = keyword(option);
    let doc = option.doc;
    let mut text = match (option.default, option.kind) {
        ("", _) => format!("`{name}`: {doc}"),
        (default, OptionKind::Text | OptionKind::Choice(_)) => format!("`{name}={default:?}`: {doc}"),
        (default, _) => format!("`{name}={}`: {doc}", literal(default)),
    };
    if let OptionKind::Choice(words) = option.kind {
        let _ = write!(text, " One of {}.", quoted(words));
    }
    let lines = wrap(&text, TEXT_WIDTH - 2).into_iter().enumerate();
    lines.map(|(index, line)| format!("{} {line}", if index == 0 { "-" } else { " " })).collect()
}

/// Converts a default from the tables to a Python literal.
fn literal(default: &str) -> &str {
    match default {
        "true" => "True",
        "false" => "False",
        other => other,
    }
}

fn quoted(words: &[&str]) -> String {
    words.iter().map(|word| format!("`{word:?}`")).collect::<Vec<_>>().join(", ")
}

/// Describes the accepted forms of an argument, if they are not obvious.
fn form(argument: &ArgumentSpec) -> Option<String> {
    let forms = match argument.kind {
        ArgumentKind::Word(words) => quoted(words),
        ArgumentKind::Offset => {
            "`\"earliest\"`, `\"latest\"`, a `RecordId`, or a time as `datetime`, milliseconds since 1970 or a \
             `timedelta` before now"
                .to_owned()
        }
        ArgumentKind::Node => "`\"host:port\"` or a `Node`".to_owned(),
        ArgumentKind::Json => "JSON text or a `dict`".to_owned(),
        ArgumentKind::Struct(spec) => format!("a `{}`", class(spec)),
        _ => return None,
    };
    Some(format!("`{}`: {forms}", argument.name))
}

/// The type that the native method takes.
fn parameter(kind: ArgumentKind) -> &'static str {
    match kind {
        ArgumentKind::Bool => "bool",
        ArgumentKind::Integer | ArgumentKind::Id | ArgumentKind::Count => "&Bound<'py, PyAny>",
        ArgumentKind::Text | ArgumentKind::Word(_) => "String",
        ArgumentKind::TextList => "Vec<String>",
        ArgumentKind::Offset => "Offset",
        ArgumentKind::RecordId => "RecordId",
        ArgumentKind::RecordIds => "RecordIds",
        ArgumentKind::Seconds => "Intervals",
        ArgumentKind::Node => "Node",
        ArgumentKind::Json => "Json",
        ArgumentKind::Struct(spec) => spec.name,
        other => panic!("no type for {other:?}"),
    }
}

fn stub_file() -> String {
    let asynchronous = stubs(|result| format!("Future[{result}]"));
    let blocking = stubs(str::to_owned);
    format!("{STUBS_HEAD}\nclass ClientCalls:\n{asynchronous}\nclass SyncClientCalls:\n{blocking}")
}

fn stubs(waited_for: impl Fn(&str) -> String) -> String {
    let mut file = String::new();
    for call in call_table() {
        let types = |argument: &ArgumentSpec| {
            let taken = argument_type(argument);
            match (argument.is_required, argument.default) {
                (true, _) => format!("{}: {taken}", argument.name),
                (false, "") => format!("{}: Optional[{taken}] = None", argument.name),
                (false, default) => format!("{}: {taken} = {}", argument.name, literal(default)),
            }
        };
        let mut parameters = parameters(call, types, "timeout: Optional[Seconds] = None");
        parameters.insert(0, "self".to_owned());
        parameters
            .extend(scope(call).map(|scope| format!("**options: Unpack[_options.{}]", class_of_call(scope))));
        if !file.is_empty() {
            file.push('\n');
        }
        let tail = format!(") -> {}:", waited_for(&result(call)));
        file.push_str(&listed(&format!("def {}(", call.name), &parameters, &tail, PYTHON_WIDTH));
        file.push_str(&docstring(&documentation(call), "        "));
    }
    file
}

fn argument_type(argument: &ArgumentSpec) -> String {
    match argument.kind {
        ArgumentKind::Bool => "bool",
        ArgumentKind::Integer | ArgumentKind::Count if is_duration(argument.name) => "Union[int, timedelta]",
        ArgumentKind::Integer | ArgumentKind::Id | ArgumentKind::Count => "int",
        ArgumentKind::Text => "str",
        // Results and SQL spell the kind of a connector in capitals.
        ArgumentKind::Word(["source", "sink"]) => return one_of(&["source", "sink", "SOURCE", "SINK"]),
        ArgumentKind::Word(words) => return one_of(words),
        ArgumentKind::TextList => "Sequence[str]",
        ArgumentKind::Offset => "Offset",
        ArgumentKind::RecordId => "Union[Id, str]",
        ArgumentKind::RecordIds => "Union[Id, Iterable[Id]]",
        ArgumentKind::Seconds => "Sequence[Seconds]",
        ArgumentKind::Node => "Union[str, Node]",
        ArgumentKind::Json => "Union[str, Mapping[str, Any]]",
        ArgumentKind::Struct(spec) => return format!("resources.{}", class(spec)),
        other => panic!("no type for {other:?}"),
    }
    .to_owned()
}

fn older_result(call: &CallSpec) -> Option<&'static (&'static str, &'static str, &'static str)> {
    RESULTS.iter().find(|(name, ..)| *name == call.name)
}

fn result(call: &CallSpec) -> String {
    let older = older_result(call);
    older.map_or_else(|| shape_type(call.answer, "resources."), |(_, result, _)| (*result).to_owned())
}

/// Renders a type annotation. `module` is the prefix for the classes of `hstreamdb.resources`.
fn shape_type(shape: Shape, module: &str) -> String {
    match shape {
        Shape::Nothing => "None".to_owned(),
        Shape::Bool => "bool".to_owned(),
        Shape::Integer | Shape::Id | Shape::Hash => "int".to_owned(),
        Shape::Number => "float".to_owned(),
        Shape::Text | Shape::Word(_) => "str".to_owned(),
        Shape::RecordId => "RecordId".to_owned(),
        Shape::Error => "HStreamError".to_owned(),
        Shape::Row => "Dict[str, Any]".to_owned(),
        Shape::Optional(of) => format!("Optional[{}]", shape_type(*of, module)),
        Shape::List(of) => format!("List[{}]", shape_type(*of, module)),
        Shape::Map(name, value) => {
            format!("Dict[{}, {}]", shape_type(*name, module), shape_type(*value, module))
        }
        Shape::Struct(spec) => format!("{module}{}", class(spec)),
    }
}

fn classes() -> String {
    let mut file = CLASSES_HEAD.to_owned();
    let mut names = Vec::new();
    for spec in described() {
        let class = class(spec);
        if BY_HAND.contains(&class) {
            continue;
        }
        names.push(class);
        let length = TUPLE_LENGTHS.iter().find(|(name, _)| *name == class).map(|(_, length)| *length);
        let (items, attributes) = spec.fields.split_at(length.unwrap_or(spec.fields.len()));
        let doc = wrap(&lines(spec.doc).join(" "), PYTHON_WIDTH - 10).join("\n    ");
        let _ = match attributes {
            [] => writeln!(file, "class {class}(NamedTuple):\n    \"\"\"{doc}\"\"\"\n"),
            _ => writeln!(file, "class _{class}(NamedTuple):"),
        };
        for field in items {
            file.push_str(&field_comment(field));
            // These names shadow methods of `tuple`.
            let hides = match field.name {
                "index" | "count" => {
                    "  # type: ignore[assignment]  # pyright: ignore[reportIncompatibleMethodOverride]"
                }
                _ => "",
            };
            let _ = writeln!(file, "    {}: {}{hides}", field.name, shape_type(field.shape, ""));
        }
        if !attributes.is_empty() {
            file.push_str(&subclass(class, &doc, items, attributes));
        }
        if let Some((_, members)) = MEMBERS.iter().find(|(name, _)| *name == class) {
            file.push_str(members);
        }
        file.push_str("\n\n");
    }
    names.sort_unstable();
    let names: String = names.iter().map(|name| format!("    \"{name}\",\n")).collect();
    format!("{file}__all__ = [\n{names}]\n{CLASSES_TAIL}")
}

fn field_comment(field: &FieldSpec) -> String {
    let mut text = lines(field.doc).join(" ");
    if let Shape::Word(words) = field.shape {
        let _ = write!(text, " One of {}.", quoted(words));
    }
    wrap(&text, PYTHON_WIDTH - 7).iter().map(|line| format!("    #: {line}\n")).collect()
}

/// Renders the class that adds attributes to the tuple of `items`.
fn subclass(class: &str, doc: &str, items: &[FieldSpec], attributes: &[FieldSpec]) -> String {
    let typed = |field: &FieldSpec| format!("{}: {}", field.name, shape_type(field.shape, ""));
    let with_default = |field: &FieldSpec| match field.shape {
        Shape::Bool => format!("{} = False", typed(field)),
        Shape::Integer => format!("{} = 0", typed(field)),
        Shape::Word([first, ..]) => format!("{} = {first:?}", typed(field)),
        Shape::Optional(_) => format!("{} = None", typed(field)),
        Shape::List(of) => format!("{}: Sequence[{}] = ()", field.name, shape_type(*of, "")),
        other => panic!("no default for {other:?}"),
    };
    let note = format!("The tuple has the first {} fields. The others are only attributes.", items.len());
    let mut file = format!("\n\nclass {class}(_{class}):\n    \"\"\"{doc}\n\n    {note}\n    \"\"\"\n\n");
    for field in attributes {
        let _ = writeln!(file, "{}    {}", field_comment(field), with_default(field));
    }
    let fields = items.iter().map(typed).chain(attributes.iter().map(with_default));
    let parameters: Vec<_> = ["cls".to_owned()].into_iter().chain(fields).collect();
    let head = listed("def __new__(", &parameters, &format!(") -> {class:?}:"), PYTHON_WIDTH);
    let passed: String = items.iter().map(|field| format!("            {},\n", field.name)).collect();
    let _ = writeln!(file, "\n{head}        result = super().__new__(\n            cls,\n{passed}        )");
    for FieldSpec { name, .. } in attributes {
        let _ = writeln!(file, "        result.{name} = {name}");
    }
    file + "        return result\n\n    def __repr__(self) -> str:\n        return _repr_with_attributes(self)\n"
}

/// Name of a struct's class.
fn class(spec: &StructSpec) -> &'static str {
    match spec.name {
        "ClusterDescription" => "Cluster",
        "ConsumerInfo" => "ConsumerInfo",
        // After `from hstreamdb import *`, the short name would hide that of the standard library.
        "QueueInfo" => "QueueInfo",
        // Likewise for the class of an application.
        "JobInfo" => "JobInfo",
        name => name.strip_suffix("Info").unwrap_or(name),
    }
}

/// The structs that have a class. `get_subscription` returns a tuple instead of `SubscriptionDetails`.
fn described() -> impl Iterator<Item = &'static StructSpec> {
    structs().into_iter().filter(|spec| spec.name != "SubscriptionDetails")
}
