//! Generates the Erlang management calls, with their specs, documentation and result types.

use crate::{
    output::GeneratedFile,
    text::{lines, wrap},
};
use hstreamdb::bindings::{
    ArgumentKind, ArgumentSpec, CallSpec, OptionScope, Shape, StructSpec, call_table, option_table,
};
use std::fmt::Write as _;

const HEAD: &str = "%% Management calls of the module `hstreamdb', which includes this file.\n";
/// Width of a documentation line after its `%% `.
const WIDTH: usize = 115;
/// Maximum width of a line of code.
const MAX_LINE_WIDTH: usize = 120;

/// A result that differs from the core's table, as programs expect it in Erlang.
enum Answer {
    /// `ok` instead of the created resource.
    Created,
    /// One field of each item.
    Field(&'static str),
}

const ANSWERS: &[(&str, Answer)] = &[
    ("create_stream", Answer::Created),
    ("create_subscription", Answer::Created),
    ("list_streams", Answer::Field("name")),
    ("list_subscriptions", Answer::Field("id")),
];

/// Calls that also accept a bare prefix instead of the options.
const PREFIXED: &[&str] = &["list_streams", "list_subscriptions"];

pub fn files() -> Vec<GeneratedFile> {
    let mut exports = String::new();
    let mut types = String::new();
    let mut functions = String::new();
    let mut structs = Vec::new();
    let mut group = None;
    for call in call_table() {
        collect_structs(call.answer, &mut structs);
        if group != Some(call.group) {
            group = Some(call.group);
            let _ = writeln!(functions, "\n%% == {} ==", call.group.title());
        }
        let arity = positional(call).count() + 1;
        let comma = if exports.is_empty() { "" } else { ",\n" };
        let _ = write!(exports, "{comma}    {0}/{arity},\n    {0}/{1}", call.name, arity + 1);
        functions.push_str(&function(call));
    }
    structs.sort_by_key(|spec| spec.name);
    structs.dedup_by_key(|spec| spec.name);
    let names: Vec<_> = structs.iter().map(|spec| format!("    {}/0", type_name(spec))).collect();
    for spec in &structs {
        types.push_str(&type_of(spec));
    }
    let exports = format!("-export([\n{exports}\n]).\n-export_type([\n{}\n]).\n", names.join(",\n"));
    let body = format!("{HEAD}\n{exports}{types}{functions}");
    vec![GeneratedFile::new("bindings-erlang/hstreamdb_erl/src/hstreamdb_calls.hrl", &body)]
}

fn function(call: &CallSpec) -> String {
    let answer = ANSWERS.iter().find(|(name, _)| *name == call.name).map(|(_, answer)| answer);
    let text = documentation(call, answer);
    let given = match (answer, call.answer) {
        (Some(Answer::Created), _) | (None, Shape::Nothing) => "ok".to_owned(),
        (Some(Answer::Field(_)), _) => "{ok, [binary()]}".to_owned(),
        (None, shape) => format!("{{ok, {}}}", shape_type(shape)),
    };
    let variables: Vec<_> = positional(call).map(|argument| variable(argument.name)).collect();
    let types: Vec<_> = positional(call).map(|argument| argument_type(argument.kind)).collect();
    let head = |extra: &str| {
        let each = std::iter::once("Client").chain(variables.iter().map(String::as_str));
        format!("{}({}{extra})", call.name, each.collect::<Vec<_>>().join(", "))
    };
    let spec = |extra: &str| {
        let each = std::iter::once("client()").chain(types.iter().copied());
        let taken = each.collect::<Vec<_>>().join(", ");
        let (begin, end) =
            (format!("-spec {}({taken}{extra}) ->", call.name), format!("{given} | {{error, error()}}.\n"));
        let between = if begin.len() + end.len() > MAX_LINE_WIDTH { "\n    " } else { " " };
        format!("{begin}{between}{end}")
    };
    let (last, options) = if PREFIXED.contains(&call.name) {
        ("options() | text() | nothing()", "prefixed(Options)")
    } else {
        ("options()", "Options")
    };
    let arguments: Vec<_> = positional(call)
        .zip(&variables)
        .map(|(argument, variable)| {
            format!("{{{}, {}}}", atom(argument.name), converted(argument.kind, variable))
        })
        .collect();
    let form = if has_scope(call) { "options" } else { "named" };
    let one_line = format!("manage(Client, {}, [{}], {form}, {options})", call.name, arguments.join(", "));
    let run = if one_line.len() > MAX_LINE_WIDTH - 16 {
        let each = arguments.join(",\n            ");
        format!(
            "manage(\n        Client,\n        {},\n        [\n            {each}\n        ],\n        {form},\n        {options}\n    )",
            call.name
        )
    } else {
        one_line
    };
    let run = match answer {
        Some(Answer::Created) => format!("created({run})"),
        Some(Answer::Field(name)) => format!("fields({name}, {run})"),
        None => run,
    };
    format!(
        "\n%% @equiv {short_equivalent}\n{short_spec}{short} -> {short_equivalent}.\n\n{text}{long_spec}{long} ->\n    {run}.\n",
        short_equivalent = head(", #{}"),
        short_spec = spec(""),
        short = head(""),
        long_spec = spec(&format!(", {last}")),
        long = head(", Options"),
    )
}

/// Renders the description, options and errors of a call.
fn documentation(call: &CallSpec, answer: Option<&Answer>) -> String {
    let text = lines(call.doc).join(" ");
    let text = match answer {
        Some(Answer::Created) => text.replace(", and returns it", "").replace(" and returns it", ""),
        Some(Answer::Field(name)) => format!("{text} Returns the `{name}` of each."),
        None => text,
    };
    let mut written = paragraph("@doc ", &text);
    let named = call.arguments.iter().filter(|argument| argument.is_named);
    let options: Vec<_> = match scope(call) {
        Some(scope) => {
            let rows = option_table().iter().filter(|row| row.scope == scope);
            rows.map(|row| with_default(row.name, row.default)).collect()
        }
        None => named.map(|argument| with_default(argument.name, argument.default)).collect(),
    };
    if !options.is_empty() {
        written.push_str("%%\n");
        written.push_str(&paragraph("", &format!("Options: {}.", options.join(", "))));
    }
    let errors = call.errors.iter().map(|(kind, when)| {
        let space = if when.is_empty() { "" } else { " " };
        format!("`{}`{space}{when}", kind.name())
    });
    let errors: Vec<_> = errors.collect();
    if !errors.is_empty() {
        written.push_str("%%\n");
        written.push_str(&paragraph("", &format!("Errors: {}.", errors.join("; "))));
    }
    written
}

fn with_default(name: &str, default: &str) -> String {
    if default.is_empty() { format!("`{name}`") } else { format!("`{name}` ({default})") }
}

/// Renders an EDoc paragraph. EDoc quotes code with a backquote and an apostrophe.
fn paragraph(begin: &str, text: &str) -> String {
    let quoted = text.split('`').enumerate().fold(String::new(), |mut all, (index, part)| {
        match index {
            0 => {}
            _ if index % 2 == 1 => all.push('`'),
            _ => all.push('\''),
        }
        all + &part.replace('@', "@@")
    });
    let wrapped = wrap(&format!("{begin}{quoted}"), WIDTH);
    wrapped.iter().fold(String::new(), |all, line| all + "%% " + line + "\n")
}

fn positional(call: &CallSpec) -> impl Iterator<Item = &ArgumentSpec> {
    call.arguments.iter().filter(|argument| !argument.is_named)
}

/// The scope of the options that the call takes.
fn scope(call: &CallSpec) -> Option<OptionScope> {
    call.arguments.iter().find_map(|argument| match argument.kind {
        ArgumentKind::Options(scope) => Some(scope),
        _ => None,
    })
}

fn has_scope(call: &CallSpec) -> bool {
    scope(call).is_some()
}

/// Converts `shard_id` to `ShardId`.
fn variable(name: &str) -> String {
    name.split('_').fold(String::new(), |all, part| {
        let (first, rest) = part.split_at(part.len().min(1));
        all + &first.to_ascii_uppercase() + rest
    })
}

/// Returns the expression that normalises an argument that has several forms in Erlang.
fn converted(kind: ArgumentKind, variable: &str) -> String {
    let convert = match kind {
        ArgumentKind::Text | ArgumentKind::Word(_) | ArgumentKind::Node => "text",
        ArgumentKind::TextList => "texts",
        ArgumentKind::Offset => "offset",
        ArgumentKind::Json => "json",
        _ => return variable.to_owned(),
    };
    format!("hstreamdb_term:{convert}({variable})")
}

fn argument_type(kind: ArgumentKind) -> &'static str {
    match kind {
        ArgumentKind::Bool => "boolean()",
        ArgumentKind::Integer | ArgumentKind::Id | ArgumentKind::Count => "non_neg_integer()",
        ArgumentKind::Text | ArgumentKind::Word(_) | ArgumentKind::Node => "text()",
        ArgumentKind::TextList => "[text()]",
        ArgumentKind::Offset => "offset()",
        ArgumentKind::RecordId => "#record_id{} | binary()",
        ArgumentKind::RecordIds => "[#record_id{}]",
        ArgumentKind::Seconds => "[number()]",
        ArgumentKind::Json => "text() | map()",
        _ => "map()",
    }
}

