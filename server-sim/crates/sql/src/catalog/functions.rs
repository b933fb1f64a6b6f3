//! The functions that exist only in a PostgreSQL session.

use super::names::{self, oid, reference};
use super::objects::{self, PG_CATALOG, ROLE};
use super::pg_catalog::UTF8;
use super::rows::{TRUE, number};
use super::{ONLY_IN_READS, privileges};
use crate::expressions::Operation;
use crate::expressions::function_entry::{Compiled, Function, Kernel, MAX_BYTES, Outcome, TOO_LONG};
use crate::values::{Types, Value, quoted};
use hstream_query::engine::{Relation, Session, SessionUse};
use hstreamdb_proto::sql_error::{Fault, SqlState};
use hstreamdb_proto::sql_value::pg_type::Base::{
    self, Bool, Int4, Int8, Name, NodeTree, Oid, RegClass, RegNamespace, RegProc, RegRole, RegType, Text,
    Unknown, Void,
};
use hstreamdb_proto::sql_value::pg_type::PgType;
use std::sync::Arc;

type Run = fn(&Session, &[Value<'_>]) -> Outcome<'static>;

#[derive(Debug)]
pub(crate) struct CatalogFunction {
    /// It stands for the call while there is no session, as when a statement is only described.
    pub(crate) function: Function,
    /// [`Unknown`] takes any type.
    pub(crate) parameters: &'static [Base],
    pub(crate) returns: PgType,
    pub(crate) needs: SessionUse,
    run: Run,
}

const fn pure(name: &'static str, parameters: &'static [Base], returns: Base, run: Run) -> CatalogFunction {
    let mut function = Function::new(name, &[Types::ANY], Types::ANY, |_| {
        Err(SqlState::Unsupported.fault(format!("it {ONLY_IN_READS}")))
    });
    function.arguments = (parameters.len(), parameters.len());
    CatalogFunction { function, parameters, returns: PgType::of(returns), needs: SessionUse::None, run }
}

const fn of_facts(
    name: &'static str,
    parameters: &'static [Base],
    returns: Base,
    run: Run,
) -> CatalogFunction {
    CatalogFunction { needs: SessionUse::Facts, ..pure(name, parameters, returns, run) }
}

const fn of_relations(
    name: &'static str,
    parameters: &'static [Base],
    returns: Base,
    run: Run,
) -> CatalogFunction {
    CatalogFunction { needs: SessionUse::Relations, ..pure(name, parameters, returns, run) }
}

impl CatalogFunction {
    const fn alias(self, aliases: &'static [&'static str]) -> CatalogFunction {
        CatalogFunction { function: self.function.alias(aliases), ..self }
    }

    const fn optional(self, count: usize) -> CatalogFunction {
        CatalogFunction { function: self.function.optional(count), ..self }
    }

    const fn accepting_null(self) -> CatalogFunction {
        CatalogFunction { function: self.function.accepting_null(), ..self }
    }

    const fn volatile(self) -> CatalogFunction {
        CatalogFunction { function: self.function.volatile(), ..self }
    }

    const fn or_defaults(self) -> CatalogFunction {
        CatalogFunction { needs: SessionUse::FactsOrDefaults, ..self }
    }

    const fn returning_array(self) -> CatalogFunction {
        CatalogFunction { returns: self.returns.array(), ..self }
    }

    pub(crate) fn operation(&'static self, session: Option<Arc<Session>>) -> Operation {
        let Some(session) = session else { return Operation::Function(&self.function) };
        let kernel: Kernel = Arc::new(move |arguments| (self.run)(&session, arguments));
        Operation::Compiled(Compiled { function: &self.function, kernel })
    }
}

/// The result for comments, sequences, rules and other objects that do not exist here, and for sizes and counters,
/// which are unknown.
const ABSENT: Run = |_, _| Ok(Value::Null);

static FUNCTIONS: &[CatalogFunction] = &[
    pure("version", &[], Text, |_, _| {
        Ok(Value::text(concat!("PostgreSQL 15.0 (HStreamDB ", env!("CARGO_PKG_VERSION"), ")")))
    }),
    of_facts("current_schema", &[], Name, |session, _| {
        Ok(objects::search_path(session).first().copied().map_or(Value::Null, Value::text))
    })
    .or_defaults(),
    of_facts("current_schemas", &[Bool], Name, |session, of| {
        let path = objects::search_path(session);
        let implicit = (of[0] == TRUE && !path.contains(&PG_CATALOG)).then_some(PG_CATALOG);
        Ok(Value::array(implicit.into_iter().chain(path).map(quoted)))
    })
    .or_defaults()
    .returning_array(),
    of_facts("current_database", &[], Name, |session, _| text(session.facts.database.clone()))
        .alias(&["current_catalog"]),
    of_facts("current_user", &[], Name, |session, _| text(session.facts.user.clone())).alias(&[
        "session_user",
        "current_role",
        "user",
    ]),
    of_facts("pg_backend_pid", &[], Int4, |session, _| Ok(number(session.facts.process_id))),
    of_facts("current_setting", &[Text, Bool], Text, |session, of| match session.setting(&of[0].to_text()) {
        None if of.get(1) != Some(&TRUE) => {
            Err(of[0].input_error(SqlState::UndefinedObject, "the name of a setting"))
        }
        value => text(value),
    })
    .optional(1)
    .volatile(),
    of_facts("set_config", &[Text, Text, Bool], Text, |session, of| {
        let ([Value::Text(name), value, is_local], Some(settings)) = (of, &session.facts.settings) else {
            return Err("the name of a setting cannot be NULL".into());
        };
        let given = (!value.is_null()).then(|| value.to_text().into_owned());
        let normal = settings.normalized(name, given.as_deref());
        session.change(name, &normal, *is_local == TRUE)?;
        // PostgreSQL returns the normal form, but release 0.8 has promised the given one.
        text(given.unwrap_or(normal))
    })
    .accepting_null()
    .volatile(),
    of_facts("pg_get_userbyid", &[Oid], Name, |session, of| match oid(&of[0])? {
        ROLE => text(session.facts.user.clone()),
        other => text(format!("unknown (OID={other})")),
    }),
    pure("pg_is_in_recovery", &[], Bool, |_, _| Ok(Value::Boolean(false)))
        .alias(&["pg_is_wal_replay_paused"]),
    pure("pg_is_other_temp_schema", &[Oid], Bool, |_, _| Ok(Value::Boolean(false))),
    pure("pg_blocking_pids", &[Int4], Int4, |_, _| Ok(Value::Json("[]".into()))).returning_array(),
    pure("pg_tablespace_location", &[Oid], Text, |_, _| text(String::new())),
    // No function takes such a lock.
    pure("pg_advisory_unlock_all", &[], Void, |_, _| text(String::new())),
    pure("pg_my_temp_schema", &[], Oid, |_, _| Ok(number(0))),
    of_facts("pg_client_encoding", &[], Name, |session, _| {
        text(session.setting("client_encoding").unwrap_or_else(|| "UTF8".to_owned()))
    })
    .or_defaults(),
    pure("getdatabaseencoding", &[], Name, |_, _| Ok(Value::text("UTF8"))),
    pure("pg_char_to_encoding", &[Name], Int4, |_, of| {
        Ok(if of[0].to_text().replace('-', "").eq_ignore_ascii_case("UTF8") {
            number(UTF8)
        } else {
            number(-1)
        })
    }),
    pure("pg_encoding_to_char", &[Int4], Name, |_, of| match oid(&of[0])? {
        UTF8 => Ok(Value::text("UTF8")),
        _ => Err(format!("the only encoding is UTF8, with the number {UTF8}").into()),
    }),
    pure("quote_ident", &[Text], Text, |_, of| text(names::identifier(&of[0].to_text()))),
    pure("quote_literal", &[Text], Text, literal),
    pure("quote_nullable", &[Text], Text, literal).accepting_null(),
    pure("parse_ident", &[Text, Bool], Text, |_, of| match names::parts(&of[0].to_text()) {
        Some((parts, rest)) if rest.is_empty() || of.get(1).is_some_and(|is_strict| *is_strict != TRUE) => {
            Ok(Value::array(parts.iter().map(|part| quoted(part))))
        }
        _ => Err(of[0].type_error("a valid identifier")),
    })
    .optional(1)
    .returning_array(),
    pure(
        "array_lower",
        &[Unknown, Int4],
        Int4,
        |_, of| Ok(dimension(of)?.map_or(Value::Null, |_| number(1))),
    ),
    pure("array_upper", &[Unknown, Int4], Int4, |_, of| Ok(dimension(of)?.map_or(Value::Null, number))),
    pure("format_type", &[Oid, Int4], Text, format_type).accepting_null(),
    pure("pg_size_pretty", &[Int8], Text, |_, of| text(of[0].as_integer().map(pretty_size))),
    of_relations("to_regclass", &[Text], RegClass, |session, of| find(session, RegClass, of)),
    of_facts("to_regrole", &[Text], RegRole, |session, of| find(session, RegRole, of)),
    pure("to_regtype", &[Text], RegType, |session, of| find(session, RegType, of)),
    pure("to_regproc", &[Text], RegProc, |session, of| find(session, RegProc, of)),
    pure("to_regnamespace", &[Text], RegNamespace, |session, of| find(session, RegNamespace, of)),
    of_relations("pg_table_is_visible", &[Oid], Bool, |session, of| {
        Ok(objects::relation(session, oid(&of[0])?)
            .map(|relation| objects::is_on_search_path(session, relation))
            .map_or(Value::Null, Value::Boolean))
    }),
    pure("pg_type_is_visible", &[Oid], Bool, |_, _| Ok(TRUE)).alias(&[
        "pg_function_is_visible",
        "pg_collation_is_visible",
        "pg_conversion_is_visible",
        "pg_opclass_is_visible",
        "pg_operator_is_visible",
        "pg_opfamily_is_visible",
        "pg_statistics_obj_is_visible",
        "pg_ts_config_is_visible",
        "pg_ts_dict_is_visible",
        "pg_ts_parser_is_visible",
        "pg_ts_template_is_visible",
    ]),
    of_relations("pg_relation_is_publishable", &[RegClass], Bool, |_, _| Ok(Value::Boolean(false))),
    pure("pg_get_expr", &[NodeTree, Oid, Bool], Text, |_, of| Ok(of[0].clone().into_owned())).optional(1),
    of_relations("pg_get_viewdef", &[RegClass, Unknown], Text, |session, of| {
        text(objects::relation(session, oid(&of[0])?).and_then(|view| view.definition.clone()))
    })
    .optional(1),
    of_relations("pg_get_indexdef", &[Oid, Int4, Bool], Text, index_definition).optional(2),
    of_relations("pg_get_constraintdef", &[Oid, Bool], Text, |session, of| {
        let table = keyed_table(session, oid(&of[0])?, Session::CONSTRAINT);
        text(table.map(|table| format!("PRIMARY KEY ({})", names::key_list(table))))
    })
    .optional(1),
    of_relations("has_table_privilege", &[Unknown; 3], Bool, privileges::has_on_table)
        .optional(1)
        .alias(&["has_any_column_privilege"]),
    of_relations("has_column_privilege", &[Unknown; 4], Bool, privileges::has_on_column).optional(1),
    of_facts("has_schema_privilege", &[Unknown; 3], Bool, privileges::has_on_schema).optional(1),
    of_facts("has_database_privilege", &[Unknown; 3], Bool, privileges::has_on_database).optional(1),
    of_facts("pg_has_role", &[Unknown; 3], Bool, privileges::has_role).optional(1),
    pure("pg_database_size", &[Unknown], Int8, ABSENT).alias(&["pg_tablespace_size"]),
    pure("pg_stat_get_numscans", &[Oid], Int8, ABSENT).alias(&[
        "pg_stat_get_blocks_fetched",
        "pg_stat_get_blocks_hit",
        "pg_stat_get_dead_tuples",
        "pg_stat_get_live_tuples",
        "pg_stat_get_tuples_deleted",
        "pg_stat_get_tuples_fetched",
        "pg_stat_get_tuples_inserted",
        "pg_stat_get_tuples_returned",
        "pg_stat_get_tuples_updated",
    ]),
    pure("obj_description", &[Oid, Name], Text, ABSENT).optional(1).alias(&["shobj_description"]),
    pure("col_description", &[Oid, Int4], Text, ABSENT),
    pure("pg_get_serial_sequence", &[Text, Text], Text, ABSENT),
    pure("pg_get_ruledef", &[Oid, Bool], Text, ABSENT).optional(1).alias(&["pg_get_triggerdef"]),
    pure("pg_get_partkeydef", &[Oid], Text, ABSENT).alias(&[
        "pg_get_statisticsobjdef_columns",
        "pg_get_function_result",
        "pg_get_function_arguments",
        "pg_get_function_identity_arguments",
        "pg_get_function_sqlbody",
        "pg_get_functiondef",
    ]),
    of_relations("pg_table_size", &[RegClass], Int8, ABSENT).alias(&[
        "pg_relation_size",
        "pg_total_relation_size",
        "pg_indexes_size",
    ]),
];

/// Casts a number or a name to `oid` or to a type such as `regclass`. The second argument is the OID of that type.
pub(crate) static TO_OID: CatalogFunction = pure("CAST TO OID", &[Unknown, Oid], Oid, |session, of| {
    let kind = kind(&of[1])?;
    each_element(&of[0], &|value| reference(session, kind, value).map(number))
});

/// The reverse of [`TO_OID`].
pub(crate) static TO_NAME: CatalogFunction = pure("CAST TO NAME", &[Unknown, Oid], Text, |session, of| {
    let kind = kind(&of[1])?;
    each_element(&of[0], &|value| text(names::name_of(session, kind, oid(value)?)))
});

/// The `%I` of `FORMAT`.
pub(crate) static IDENTIFIER: CatalogFunction = pure("FORMAT", &[Text], Text, |_, of| match &of[0] {
    Value::Null => Err("the value for %I cannot be NULL".into()),
    name => text(names::identifier(&name.to_text())),
})
.accepting_null();

/// Looks up a name in any case.
pub(crate) fn named(name: &str) -> Option<&'static CatalogFunction> {
    FUNCTIONS.iter().find(|CatalogFunction { function, .. }| {
        function.aliases.iter().chain([&function.name]).any(|known| known.eq_ignore_ascii_case(name))
    })
}

