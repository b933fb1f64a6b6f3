//! Generates the TypeScript class of management calls and the interfaces of their results and of all options.

use crate::{
    option_groups::{group, of_scope, unlisted},
    output::GeneratedFile,
    text::{camel, lines, respell, wrap},
};
use hstreamdb::bindings::{
    ArgumentKind, ArgumentSpec, CallSpec, OptionKind, OptionScope, OptionSpec, Shape, StructSpec, call_table,
    option_table,
};
use std::fmt::Write as _;

/// Prettier's line width.
const WIDTH: usize = 120;

/// The option interfaces: scope, name and description.
const INTERFACES: &[(OptionScope, &str, &str)] = &[
    (OptionScope::Client, "ClientOptions", "Options of `connect`."),
    (OptionScope::Stream, "StreamOptions", "Options of `createStream`."),
    (OptionScope::Subscription, "SubscriptionOptions", "Options of `createSubscription`."),
    (OptionScope::Producer, "ProducerOptions", "Options of `client.producer`."),
    (OptionScope::Consumer, "ConsumerOptions", "Options of `client.consumer`."),
    (OptionScope::Handler, "HandlerOptions", "Options of `consumer.run` and `consumer.runRecords`."),
    (OptionScope::Reader, "ReaderOptions", "Options of the readers."),
];
/// The reader options that apply to a polled reader.
pub const POLLED: &[&str] = &["from", "timeout_ms", "reader_id"];

pub fn files() -> Vec<GeneratedFile> {
    vec![
        GeneratedFile::new("bindings-node/ts/resources.ts", &resources()),
        GeneratedFile::new("bindings-node/ts/calls.ts", &calls()),
        GeneratedFile::new("bindings-node/ts/options.ts", &options()),
    ]
}

const RESOURCES_HEAD: &str = "\
/** Results of the management calls. */
import type { HStreamError } from './errors.js'
import type { RecordId } from './record-id.js'

/** A result row of a query: JSON values by column name. */
export interface Row {
  [name: string]: unknown
}
";

const CALLS_HEAD: &str = "\
/** Management calls. */
import { Emitter, type ClientEvents } from './events.js'
import type { Offset, PolledReaderOptions, StreamOptions, SubscriptionOptions } from './options.js'
import type { RecordId } from './record-id.js'
";

const CALL_OPTIONS: &str = "
/** Options that every call accepts in its last argument. */
export interface CallOptions {
  /** Aborting rejects the call with `CancelledError`. A request that was already sent may have been applied. */
  signal?: AbortSignal | undefined
  /** Timeout for the whole call, in milliseconds. Default: the client's `totalTimeoutMs`. */
  timeoutMs?: number | undefined
}
";

const CLASS_HEAD: &str = "
/**
 * Calls that manage streams, subscriptions and other cluster resources.
 *
 * Each can reject with `UnavailableError`, `TimeoutError` or `ClosedError`, besides the errors that it documents. After
 * `OutcomeUnknownError` the change may have been applied; the client has not retried it.
 */
export abstract class Calls extends Emitter<ClientEvents> {
  /** Runs a call from the core's table. `scope` names the additional options in `last`. @internal */
  protected abstract call<T>(name: string, placed: object, last: object | undefined, scope?: string): Promise<T>
";

fn resources() -> String {
    let mut file = RESOURCES_HEAD.to_owned();
    for spec in structs() {
        file.push('\n');
        comment(&mut file, "", spec.doc);
        let _ = writeln!(file, "export interface {} {{", spec.name);
        for field in spec.fields {
            comment(&mut file, "  ", field.doc);
            let (mark, shape) = match field.shape {
                Shape::Optional(shape) => ("?", *shape),
                shape => ("", shape),
            };
            let _ = writeln!(file, "  {}{mark}: {}", camel(field.name), given(shape));
        }
        file.push_str("}\n");
    }
    file
}

fn calls() -> String {
    let mut methods = String::new();
    for call in call_table() {
        methods.push('\n');
        method(&mut methods, call);
    }
    let names = structs().into_iter().map(|spec| spec.name).chain(["Row"]);
    let is_letter = |letter: char| letter.is_ascii_alphanumeric();
    let mut used: Vec<_> =
        names.filter(|name| methods.split(|letter| !is_letter(letter)).any(|word| word == *name)).collect();
    used.sort_unstable();
    let used = used.join(",\n  ");
    let import = format!("import type {{\n  {used},\n}} from './resources.js'\n");
    format!("{CALLS_HEAD}{import}{CALL_OPTIONS}{CLASS_HEAD}{methods}}}\n")
}

/// Returns every struct that a call takes or returns, each before the structs that contain it.
pub fn structs() -> Vec<&'static StructSpec> {
    fn visit(shape: Shape, found: &mut Vec<&'static StructSpec>) {
        match shape {
            Shape::Struct(spec) => add(spec, found),
            Shape::Optional(of) | Shape::List(of) => visit(*of, found),
            Shape::Map(name, value) => {
                visit(*name, found);
                visit(*value, found);
            }
            _ => {}
        }
    }
    fn add(spec: &'static StructSpec, found: &mut Vec<&'static StructSpec>) {
        spec.fields.iter().for_each(|field| visit(field.shape, found));
        if !found.iter().any(|known| known.name == spec.name) {
            found.push(spec);
        }
    }
    let mut found = Vec::new();
    for call in call_table() {
        visit(call.answer, &mut found);
        for argument in call.arguments {
            if let ArgumentKind::Struct(spec) = argument.kind {
                add(spec, &mut found);
            }
        }
    }
    found
}