fn shape_type(shape: Shape) -> String {
    match shape {
        Shape::Nothing => "undefined".into(),
        Shape::Bool => "boolean()".into(),
        Shape::Integer => "integer()".into(),
        Shape::Id | Shape::Hash => "non_neg_integer()".into(),
        Shape::Number => "float()".into(),
        Shape::Text => "binary()".into(),
        Shape::Word(words) => words.iter().map(|word| atom(word)).collect::<Vec<_>>().join(" | "),
        Shape::RecordId => "#record_id{}".into(),
        Shape::Error => "error()".into(),
        Shape::Row => "row()".into(),
        Shape::Optional(of) => format!("{} | absent()", shape_type(*of)),
        Shape::List(of) => format!("[{}]", shape_type(*of)),
        Shape::Map(name, value) => format!("#{{{} => {}}}", shape_type(*name), shape_type(*value)),
        Shape::Struct(spec) => format!("{}()", type_name(spec)),
    }
}

fn type_of(spec: &StructSpec) -> String {
    let fields: Vec<_> = spec
        .fields
        .iter()
        .map(|field| format!("    {} := {}", atom(field.name), shape_type(field.shape)))
        .collect();
    let text = paragraph("", &lines(spec.doc).join(" "));
    let meanings = spec.fields.iter().fold(String::new(), |all, field| {
        all + &paragraph("", &format!("<li>`{}`: {}</li>", field.name, lines(field.doc).join(" ")))
    });
    let fields = fields.join(",\n");
    let name = type_name(spec);
    format!("\n-type {name}() :: #{{\n{fields}\n}}.\n{text}%% <ul>\n{meanings}%% </ul>\n")
}

