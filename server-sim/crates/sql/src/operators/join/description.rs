//! Describes joins for `EXPLAIN` and in messages.

use super::clock::{Clock, Time};
use crate::expressions::window::duration;
use crate::logical::operator_plans::{JoinKind, JoinPlan};

/// The first sentences for any join.
fn method(plan: &JoinPlan) -> Vec<String> {
    let kind = match plan.kind {
        JoinKind::Inner => "Inner",
        JoinKind::Left => "Left",
        JoinKind::Right => "Right",
        JoinKind::Full => "Full",
        JoinKind::Semi => "Semi",
        JoinKind::Anti => "Anti",
    };
    let [left, right] = &plan.sides;
    let on = if plan.text.is_empty() { String::new() } else { format!(" on {}", plan.text) };
    let search = match left.keys.len() {
        0 => "Compares all pairs of rows, because no equality serves as a hash key.".to_owned(),
        1 => "Finds partners by a hash of 1 key.".to_owned(),
        keys => format!("Finds partners by a hash of {keys} keys."),
    };
    vec![format!("{kind} join of {} and {}{on}.", left.name, right.name), search]
}

pub(super) fn interval(plan: &JoinPlan, clock: &Clock) -> Vec<String> {
    let mut sentences = method(plan);
    if clock.times[0] == Time::Unordered {
        sentences.push("Keeps the rows of each input until the other input has ended.".to_owned());
        return sentences;
    }
    for (side, input) in plan.sides.iter().enumerate() {
        let time = if input.time.is_some() { "event time" } else { "time" };
        let other = &plan.sides[1 - side].name;
        sentences.push(match clock.retention(side) {
            0 => format!("Keeps a row of {} until {other} has passed its {time}.", input.name),
            ms => format!("Keeps a row of {} until {other} is {} past its {time}.", input.name, duration(ms)),
        });
    }
    sentences
}

/// `side` is the append-only side.
pub(super) fn lookup(plan: &JoinPlan, side: usize) -> Vec<String> {
    let stream = &plan.sides[side].name;
    let table = &plan.sides[1 - side].name;
    let mut sentences = method(plan);
    sentences.push(format!("Keeps the current rows of {table}, and looks up each row of {stream} once."));
    sentences
}

pub(super) fn updating(plan: &JoinPlan) -> Vec<String> {
    let mut sentences = method(plan);
    sentences.push(
        "Keeps the current rows of both inputs, and updates the results when either changes.".to_owned(),
    );
    sentences
}

/// The row error for a late row.
pub(super) fn late(plan: &JoinPlan, side: usize) -> String {
    let other = &plan.sides[1 - side].name;
    format!(
        "its partners in {other} may have expired; WITH (GRACE = INTERVAL …) keeps the rows of a join for longer"
    )
}