fn method(file: &mut String, call: &CallSpec) {
    let mut doc = call.doc.trim_end().to_owned();
    if !call.errors.is_empty() {
        let errors: Vec<_> = call
            .errors
            .iter()
            .map(|(kind, when)| format!("`{}` {when}", kind.class_name()).trim_end().to_owned())
            .collect();
        let errors = format!("Rejects with {}.", errors.join("; "));
        let _ = write!(doc, "\n\n {}", wrap(&errors, WIDTH - "   * ".len()).join("\n "));
    }
    comment(file, "  ", &doc);

    let scope = call.arguments.iter().find_map(|argument| match argument.kind {
        ArgumentKind::Options(scope) => Some(scope),
        _ => None,
    });
    let placed: Vec<_> = call.arguments.iter().filter(|argument| !argument.is_named).collect();
    let named: Vec<_> =
        call.arguments.iter().filter(|argument| argument.is_named).map(named_member).collect();
    let last = match scope {
        // A reader's `timeoutMs` is how long a read waits, not a limit for the call.
        Some(OptionScope::Reader) => "PolledReaderOptions & Pick<CallOptions, 'signal'>".to_owned(),
        Some(scope) => format!("{} & CallOptions", interface(scope)),
        None if named.is_empty() => "CallOptions".to_owned(),
        None => Some(format!("{{ {} }} & CallOptions", named.join("; ")))
            .filter(|line| "    options?: ,".len() + line.len() <= WIDTH)
            .unwrap_or_else(|| format!("{{\n      {}\n    }} & CallOptions", named.join("\n      "))),
    };
    let mut parameters: Vec<_> = placed.iter().map(|argument| parameter(argument)).collect();
    parameters.push(format!("options?: {last}"));

    let name = camel(call.name);
    let answer = given(call.answer);
    let line = format!("  {name}({}): Promise<{answer}> {{", parameters.join(", "));
    if line.chars().count() <= WIDTH {
        let _ = writeln!(file, "{line}");
    } else {
        let _ = writeln!(file, "  {name}(\n    {},\n  ): Promise<{answer}> {{", parameters.join(",\n    "));
    }
    let members: Vec<_> = placed
        .iter()
        .map(|argument| {
            let camel = camel(argument.name);
            if camel == argument.name { camel } else { format!("{}: {camel}", argument.name) }
        })
        .collect();
    let members = if members.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", members.join(", ")) };
    let scope = scope.map(|scope| format!(", '{}'", scope.name())).unwrap_or_default();
    let _ = writeln!(file, "    return this.call('{}', {members}, options{scope})\n  }}", call.name);
}

fn parameter(argument: &ArgumentSpec) -> String {
    let name = camel(argument.name);
    match argument.default {
        "" if argument.is_required => format!("{name}: {}", taken(argument.kind)),
        "" => format!("{name}?: {}", taken(argument.kind)),
        default => format!("{name} = {default}"),
    }
}

/// Includes `undefined`, for programs compiled with `exactOptionalPropertyTypes`.
fn named_member(argument: &ArgumentSpec) -> String {
    format!("{}?: {} | undefined", camel(argument.name), taken(argument.kind))
}

fn interface(scope: OptionScope) -> &'static str {
    INTERFACES.iter().find(|(known, ..)| *known == scope).map_or("object", |(_, name, _)| name)
}

fn union(words: &[&str]) -> String {
    words.iter().map(|word| format!("'{word}'")).collect::<Vec<_>>().join(" | ")
}

/// The type of an argument.
fn taken(kind: ArgumentKind) -> String {
    match kind {
        ArgumentKind::Bool => "boolean".into(),
        ArgumentKind::Integer | ArgumentKind::Count => "number".into(),
        ArgumentKind::Id => "bigint | string".into(),
        ArgumentKind::Text | ArgumentKind::Node => "string".into(),
        ArgumentKind::TextList => "readonly string[]".into(),
        ArgumentKind::Word(words) => union(words),
        ArgumentKind::Offset => "Offset".into(),
        ArgumentKind::RecordId => "RecordId | string".into(),
        ArgumentKind::RecordIds => "readonly (RecordId | string)[]".into(),
        ArgumentKind::Seconds => "readonly number[]".into(),
        ArgumentKind::Json => "string | Readonly<Row>".into(),
        ArgumentKind::Options(scope) => interface(scope).into(),
        ArgumentKind::Struct(spec) => spec.name.into(),
        other => panic!("{other:?} has no type in TypeScript yet"),
    }
}