/// Converts `QueryInfo` to `query_info`. `Node` becomes `node_info`, because `node()` is a built-in type.
fn type_name(spec: &StructSpec) -> String {
    if spec.name == "Node" {
        return "node_info".into();
    }
    spec.name.chars().enumerate().fold(String::new(), |mut name, (index, letter)| {
        if letter.is_ascii_uppercase() && index > 0 {
            name.push('_');
        }
        name.push(letter.to_ascii_lowercase());
        name
    })
}

/// Renders an atom, quoted if it is a reserved word.
fn atom(name: &str) -> String {
    const RESERVED: &[&str] = &[
        "after", "and", "begin", "case", "catch", "cond", "div", "end", "fun", "if", "let", "maybe", "not",
        "of", "or", "receive", "rem", "try", "when", "xor",
    ];
    if RESERVED.contains(&name) { format!("'{name}'") } else { name.to_owned() }
}

fn collect_structs(shape: Shape, found: &mut Vec<&'static StructSpec>) {
    match shape {
        Shape::Struct(spec) => {
            found.push(spec);
            spec.fields.iter().for_each(|field| collect_structs(field.shape, found));
        }
        Shape::Optional(of) | Shape::List(of) => collect_structs(*of, found),
        Shape::Map(name, value) => {
            collect_structs(*name, found);
            collect_structs(*value, found);
        }
        _ => {}
    }
}