fn text(text: impl Into<Option<String>>) -> Outcome<'static> {
    Ok(text.into().map_or(Value::Null, Value::text))
}

fn literal(_: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    if of[0].is_null() {
        return Ok(Value::text("NULL"));
    }
    let escaped = of[0].to_text().replace('\'', "''").replace('\\', "\\\\");
    text(format!("{}'{escaped}'", if escaped.contains('\\') { "E" } else { "" }))
}

fn kind(value: &Value<'_>) -> Result<Base, Fault> {
    Ok(PgType::of_oid(oid(value)?).map_or(Oid, |pg_type| pg_type.base))
}

fn each_element(value: &Value<'_>, convert: &dyn Fn(&Value<'_>) -> Outcome<'static>) -> Outcome<'static> {
    let Value::Json(_) = value else { return convert(value) };
    let mut elements = Vec::new();
    let mut bytes = 0;
    for json in value.elements()? {
        let element = match Value::of_json(json) {
            None | Some(Value::Null) => Value::Null.to_json(),
            Some(element) => convert(&element)?.to_json(),
        };
        // A name can be thousands of times longer than its OID.
        bytes += element.len();
        if bytes > MAX_BYTES {
            return Err(TOO_LONG.into());
        }
        elements.push(element);
    }
    Ok(Value::array(elements))
}