/// The type of a result.
fn given(shape: Shape) -> String {
    match shape {
        Shape::Nothing => "void".into(),
        Shape::Bool => "boolean".into(),
        Shape::Integer | Shape::Number => "number".into(),
        Shape::Id | Shape::Hash => "bigint".into(),
        Shape::Text => "string".into(),
        Shape::Word(words) => union(words),
        Shape::RecordId => "RecordId".into(),
        Shape::Error => "HStreamError".into(),
        Shape::Row => "Row".into(),
        Shape::Optional(of) => format!("{} | undefined", given(*of)),
        Shape::List(Shape::Word(words)) => format!("({})[]", union(words)),
        Shape::List(of) => format!("{}[]", given(*of)),
        Shape::Map(name, value) => format!("Map<{}, {}>", given(*name), given(*value)),
        Shape::Struct(spec) => spec.name.into(),
    }
}

const OPTIONS_HEAD: &str = "\
/** Options of clients, streams, subscriptions, producers, consumers, handlers and readers. */
import type { StreamPosition } from './position.js'
import type { RecordId } from './record-id.js'

/**
 * A position in a stream: either end, a record id or its text, or the first record at or after a time. A time is a
 * Date, ISO 8601 text, or milliseconds since 1970.
 */
export type Offset = 'earliest' | 'latest' | RecordId | Date | number | (string & {})
";

fn options() -> String {
    let mut file = OPTIONS_HEAD.to_owned();
    for (scope, name, doc) in INTERFACES {
        let _ = writeln!(file, "\n/** {doc} */\nexport interface {name} {{");
        for row in of_scope(*scope) {
            // It is an argument of `connect`.
            if row.name == "url" {
                continue;
            }
            comment(&mut file, "  ", &option_doc(row));
            let _ = writeln!(file, "  {}?: {} | undefined", camel(row.name), option_type(row));
        }
        for row in unlisted(*scope) {
            let _ =
                writeln!(file, "  /** @hidden */\n  {}?: {} | undefined", camel(row.name), option_type(row));
        }
        file.push_str("}\n");
    }
    let polled: Vec<_> = POLLED.iter().map(|name| format!("'{}'", camel(name))).collect();
    let _ = writeln!(
        file,
        "\n/** Options of polled readers. */\nexport type PolledReaderOptions = Pick<ReaderOptions, {}>",
        polled.join(" | ")
    );
    file
}

fn option_doc(row: &OptionSpec) -> String {
    let is_name = |word: &str| word.contains('_') && option_table().iter().any(|row| row.name == word);
    let mut doc = group(row).map(|heading| format!("{heading}. ")).unwrap_or_default();
    // The table has option names without backquotes.
    for part in row.doc.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_') {
        let word = part.trim_end_matches(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let spelled = if is_name(word) { format!("`{}`", camel(word)) } else { word.to_owned() };
        let _ = write!(doc, "{spelled}{}", &part[word.len()..]);
    }
    if !row.unit.is_empty() {
        let _ = write!(doc, " Unit: {}.", row.unit);
    }
    if !row.default.is_empty() {
        let _ = write!(doc, " Default: {}.", row.default);
    }
    doc
}

fn option_type(row: &OptionSpec) -> String {
    match (row.scope, row.name) {
        (OptionScope::Reader, "from") => return "Offset | StreamPosition".into(),
        (OptionScope::Reader, "until") => return "Offset".into(),
        _ => {}
    }
    match row.kind {
        OptionKind::Bool => "boolean".into(),
        OptionKind::Integer { .. } | OptionKind::Number => "number".into(),
        OptionKind::Text => "string".into(),
        OptionKind::Bytes => "string | Uint8Array".into(),
        OptionKind::Choice(words) => union(words),
        OptionKind::TextMap => "Record<string, string>".into(),
    }
}

/// Appends a JSDoc comment.
fn comment(file: &mut String, indent: &str, text: &str) {
    let text = respell(text, camel).replace("*/", "* /");
    match lines(&text).as_slice() {
        [line] => {
            let _ = writeln!(file, "{indent}/** {line} */");
        }
        lines => {
            let _ = writeln!(file, "{indent}/**");
            for line in lines {
                let _ = writeln!(file, "{}", format!("{indent} * {line}").trim_end());
            }
            let _ = writeln!(file, "{indent} */");
        }
    }
}
