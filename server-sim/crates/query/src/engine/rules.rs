//! Resolves the versions of a query into rules. All other code asks for a rule, and compares no version numbers.
//!
//! `docs/decisions/0085-query-rules-and-features.md` gives the reasons.

use super::context::{Context, Dialect, Source};
use super::session_rules::SessionRules;

/// The behaviours in which queries of different versions differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// The grammar of standard SQL applies: its tokens, keywords, precedence, clauses and options.
    pub standard_syntax: bool,
    /// An operation that can never succeed is an error.
    pub checks_types: bool,
    /// Operands are converted to the types that their operation needs.
    pub coerces_operands: bool,
    /// Large whole numbers, and arithmetic on number literals, are exact.
    pub exact_literals: bool,
    /// `a[i:j]` includes the element `j`.
    pub slice_includes_end: bool,
    /// A string after a JSON operator can be a path.
    pub json_paths: bool,
    /// `a.b` is a field of the column `a` if no source has that name.
    pub dot_selects_field: bool,
    /// `GROUP BY 1` and `GROUP BY ALL` refer to the select list.
    pub groups_by_select_list: bool,
    /// Clauses can refer to result columns by name.
    pub clauses_see_aliases: bool,
    /// The names of window bounds ignore case and the underscore.
    pub loose_window_names: bool,
    /// In `WHERE`, the names of window bounds mean these bounds, and not fields of the record.
    pub where_sees_window_bounds: bool,
    /// Windows can be measured in months and years.
    pub month_windows: bool,
    /// The step of `HOP` can be longer than its window.
    pub hop_may_skip: bool,
    /// Windows of weeks start on Monday. Otherwise they start on Thursday, like the epoch.
    pub week_starts_monday: bool,
    /// The statement knows the columns of declared streams, tables and views.
    pub knows_columns: bool,
    /// A continuous query can read views and tables.
    pub reads_views: bool,
    /// A `SELECT` without `EMIT` can read the stored records of streams.
    pub reads_stored_records: bool,
    /// A view is a single `GROUP BY`. It cannot rank or withdraw rows.
    pub view_is_one_grouping: bool,
    /// A push query is stored as its `SELECT`, which may have a `LIMIT`. Otherwise it is stored as a `CREATE STREAM`.
    pub stores_push_as_select: bool,
    /// The statement gets warnings about results that its user may not expect.
    pub warns_of_surprises: bool,
    /// `CREATE OR REPLACE` compares the aggregates, the condition and the column types of both statements.
    pub compares_replacements: bool,
    /// A grouping may take larger steps. The size limit for the results of a step depends on that.
    pub large_steps: bool,
    /// The stored form of groups.
    pub state_format: StateFormat,
    /// Event time runs on with the wall clock, and closes the windows of views too. Otherwise it is a watermark per
    /// shard.
    pub lag_clock: bool,
    /// An event time that is a number counts as milliseconds, even if it looks like a date.
    pub any_number_is_time: bool,
    /// A DECIMAL group key is stored as the object with its type label.
    pub labels_decimal_keys: bool,
    /// The planner may use [features](super::feature).
    pub plans_with_features: bool,
    /// PostgreSQL's rules apply whatever the sources declare, and a row that fails is an error.
    pub strict: bool,
    /// In `ALL -x` and `DISTINCT +x`, the word is a quantifier. Otherwise it is one only if it cannot be a column.
    pub signed_quantifiers: bool,
    /// The rules that the port of the statement adds.
    pub session: SessionRules,
}

impl Rules {
    /// The rules of new statements.
    pub const LATEST: Rules = Rules::resolve(Dialect::STANDARD, false, false);

    const fn resolve(dialect: Dialect, chose_first_dialect: bool, needs_first_plan: bool) -> Rules {
        let is_standard = dialect.0 >= Dialect::STANDARD.0;
        let is_first_by_choice = chose_first_dialect && !is_standard;
        Rules {
            standard_syntax: is_standard,
            checks_types: is_standard,
            coerces_operands: is_standard,
            exact_literals: is_standard,
            slice_includes_end: is_standard,
            json_paths: is_standard,
            dot_selects_field: is_standard,
            groups_by_select_list: is_standard,
            clauses_see_aliases: is_standard,
            loose_window_names: is_standard,
            where_sees_window_bounds: is_standard,
            month_windows: is_standard,
            hop_may_skip: !is_standard,
            week_starts_monday: is_standard,
            knows_columns: is_standard,
            reads_views: is_standard,
            reads_stored_records: is_standard,
            view_is_one_grouping: !is_standard,
            stores_push_as_select: is_standard,
            warns_of_surprises: is_standard,
            compares_replacements: is_standard,
            large_steps: is_standard,
            state_format: if is_standard { StateFormat::Exact } else { StateFormat::Basic },
            lag_clock: is_first_by_choice,
            any_number_is_time: is_first_by_choice,
            labels_decimal_keys: is_first_by_choice,
            plans_with_features: !needs_first_plan,
            strict: false,
            signed_quantifiers: false,
            session: SessionRules::NONE,
        }
    }
}

/// The stored form of groups and of their aggregates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StateFormat {
    /// Format 1, whose only numbers are INTEGER and FLOAT.
    Basic,
    /// Format 2.
    Exact,
}

impl StateFormat {
    /// Whether it stores DECIMAL values, sums beyond 64 bits, and sums of intervals.
    #[inline]
    pub fn has_exact_numbers(self) -> bool {
        self == StateFormat::Exact
    }

    /// Whether it identifies keys and aggregates by their spelling, and not by their meaning.
    pub fn identifies_by_text(self) -> bool {
        self == StateFormat::Basic
    }

    /// Whether `COUNT(DISTINCT …)` stores one sorted list of hashes.
    pub fn lists_distinct_hashes(self) -> bool {
        self == StateFormat::Basic
    }
}

impl Context {
    /// Returns the rules of the statement.
    pub fn rules(&self) -> Rules {
        let rules = Rules::resolve(self.dialect, self.chose_first_dialect, self.needs_first_plan);
        let session = if rules.standard_syntax { self.session_rules } else { SessionRules::NONE };
        Rules { strict: self.is_strict, signed_quantifiers: self.is_strict, session, ..rules }
    }

    /// Creates a context with [`Rules::LATEST`].
    pub fn latest() -> Context {
        Context::new(Dialect::STANDARD)
    }

    /// Creates the context of the expressions that [`StateFormat::Basic`] stores as text.
    pub fn of_stored_text() -> Context {
        Context::new(Dialect::FIRST)
    }

    /// Whether a statement has the same operators and state in both contexts, given the same sources.
    pub fn has_same_plan(&self, other: &Context) -> bool {
        (self.dialect, self.needs_first_plan, &self.features)
            == (other.dialect, other.needs_first_plan, &other.features)
    }

    /// Applies a node's `--sql-dialect` to a stored query, and to the views that it copies.
    #[must_use]
    pub fn with_node_default(&self, default: Dialect) -> Context {
        let mut context = self.clone();
        context.chose_first_dialect |= default == Dialect::FIRST && context.dialect == Dialect::FIRST;
        for source in &mut context.sources {
            if let Source::View { context, .. } = source {
                *context = context.with_node_default(default);
            }
        }
        context
    }
}