fn find(session: &Session, kind: Base, of: &[Value<'_>]) -> Outcome<'static> {
    Ok(names::oid_of(session, kind, &of[0].to_text()).map_or(Value::Null, number))
}

/// The length of an array in a dimension, unless it is empty or lacks that dimension.
fn dimension(of: &[Value<'_>]) -> Result<Option<usize>, Fault> {
    let mut elements = of[0].elements()?;
    let level = of[1].as_integer().unwrap_or(0);
    for _ in 1..level {
        let Some(inner) = elements.first().copied().filter(|first| first.starts_with('[')) else {
            return Ok(None);
        };
        elements = crate::values::json::elements(inner).collect();
    }
    Ok(Some(elements.len()).filter(|length| *length > 0 && level > 0))
}

fn format_type(_: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    if of[0].is_null() {
        return Ok(Value::Null);
    }
    let modifier = of[1].as_integer().and_then(|modifier| modifier.try_into().ok()).unwrap_or(-1);
    text(match oid(&of[0])? {
        0 => "-".to_owned(),
        oid => PgType::listed_by_oid(oid)
            .map_or_else(|| "???".to_owned(), |known| PgType { modifier, ..known }.to_string()),
    })
}

/// Uses the smallest unit in which the rounded size is below 10,240.
fn pretty_size(bytes: i64) -> String {
    let rounded = |power: u32| (bytes.unsigned_abs() + 1024_u64.pow(power) / 2) / 1024_u64.pow(power);
    let mut units = (0..).zip(["bytes", "kB", "MB", "GB", "TB"]);
    let (power, unit) = units.find(|(power, _)| rounded(*power) < 10 << 10).unwrap_or((5, "PB"));
    format!("{}{} {unit}", if bytes < 0 { "-" } else { "" }, rounded(power))
}

/// Returns the table of an index or a constraint.
fn keyed_table(session: &Session, oid: u32, distance: u32) -> Option<&Relation> {
    objects::relation(session, oid.checked_sub(distance)?).filter(|table| !table.primary_key.is_empty())
}

fn index_definition(session: &Session, of: &[Value<'_>]) -> Outcome<'static> {
    let oid = oid(&of[0])?;
    let is_short = |table: &Relation| of.get(2) == Some(&TRUE) && objects::is_on_search_path(session, table);
    let Some(index) = objects::relation(session, oid) else { return Ok(Value::Null) };
    let whole = match (&index.index_of, keyed_table(session, oid, Session::INDEX)) {
        (Some((table, index)), _) => names::created_index(table, index, is_short(table)),
        (None, Some(table)) => names::index_definition(table, is_short(table)),
        (None, None) => return Ok(Value::Null),
    };
    text(match of.get(1).and_then(Value::as_integer).unwrap_or(0) {
        0 => whole,
        wanted => {
            let column = index.columns.iter().zip(1..).find(|(_, position)| *position == wanted);
            column.map(|(column, _)| names::identifier(&column.name)).unwrap_or_default()
        }
    })
}
