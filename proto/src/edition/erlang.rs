//! The entries for the options of the Erlang binding.

use super::{Entry, Scope};

pub(super) static E2028: &[Entry] = &[
    Entry {
        scope: Scope::Erlang,
        option: "own_process",
        value: "auto",
        with: "On a job queue, each call of the handler has its own process, so a crashed task fails its job.",
        without: "Calls share a process, and a job whose linked task crashes can be acknowledged.",
    },
    Entry {
        scope: Scope::Erlang,
        option: "elixir_nil",
        value: "true",
        with: "With `native: :elixir`, an absent value is `nil` in management results, errors and events too.",
        without: "There it is `:undefined`.",
    },
];
