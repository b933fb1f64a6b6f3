//! Plans the conditions on `NOW()` of a view.

use super::builder::Builder;
use super::edge::Edge;
use super::warnings::Warning;
use crate::expressions::Expression;
use crate::logical::operator_plans::ProjectionPlan;
use crate::logical::query::Block;
use crate::logical::select::Item;
use crate::logical::upkeep::{Upkeep, ViewPlan};
use crate::operators::clock_filter::{ClockFilter, can_follow_clock, is_volatile};
use crate::operators::pipeline::Clocks;
use crate::values::record::{Column, hidden_field};
use hstream_query::engine::{SqlError, feature};

/// A condition and its text.
pub(super) type Condition = (Expression, String);

impl Builder<'_> {
    /// Like [`Builder::project`], for a table of a join. In a view, conditions on `NOW()` follow the clock.
    pub(super) fn project_table(
        &mut self,
        input: &Edge,
        plan: ProjectionPlan,
        view: &ViewPlan,
    ) -> Result<Edge, SqlError> {
        let mut edge = input.clone();
        for mark in view.marks.iter().filter(|mark| plan.columns.contains(&Column::Hidden(mark.name.clone())))
        {
            let node = ClockFilter::new(&mark.columns, mark.condition.clone(), edge.is_updating)?;
            let node = Box::new(node.marking(&hidden_field(&mark.name)));
            edge = Edge { is_updating: true, ..self.add(node, &[&edge], Clocks::default())? };
        }
        self.project_following(&edge, plan, view.upkeep, view.upkeep.may_withdraw_tables)
    }

    /// `may_withdraw` says whether append-only rows may become rows that change.
    pub(super) fn project_following(
        &mut self,
        input: &Edge,
        mut plan: ProjectionPlan,
        upkeep: Upkeep,
        may_withdraw: bool,
    ) -> Result<Edge, SqlError> {
        let Some(condition) =
            self.take_clock_condition(&mut plan.filter, upkeep, may_withdraw || input.is_updating)
        else {
            return self.project(input, plan);
        };
        let used =
            plan.items.iter_mut().filter_map(Item::expression).flat_map(|item| item.columns()).collect();
        let kept = Kept { used, has_all: plan.items.contains(&Item::All) };
        let edge = self.filter_rows(input, &mut plan.columns, kept, plan.filter.take(), condition)?;
        self.project(&edge, plan)
    }

    /// Applies `WHERE` if a part of it follows the clock. Otherwise the next operator of the block applies it.
    pub(super) fn follow_where(&mut self, block: &mut Block, input: Edge) -> Result<Edge, SqlError> {
        let upkeep = block.select.view.upkeep;
        let mut conditions = std::mem::take(&mut block.select.view.late_conditions);
        if !conditions.is_empty() {
            conditions.extend(block.select.filter.take().map(|(condition, _)| condition));
            block.select.filter =
                Expression::all(conditions).map(|all| (all, "the condition on the joined rows".to_owned()));
        }
        let may_withdraw = upkeep.may_withdraw_rows || input.is_updating;
        let Some(condition) = self.take_clock_condition(&mut block.select.filter, upkeep, may_withdraw)
        else {
            return Ok(input);
        };
        let filter = block.select.filter.take();
        let used = block.row_expressions().into_iter().flat_map(|expression| expression.columns()).collect();
        let kept = Kept { used, has_all: block.select.items.contains(&Item::All) };
        self.filter_rows(&input, &mut block.select.columns, kept, filter, condition)
    }

    /// Removes the part of a clause that follows the clock, and warns about any other part that depends on it.
    pub(super) fn take_clock_condition(
        &mut self,
        clause: &mut Option<Condition>,
        upkeep: Upkeep,
        may_withdraw: bool,
    ) -> Option<Condition> {
        let (condition, text) =
            clause.as_ref().filter(|(condition, _)| upkeep.follows_clock && is_volatile(condition))?;
        let (timed, rest): (Vec<_>, Vec<_>) =
            condition.clone().conjuncts().into_iter().partition(can_follow_clock);
        if rest.iter().any(is_volatile) {
            self.warn(upkeep, Warning::FixedCondition(text));
        }
        let timed = Expression::all(timed)?;
        let text = text.clone();
        if !may_withdraw {
            self.warn(upkeep, Warning::PinnedCondition(&text));
            return None;
        }
        if !self.features.try_use(feature::CLOCK_CONDITION) {
            self.warn(upkeep, Warning::FirstPlanCondition(&text));
            return None;
        }
        *clause = Expression::all(rest).map(|rest| (rest, format!("the part without NOW() of {text}")));
        Some((timed, text))
    }

    /// Adds the operator that follows the clock, after a projection that applies `filter` and drops the unused columns.
    fn filter_rows(
        &mut self,
        input: &Edge,
        columns: &mut [Column],
        Kept { mut used, has_all }: Kept,
        filter: Option<Condition>,
        condition: Condition,
    ) -> Result<Edge, SqlError> {
        used.extend(condition.0.columns());
        let mut plan = ProjectionPlan { columns: columns.to_vec(), filter, ..ProjectionPlan::default() };
        plan.items.extend(has_all.then_some(Item::All));
        for (index, column) in columns.iter_mut().enumerate().filter(|(index, _)| used.contains(index)) {
            // A row keeps its key, its time and its id, but not its attributes.
            let field = match column {
                Column::Field(_) if has_all => None,
                Column::Attributes | Column::Row => {
                    *column = Column::Hidden(column.name().to_owned());
                    Some(hidden_field(column.name()))
                }
                _ => column.field(),
            };
            plan.items.extend(field.map(|field| Item::Field(field, Expression::Column(index))));
        }
        let projected = self.project(input, plan)?;
        self.filter_by_clock(&projected, columns, condition)
    }

    /// The input must be the output of an operator.
    pub(super) fn filter_by_clock(
        &mut self,
        input: &Edge,
        columns: &[Column],
        condition: Condition,
    ) -> Result<Edge, SqlError> {
        let node = ClockFilter::new(columns, condition, input.is_updating)?;
        Ok(Edge { is_updating: true, ..self.add(Box::new(node), &[input], Clocks::default())? })
    }
}

/// The parts of a row that later operators read.
struct Kept {
    used: Vec<usize>,
    has_all: bool,
}
