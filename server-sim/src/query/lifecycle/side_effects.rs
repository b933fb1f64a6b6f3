//! The effects of a replacement that the option `STATE` does not refuse, but that its statement warns about.

use super::continuation::Continuation;
use crate::query::definitions::definition::Definition;
use crate::query::definitions::inputs::Input;
use crate::query::running::manager::Queries;

const REPEATED_LOOKUPS: &str = "the view was rebuilt, so its stored records were joined with the current rows of its \
                                tables and views, and its totals can differ from the earlier ones";

/// Returns the warning for a query that keeps the state of a stream that was deleted and created again.
pub(super) fn recreated_source(
    before: &Definition,
    after: &Definition,
    continuation: &Continuation,
) -> Option<String> {
    if !matches!(continuation, Continuation::Resume { .. }) {
        return None;
    }
    let recreated = before
        .sources
        .iter()
        .find(|old| after.sources.iter().any(|new| new.name == old.name && new.stream != old.stream))?;
    let effect = if before.is_view {
        "the view still counts the records of the earlier stream; to count only the new one, drop the view and create \
         it again"
    } else {
        "the query continues with the new stream; its results and its state from the earlier one remain"
    };
    Some(format!("stream {} was deleted and created again, and {effect}", recreated.name))
}

impl Queries {
    /// Returns the warning for a rebuild that looks up rows for the same records a second time.
    pub(super) fn repeated_lookups(
        &self,
        before: &Definition,
        after: &Definition,
        continuation: &Continuation,
    ) -> Option<String> {
        let new_inputs = after.inputs();
        let is_read_again = |old: &Input| new_inputs.iter().any(|new| new.is_same_stream(old));
        let repeats = matches!(continuation, Continuation::Rebuild { .. })
            && before.inputs().iter().any(is_read_again)
            && self.context.traits_of(before).looks_up_rows;
        repeats.then(|| REPEATED_LOOKUPS.to_owned())
    }
}
