//! The entries for the options of clients.

use super::{Entry, Scope};

pub(super) static E2027: &[Entry] = &[
    Entry {
        scope: Scope::Client,
        option: "native",
        value: "true",
        with: "Times, decimals, bytes and large integers are stored with their types, and arrive as the language's own values.",
        without: "They arrive as text, as floats or with type labels.",
    },
    Entry {
        scope: Scope::Client,
        option: "reconnect_after_fork",
        value: "true",
        with: "A Python client works in a forked process.",
        without: "Its calls fail there.",
    },
    Entry {
        scope: Scope::Client,
        option: "retry_first_append",
        value: "true",
        with: "The client's first append to a stream outlasts an outage, as later ones do.",
        without: "It fails after about a second.",
    },
    Entry {
        scope: Scope::Stream,
        option: "backlog_duration_secs",
        value: "0",
        with: "A stream keeps its records until you set a limit.",
        without: "Records expire after a day, or after seven if the command line created the stream.",
    },
    Entry {
        scope: Scope::Stream,
        option: "if_not_exists",
        value: "true",
        with: "Creating a stream that exists succeeds, and changes nothing.",
        without: "It fails.",
    },
    Entry {
        scope: Scope::Subscription,
        option: "offset",
        value: "earliest",
        with: "A new subscription includes the stored records.",
        without: "It starts with the next append.",
    },
    Entry {
        scope: Scope::Subscription,
        option: "if_not_exists",
        value: "true",
        with: "Creating a subscription that exists succeeds, and changes nothing.",
        without: "It fails.",
    },
    Entry {
        scope: Scope::Queue,
        option: "backoff_on_lost_worker",
        value: "true",
        with: "A job that was running at two lost workers waits for the back-off.",
        without: "It goes to the next worker at once.",
    },
    Entry {
        scope: Scope::Producer,
        option: "flush_at_exit",
        value: "true",
        with: "Python's exit waits up to 5 s for submitted records.",
        without: "They are lost unless the producer is closed, and the log says so.",
    },
    Entry {
        scope: Scope::Producer,
        option: "on_misfit",
        value: "refuse",
        with: "A writer refuses a value that does not fit its declared column.",
        without: "The record is stored, with a warning.",
    },
    Entry {
        scope: Scope::Consumer,
        option: "nack_backoff_ms",
        value: "1000",
        with: "If the subscription has no back-off, a nacked record waits from a second up to a minute.",
        without: "It returns at once.",
    },
    Entry {
        scope: Scope::Consumer,
        option: "redeliver_on_lease_end",
        value: "true",
        with: "The records of a killed worker go to other workers after 5 seconds.",
        without: "Those that it had started wait for the ack timeout.",
    },
    Entry {
        scope: Scope::Handler,
        option: "on_error",
        value: "nack",
        with: "A failed record is retried within seconds, with a growing delay.",
        without: "It waits for the ack timeout, by default ten minutes.",
    },
    Entry {
        scope: Scope::Handler,
        option: "on_unreadable",
        value: "nack",
        with: "A batch that cannot be decoded is retried like a failed record.",
        without: "It is acknowledged, with a warning.",
    },
    Entry {
        scope: Scope::Handler,
        option: "order_by",
        value: "auto",
        with: "On an unshared subscription, concurrent record handlers run in order per key.",
        without: "Each shard has one handler at a time.",
    },
    Entry {
        scope: Scope::Handler,
        option: "stop_waits_for_calls",
        value: "true",
        with: "A stop waits beyond its timeout for a thread or a promise that still runs, and acknowledges its record.",
        without: "It returns at its timeout, and another worker may run the record beside that call.",
    },
];

pub(super) static E2028: &[Entry] = &[
    Entry {
        scope: Scope::Client,
        option: "retry_open",
        value: "true",
        with: "Opening a producer or a reader outlasts a restart of the server.",
        without: "It fails after about a second.",
    },
    Entry {
        scope: Scope::Handler,
        option: "hold_key_ms",
        value: "120000",
        with: "A failed record keeps its place in its key for two minutes, while other keys continue.",
        without: "Later records of its key overtake it at once.",
    },
    Entry {
        scope: Scope::Handler,
        option: "stop_lets_jobs_finish",
        value: "true",
        with: "On a job queue, a stop signals the running calls only shortly before its timeout.",
        without: "It signals them at once.",
    },
];
