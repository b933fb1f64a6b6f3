//! The times in the options of streams and subscriptions as `Duration`s.
//!
//! The server takes whole seconds or milliseconds. Durations are rounded up, because zero has its own meaning.

use super::{
    stream_changes::AlterStreamOptions, streams::StreamOptions,
    subscription_changes::AlterSubscriptionOptions, subscriptions::SubscriptionOptions,
    whole_seconds as seconds,
};
use std::time::Duration;

fn milliseconds(duration: Duration) -> u32 {
    seconds(duration.saturating_mul(1000))
}

macro_rules! durations {
    ($($options:ident { $($name:ident => $plain:ident in $unit:ident),* })*) => {$(
        impl $options {$(
            #[doc = concat!(
                "Like [`", stringify!($plain), "`](Self::", stringify!($plain), "), with a duration that is rounded up to whole ",
                stringify!($unit), "."
            )]
            pub fn $name(self, duration: Duration) -> Self {
                self.$plain($unit(duration))
            }
        )*}
    )*};
}

durations! {
    StreamOptions { backlog_duration => backlog_duration_secs in seconds }
    AlterStreamOptions { backlog_duration => backlog_duration_secs in seconds }
    SubscriptionOptions {
        backoff_base => backoff_base_ms in milliseconds,
        backoff_max => backoff_max_ms in milliseconds
    }
    AlterSubscriptionOptions {
        ack_timeout => ack_timeout_secs in seconds,
        backoff_base => backoff_base_ms in milliseconds,
        backoff_max => backoff_max_ms in milliseconds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_up_and_saturate() {
        let (stream, subscription) = (StreamOptions::new, SubscriptionOptions::new);
        for (duration, secs, ms) in [
            (Duration::ZERO, 0, 0),
            (Duration::from_nanos(1), 1, 1),
            (Duration::from_millis(1500), 2, 1500),
            (Duration::from_secs(60), 60, 60_000),
            (Duration::MAX, u32::MAX, u32::MAX),
        ] {
            assert_eq!(stream().backlog_duration(duration), stream().backlog_duration_secs(secs));
            assert_eq!(
                subscription()
                    .ack_timeout(duration.max(Duration::from_nanos(1)))
                    .backoff_base(duration)
                    .backoff_max(duration),
                subscription().ack_timeout_secs(secs.max(1)).backoff_base_ms(ms).backoff_max_ms(ms)
            );
        }
    }
}
