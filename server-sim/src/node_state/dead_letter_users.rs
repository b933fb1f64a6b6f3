//! Finds the subscriptions and queries that keep their dead-letter stream from being deleted without force.

use super::access::Access;
use crate::error::{Class, Result, ServerError};
use crate::stream::StreamId;
use serde::Serialize;

/// Maximum number of names in an error.
const MAX_NAMED: usize = 5;

/// The subscriptions and queries that have a stream as their dead-letter stream, as one caller sees them.
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct DeadLetterUsers {
    /// Such as `subscription billing` or `query late`.
    named: Vec<String>,
    /// The number of those that the caller may not see.
    hidden: usize,
}

impl DeadLetterUsers {
    /// Returns the users that this node knows.
    pub(crate) fn of(node: &Access, name: &str, stream: StreamId) -> DeadLetterUsers {
        let resources = node.as_server();
        let subscriptions = resources.subscriptions.with_dead_letter_stream(name).into_iter();
        let subscriptions = subscriptions
            .map(|one| node.can_see(&one.stream_name).then(|| format!("subscription {}", one.id)));
        let queries = resources.queries.context().catalog.read().with_dead_letter_stream(stream).into_iter();
        let queries = queries.map(|one| {
            let is_visible = !one.is_push() && one.check_see(node.caller()).is_ok();
            is_visible.then(|| format!("query {}", one.id))
        });
        let mut users = DeadLetterUsers::default();
        for user in subscriptions.chain(queries) {
            match user {
                Some(user) => users.named.push(user),
                None => users.hidden += 1,
            }
        }
        users
    }

    pub(crate) fn count(&self) -> usize {
        self.named.len() + self.hidden
    }

    /// Checks that a stream has no such users. Reflects all earlier writes of any node.
    ///
    /// # Errors
    /// [`Class::FoundSubscription`], or any store error.
    pub(crate) async fn check_none(node: &Access, name: &str, stream: StreamId) -> Result<()> {
        let resources = node.as_server();
        resources.subscriptions.catch_up().await?;
        resources.queries.context().catalog.catch_up().await?;
        let refusal = DeadLetterUsers::of(node, name, stream).refusal();
        refusal.map_or(Ok(()), |text| Err(ServerError::new(Class::FoundSubscription, text)))
    }

    fn refusal(mut self) -> Option<String> {
        let more = self.named.len().saturating_sub(MAX_NAMED);
        self.named.truncate(MAX_NAMED);
        self.named.extend((more > 0).then(|| format!("{more} more")));
        self.named.extend(match self.hidden {
            0 => None,
            1 => Some("a subscription or query that this token cannot list".to_owned()),
            count => Some(format!("{count} subscriptions or queries that this token cannot list")),
        });
        let remedy = "change or delete them first, or delete the stream with force";
        (!self.named.is_empty())
            .then(|| format!("it is the dead-letter stream of {}; {remedy}", self.named.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_a_few_users_and_counts_the_others() {
        assert_eq!(DeadLetterUsers::default().refusal(), None);
        let named = (1..=7).map(|number| format!("query q{number}")).collect();
        let text = DeadLetterUsers { named, hidden: 3 }.refusal().unwrap();
        assert!(text.contains("query q4, query q5, 2 more, 3 subscriptions or queries that"), "{text}");
    }
}
