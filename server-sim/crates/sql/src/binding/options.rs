//! Binds the `WITH (…)` options of streams and queries.

use super::scope::Binder;
use super::window::Windowed;
use crate::logical::operator_plans::TimeOptions;
use crate::logical::select::Grouping;
use crate::syntax::SERVER_OPTIONS;
use crate::syntax::ast::Setting;
use crate::syntax::suggest::{listed, nearest};
use crate::values::Value;
use hstream_query::engine::{Action, Options, SqlError};
use hstreamdb_proto::annotations::MAX_WINDOW_SECS;
use hstreamdb_proto::management::AlterStreamRequest;
use hstreamdb_proto::parse::size;
use hstreamdb_proto::sql_error::SqlState;
use sqlparser::ast::Expr;
use std::time::Duration;

/// The first dialect has the first eight.
const OPTIONS: [&str; 12] = [
    "REPLICATE",
    "DURATION",
    "SHARDS",
    "START",
    "DEAD_LETTER_STREAM",
    "GRACE",
    "KEEP",
    "TTL",
    "IDLE_TIMEOUT",
    "TIME_ZONE",
    "OFFSET",
    "CHANGE_COLUMN",
];

/// The parts of a query that options can change.
#[derive(Default)]
pub(super) struct Configurable<'q> {
    pub(super) grouping: Option<&'q mut Grouping>,
    pub(super) window: Option<&'q mut Windowed>,
    pub(super) is_view: bool,
    /// Set if the query has joins, subqueries or window functions, to which options about time apply too.
    pub(super) shared: Option<&'q mut TimeOptions>,
}

/// The settings of a stream that `ALTER STREAM` can change. `UNLIMITED` is 0.
pub(super) struct Limits {
    pub(super) duration_secs: Option<u32>,
    pub(super) retention_bytes: Option<u64>,
    pub(super) idempotency_window_secs: Option<u32>,
}

/// Whether an option is for streams, and not for the queries that create one.
pub(super) fn is_stream_only(setting: &Setting) -> bool {
    ["RETENTION_BYTES", "IDEMPOTENCY_WINDOW"].iter().any(|name| setting.name.eq_ignore_ascii_case(name))
}

/// Whether an option is `DURATION = UNLIMITED`.
pub(super) fn is_unlimited_time(setting: &Setting) -> bool {
    setting.name.eq_ignore_ascii_case("DURATION")
        && matches!(&setting.value.expr, Expr::Identifier(word) if word.value.eq_ignore_ascii_case("UNLIMITED"))
}

