//! The flags and keys that have only one accepted value. They have no effect, and the help omits them.

use super::file::Server;
use clap::Args;
use clap::builder::BoolishValueParser;
use hstreamdb_proto::edition;

#[derive(Debug, Args)]
pub(super) struct FixedFlags {
    #[arg(long, hide = true, value_name = "YEAR", env = "HSTREAM_EDITION")]
    edition: Option<String>,
    #[arg(long, hide = true, value_name = "YEAR", env = "HSTREAM_POSTGRES_EDITION")]
    postgres_edition: Option<String>,
    #[arg(long, hide = true, env = "HSTREAM_POSTGRES_CLIENT_TIME_ZONE", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    postgres_client_time_zone: Option<bool>,
    #[arg(long, hide = true, env = "HSTREAM_AUTO_RESUME_QUERIES", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    auto_resume_queries: Option<bool>,
    #[arg(long, hide = true, env = "HSTREAM_COUNT_DELAYED_RECORDS", num_args = 0..=1, default_missing_value = "true", value_parser = BoolishValueParser::new())]
    count_delayed_records: Option<bool>,
}

const ZONE_IS_FIXED: &str = "--postgres-client-time-zone cannot be turned off; remove it, and run SET TIME ZONE 'UTC' \
                             in the sessions that need UTC";
const RESUMING_IS_FIXED: &str =
    "--auto-resume-queries cannot be turned off; remove it, and stop a query with PAUSE QUERY";
const COUNTING_IS_FIXED: &str = "--count-delayed-records cannot be turned on; remove it, and give strict_order to the \
                                 subscriptions that must keep their order";

impl FixedFlags {
    /// # Errors
    /// A flag, or else its key in the file, has another value. The message says what to do instead.
    pub(super) fn check(&self, file: &Server) -> Result<(), String> {
        for (name, flag, key) in [
            ("--edition", &self.edition, file.edition),
            ("--postgres-edition", &self.postgres_edition, file.postgres_edition),
        ] {
            if let Some(year) = flag.clone().or(key.map(|year| year.to_string())) {
                edition::check(&year).map_err(|why| format!("{name}: {why}"))?;
            }
        }
        for (given, accepted, refusal) in [
            (self.postgres_client_time_zone.or(file.postgres_client_time_zone), true, ZONE_IS_FIXED),
            (self.auto_resume_queries.or(file.auto_resume_queries), true, RESUMING_IS_FIXED),
            (self.count_delayed_records.or(file.count_delayed_records), false, COUNTING_IS_FIXED),
        ] {
            if given.is_some_and(|given| given != accepted) {
                return Err(refusal.to_owned());
            }
        }
        Ok(())
    }
}
