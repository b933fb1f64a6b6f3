//! [`ErrorKind`] and its names in the bindings.

use std::fmt;

/// Defines each kind with its number, its name, its phrase in error messages and a sentence for reference pages.
macro_rules! kinds {
    (
        $(#[$attribute:meta])*
        pub enum ErrorKind {
            $($(#[$doc:meta])* $kind:ident = $number:literal, $name:literal, $words:literal, $sentence:literal;)+
        }
    ) => {
        $(#[$attribute])*
        pub enum ErrorKind {
            $($(#[$doc])* $kind,)+
        }

        impl ErrorKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: &'static [ErrorKind] = &[$(ErrorKind::$kind),+];

            /// Returns the name in snake case. It is an atom in Erlang and a string literal in TypeScript.
            pub fn name(self) -> &'static str {
                match self {
                    $(ErrorKind::$kind => $name,)+
                }
            }

            /// Returns the name of the exception class, such as `UnavailableError`.
            pub fn class_name(self) -> &'static str {
                match self {
                    $(ErrorKind::$kind => concat!(stringify!($kind), "Error"),)+
                }
            }

            /// Returns a one-sentence description for reference pages.
            pub fn doc(self) -> &'static str {
                match self {
                    $(ErrorKind::$kind => $sentence,)+
                }
            }

            /// Returns the kind's stable number, starting at 1.
            pub fn number(self) -> u16 {
                match self {
                    $(ErrorKind::$kind => $number,)+
                }
            }

            /// Returns the phrase used in error messages.
            pub(super) fn words(self) -> &'static str {
                match self {
                    $(ErrorKind::$kind => $words,)+
                }
            }
        }
    };
}

kinds! {
    /// The category of an [`Error`](super::Error). Names, class names and numbers are stable across releases.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> hstreamdb::Result<()> {
    /// # use hstream_server::node::{Node, NodeConfig};
    /// # let dir = tempfile::tempdir().unwrap();
    /// # let config = NodeConfig { port: 0, data_dir: dir.path().join("data"), sync: false, ..Default::default() };
    /// # let node = Node::start(config).await.unwrap();
    /// # let client = hstreamdb::Client::connect(&node.url()).await?;
    /// # client.create_stream("orders", Default::default()).await?;
    /// use hstreamdb::{ErrorKind, StreamOptions};
    ///
    /// match client.create_stream("orders", StreamOptions::new()).await {
    ///     Ok(_) => println!("created"),
    ///     Err(error) if error.kind() == ErrorKind::AlreadyExists => println!("already there"),
    ///     Err(error) => return Err(error),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[non_exhaustive]
    #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
    pub enum ErrorKind {
        /// No node could serve the call.
        Unavailable = 1, "unavailable", "unavailable", "No node could serve the call.";
        /// The call reached a node that does not own the resource, even after a new owner lookup.
        Routing = 2, "routing", "no owner found", "The call reached a node that does not own the resource, even after a new lookup.";
        /// The stream, shard, subscription or other resource does not exist.
        NotFound = 3, "not_found", "not found", "The resource does not exist.";
        /// A resource with that name already exists.
        AlreadyExists = 4, "already_exists", "already exists", "A resource with that name already exists.";
        /// The input is invalid. Retrying with the same input cannot succeed.
        InvalidArgument = 5, "invalid_argument", "invalid argument", "The input is invalid; a retry with the same input cannot succeed.";
        /// The state of the resource does not allow the call.
        FailedPrecondition = 6, "failed_precondition", "not possible in this state", "The state of the resource does not allow the call.";
        /// Credentials are missing or wrong.
        Unauthenticated = 7, "unauthenticated", "not authenticated", "Credentials are missing or wrong.";
        /// The credentials do not allow the call.
        PermissionDenied = 8, "permission_denied", "permission denied", "The credentials do not allow the call.";
        /// The deadline passed. For calls with side effects, see also `OutcomeUnknown`.
        Timeout = 9, "timeout", "timed out", "The deadline passed.";
        /// The connection was lost or the deadline passed after a call with side effects was sent. The call may have
        /// been applied.
        OutcomeUnknown = 10, "outcome_unknown", "outcome unknown", "The response was lost after the request was sent, so the call may have been applied.";
        /// A limit was reached: flow control, a queue or a server quota.
        Overloaded = 11, "overloaded", "overloaded", "A limit was reached: flow control, a queue or a server quota.";
        /// The client, producer, consumer or reader was closed.
        Closed = 12, "closed", "closed", "The client, producer, consumer or reader was closed.";
        /// The caller cancelled the call.
        Cancelled = 13, "cancelled", "cancelled", "The caller cancelled the call.";
        /// Bytes could not be decoded or encoded.
        Codec = 14, "codec", "cannot decode or encode", "Bytes could not be decoded or encoded.";
        /// The server does not support the call, or was built without it. An upstream server can also lack
        /// one of its options.
        Unimplemented = 15, "unimplemented", "not offered by the server", "The server does not support the call.";
        /// The server failed or sent an invalid response.
        Internal = 16, "internal", "internal error", "The server failed or sent an invalid response.";
    }
}

impl ErrorKind {
    /// Returns the kind with this [`name`](Self::name).
    pub fn from_name(name: &str) -> Option<ErrorKind> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