impl Binder<'_> {
    pub(super) fn options<'s>(
        &mut self,
        settings: impl IntoIterator<Item = &'s Setting>,
        mut query: Configurable<'_>,
    ) -> Result<Options, SqlError> {
        let mut options = Options::default();
        for setting in settings {
            let name = setting.name.to_ascii_uppercase();
            let at = setting.value.tokens.start;
            let known = if self.rules.standard_syntax { &OPTIONS[..] } else { &OPTIONS[..8] };
            if is_stream_only(setting) {
                let message = format!(
                    "{name} is not an option of a query: give it to a CREATE STREAM without AS, or to ALTER STREAM"
                );
                return Err(self.error(setting.at, message));
            }
            if let Some(option) = SERVER_OPTIONS.iter().find(|option| option.name == name) {
                return Err(self.error(setting.at, option.misplaced()));
            }
            if name == "CHANGE_KEY" && self.rules.standard_syntax {
                self.bind_change_key(setting)?;
                continue;
            }
            if !known.contains(&name.as_str()) {
                let expected = listed(known);
                let near =
                    nearest(&name, known.iter().copied().chain(SERVER_OPTIONS.map(|option| option.name)));
                return Err(
                    self.error(setting.at, format!("there is no option {name}: expected {expected}{near}"))
                );
            }
            match name.as_str() {
                "DEAD_LETTER_STREAM" => options.dead_letters = Some(self.word(setting, "a stream")?),
                "START" => {
                    options.from_earliest =
                        match self.word(setting, "EARLIEST or LATEST")?.to_ascii_uppercase().as_str() {
                            "EARLIEST" => true,
                            "LATEST" => false,
                            other => {
                                let near = nearest(other, ["EARLIEST", "LATEST"]);
                                let found = self.source.shown(at);
                                return Err(self
                                    .error(at, format!("found {found}, expected EARLIEST or LATEST{near}")));
                            }
                        }
                }
                "DURATION" => {
                    let micros = u64::try_from(self.duration(at, &setting.value.expr)?.length_micros());
                    let micros = micros.ok().filter(|micros| *micros > 0);
                    let micros = micros.ok_or_else(|| self.error(at, "DURATION must be positive"))?;
                    options.duration = Some(Duration::from_micros(micros));
                }
                "CHANGE_COLUMN" if query.is_view => {
                    return Err(self
                        .error(setting.at, "CHANGE_COLUMN is for queries that emit results, not for views"));
                }
                "CHANGE_COLUMN" => self.change_column = Some(self.word(setting, "a column name")?),
                "SHARDS" => options.shards = Some(self.count(&name, setting)?),
                "REPLICATE" => options.replicate = Some(self.count(&name, setting)?),
                _ => self.time_option(&name, setting, &mut query)?,
            }
        }
        Ok(options)
    }

    /// Binds `ALTER STREAM`.
    pub(super) fn alter_stream(&mut self, name: String, settings: &[Setting]) -> Result<Action, SqlError> {
        let Limits { duration_secs, retention_bytes, idempotency_window_secs } = self.limits(settings)?;
        Ok(Action::AlterStream(AlterStreamRequest {
            stream_name: name,
            backlog_duration_secs: duration_secs,
            retention_bytes,
            idempotency_window_secs,
        }))
    }

    pub(super) fn limits(&mut self, settings: &[Setting]) -> Result<Limits, SqlError> {
        let mut duration_secs = None;
        let mut retention_bytes = None;
        let mut idempotency_window_secs = None;
        for setting in settings {
            let is_unlimited = matches!(&setting.value.expr, Expr::Identifier(word) if word.value.eq_ignore_ascii_case("UNLIMITED"));
            match setting.name.to_ascii_uppercase().as_str() {
                "DURATION" if duration_secs.is_some() => {
                    return Err(
                        self.error(setting.at, SqlState::DuplicateColumn.fault("DURATION is given twice"))
                    );
                }
                "RETENTION_BYTES" if retention_bytes.is_some() => {
                    return Err(self.error(
                        setting.at,
                        SqlState::DuplicateColumn.fault("RETENTION_BYTES is given twice"),
                    ));
                }
                "IDEMPOTENCY_WINDOW" if idempotency_window_secs.is_some() => {
                    return Err(self.error(
                        setting.at,
                        SqlState::DuplicateColumn.fault("IDEMPOTENCY_WINDOW is given twice"),
                    ));
                }
                "IDEMPOTENCY_WINDOW" => idempotency_window_secs = Some(self.idempotency_window(setting)?),
                "DURATION" if is_unlimited => duration_secs = Some(0),
                "DURATION" => {
                    let settings = std::slice::from_ref(setting);
                    let options = self.options(settings, Configurable::default())?;
                    self.check_stream_options(settings, &options)?;
                    duration_secs =
                        options.duration.and_then(|kept| u32::try_from(kept.as_secs().max(1)).ok());
                }
                "RETENTION_BYTES" if is_unlimited => retention_bytes = Some(0),
                "RETENTION_BYTES" => retention_bytes = Some(self.size(setting)?),
                "REPLICATE" => {
                    return Err(self.error(
                        setting.at,
                        "REPLICATE cannot be changed here: run `hstream stream raise-replicas`",
                    ));
                }
                other => {
                    let text = format!(
                        "{other} cannot be changed: expected DURATION, RETENTION_BYTES or IDEMPOTENCY_WINDOW"
                    );
                    return Err(self.error(setting.at, text));
                }
            }
        }
        Ok(Limits { duration_secs, retention_bytes, idempotency_window_secs })
    }

    /// An interval, rounded up to seconds.
    fn idempotency_window(&mut self, setting: &Setting) -> Result<u32, SqlError> {
        let at = setting.value.tokens.start;
        let micros = u64::try_from(self.duration(at, &setting.value.expr)?.length_micros()).unwrap_or(0);
        match u32::try_from(micros.div_ceil(1_000_000)) {
            Ok(secs @ 1..=MAX_WINDOW_SECS) => Ok(secs),
            _ => Err(self.error(at, "IDEMPOTENCY_WINDOW must be from 1 second to 7 days")),
        }
    }

    /// A positive number of bytes, or a text such as `'10GB'`.
    fn size(&mut self, setting: &Setting) -> Result<u64, SqlError> {
        let bytes = match self.evaluated(&setting.value)? {
            Value::Integer(number) => u64::try_from(number).ok(),
            // `'10.000'` may mean ten thousand, and a limit of ten bytes would empty the stream.
            Value::Text(text) if text.contains('.') && !text.contains(|c| "kKmMgGtTpP".contains(c)) => None,
            Value::Text(text) => size::parse(&text).ok(),
            _ => None,
        };
        let expected = "RETENTION_BYTES must be a positive integer, a size such as '10GB', or UNLIMITED";
        bytes.filter(|bytes| *bytes > 0).ok_or_else(|| self.error(setting.value.tokens.start, expected))
    }

    /// A value that is a word. The standard dialect also takes a string.
    pub(super) fn word(&mut self, setting: &Setting, what: &str) -> Result<String, SqlError> {
        let at = setting.value.tokens.start;
        match &setting.value.expr {
            Expr::Identifier(word)
                if word.quote_style.is_none() || setting.name.eq_ignore_ascii_case("DEAD_LETTER_STREAM") =>
            {
                Ok(word.value.clone())
            }
            Expr::Identifier(word) if self.rules.standard_syntax => Ok(word.value.clone()),
            _ => match self.evaluated(&setting.value) {
                Ok(Value::Text(text)) if self.rules.standard_syntax => Ok(text.into_owned()),
                _ => Err(self.error(at, format!("found {}, expected {what}", self.source.shown(at)))),
            },
        }
    }

    fn count(&mut self, name: &str, setting: &Setting) -> Result<u32, SqlError> {
        let at = setting.value.tokens.start;
        let Value::Integer(number) = self.evaluated(&setting.value)? else {
            return Err(self.error(at, format!("{name} must be a whole number")));
        };
        let problem = if number < 1 { "must be 1 or more" } else { "is too large" };
        let number = u32::try_from(number).ok().filter(|number| *number > 0);
        number.ok_or_else(|| self.error(at, format!("{name} {problem}")))
    }

    /// Refuses the values that a request to create a stream cannot hold. Stored queries may have larger ones.
    pub(super) fn check_stream_options(
        &self,
        settings: &[Setting],
        options: &Options,
    ) -> Result<(), SqlError> {
        let seconds = options.duration.map(|duration| duration.as_secs());
        let limits = [
            ("DURATION", seconds, "can be at most 24855 days, which is 68 years"),
            ("SHARDS", options.shards.map(u64::from), "is too large"),
            ("REPLICATE", options.replicate.map(u64::from), "is too large"),
        ];
        for (name, value, problem) in limits {
            if value.is_some_and(|value| i32::try_from(value).is_err())
                && let Some(setting) = settings.iter().rfind(|one| one.name.eq_ignore_ascii_case(name))
            {
                return Err(self.error(setting.value.tokens.start, format!("{name} {problem}")));
            }
        }
        Ok(())
    }

    /// Binds an option about groups or windows.
    fn time_option(
        &mut self,
        name: &str,
        setting: &Setting,
        query: &mut Configurable<'_>,
    ) -> Result<(), SqlError> {
        let at = setting.value.tokens.start;
        let expr = &setting.value.expr;
        match (name, query.shared.as_deref_mut()) {
            ("GRACE", Some(shared)) => {
                return self.milliseconds(name, at, expr, 0).map(|ms| shared.grace = Some(ms));
            }
            ("TTL", Some(shared)) => {
                return self.milliseconds(name, at, expr, 1).map(|ms| shared.ttl = Some(ms));
            }
            ("KEEP", Some(_)) if query.is_view && query.window.is_none() => {
                self.scope.keep = Some(self.milliseconds(name, at, expr, 0)?);
                return Ok(());
            }
            ("IDLE_TIMEOUT", Some(shared)) => {
                return self.milliseconds(name, at, expr, 1).map(|ms| shared.idle_timeout = Some(ms));
            }
            _ => {}
        }
        let misplaced = |why: &str| Err(self.error(setting.at, format!("{name} {why}")));
        let Some(grouping) = query.grouping.as_deref_mut() else {
            return misplaced("needs a query with GROUP BY");
        };
        match (name, query.window.as_deref_mut()) {
            ("KEEP", _) if !query.is_view => return misplaced("is for views"),
            ("TTL", None) => grouping.ttl = Some(self.milliseconds(name, at, expr, 1)?),
            ("TTL", Some(_)) => {
                return misplaced("is for groups without a time window; GRACE is for windows");
            }
            (_, None) => return misplaced("is for time windows; TTL is for other groups"),
            ("GRACE", _) => grouping.grace = Some(self.milliseconds(name, at, expr, 0)?),
            ("KEEP", _) => grouping.keep = Some(self.milliseconds(name, at, expr, 0)?),
            ("IDLE_TIMEOUT", Some(Windowed { time: None, .. })) => {
                return misplaced("is for windows over a time column");
            }
            ("IDLE_TIMEOUT", _) => grouping.idle_timeout = Some(self.milliseconds(name, at, expr, 1)?),
            ("TIME_ZONE", Some(window)) => {
                window.spec.zone = Some(self.word(setting, "a time zone such as 'Europe/Berlin'")?)
            }
            (_, Some(window)) => window.spec.offset = Some(self.duration(at, expr)?),
        }
        Ok(())
    }

    pub(super) fn milliseconds(
        &mut self,
        name: &str,
        at: usize,
        expr: &Expr,
        minimum: i64,
    ) -> Result<i64, SqlError> {
        let interval = self.duration(at, expr)?;
        if interval.months != 0 {
            return Err(
                self.error(at, format!("{name} cannot use months or years, whose length varies: give days"))
            );
        }
        let length = i64::try_from(interval.length_micros() / 1000).ok().filter(|length| *length >= minimum);
        length.ok_or_else(|| self.error(at, format!("{name} needs a positive duration")))
    }
}
