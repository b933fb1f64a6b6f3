//! Tests of grouped operators in pipelines.

mod append_only;
mod finite;
pub(crate) mod harness;
mod queries;
mod updating;
mod view_copy;

use crate::binding::{self, Purpose};
use crate::logical::operator_plans::{GroupSettings, Role};
use crate::logical::select::Select;
use crate::operators::node::Mode;
use harness::{Harness, query};
use hstream_query::engine::{Context, Dialect};

fn settings(role: Role) -> GroupSettings {
    GroupSettings { role, has_updating_input: false, has_old_rows: false, is_per_window: false }
}

fn bound(text: &str, role: Role, dialect: Dialect) -> Select {
    let query = query(text, matches!(role, Role::View | Role::ViewCopy));
    binding::select(&query, &Context::new(dialect), Purpose::Stream)
        .unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn grouped_in(text: &str, settings: GroupSettings, mode: Mode, dialect: Dialect) -> Harness {
    let text = text.to_owned();
    Harness::new(move || super::node(bound(&text, settings.role, dialect), settings, mode).unwrap().0)
}

fn grouped(text: &str, settings: GroupSettings) -> Harness {
    grouped_in(text, settings, Mode::Continuous, Dialect::STANDARD)
}

fn finite(text: &str) -> Harness {
    grouped_in(text, settings(Role::Subquery), Mode::Finite, Dialect::STANDARD)
}

/// No rows.
const NONE: [&str; 0] = [];
