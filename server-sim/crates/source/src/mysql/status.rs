//! Warns before the saved position expires, and after a gap.
//!
//! The server keeps no binlog for a reader's sake, so there are no retained bytes to report.

use super::{
    binlog::{Binlog, Interruption},
    config::Config,
    gaps::Gaps,
    position::{Location, Position},
    resume,
    retention::Retention,
    session::{Session, field},
};
use crate::{source::Status, state::State};
use hstream_airbyte::failure::Result;

pub async fn status(config: &Config, state: &State) -> Result<Status> {
    let gap = Gaps::of(state).warning();
    let Some(saved) = resume::saved_position(state)?.filter(|_| !state.streams.is_empty()) else {
        return Ok(Status::of_warnings(gap.as_slice()));
    };
    let mut session = Session::open(config).await?;
    let retention = Retention::of(&mut session).await;
    let unset = retention.warning(&session.account).filter(|_| retention == Retention::UnsetOnRds);
    let warning = expiry(config, &mut session, &saved, retention).await;
    session.close().await;
    let warning = match warning {
        Ok(warning) => warning,
        Err(Interruption::Gap(reason)) => Some(format!("{reason}. The tables need a new snapshot")),
        Err(Interruption::Failed(failure)) => return Err(failure),
    };
    Ok(Status::of_warnings(&Vec::from_iter(warning.into_iter().chain(unset).chain(gap))))
}

/// Returns a warning once half of the retention time of the position's file has passed.
async fn expiry(
    config: &Config,
    session: &mut Session,
    saved: &Position,
    retention: Retention,
) -> std::result::Result<Option<String>, Interruption> {
    // This usual case needs no request for the binlog, which the server would note in its own log.
    let end = session.end_of_log().await?;
    if end.server == saved.server && end.location.file == saved.location.file && end.includes(saved) {
        return Ok(None);
    }
    let file = resume::verify(config, session, saved).await?;
    let Retention::Seconds(retention) = retention else { return Ok(None) };
    // A file's time counts from its last write, which is when the next one was created.
    let Some(next) = session.log_files().await?.into_iter().skip_while(|end| *end.file != *file).nth(1)
    else {
        return Ok(None);
    };
    let mut next =
        Binlog::at(Session::reopen(config, &session.server).await?, &Location::start_of(&next.file)).await?;
    let closed = next.header().await?;
    let now = field(&session.row("SELECT UNIX_TIMESTAMP()", "read the clock").await?, 0).parse::<u64>().ok();
    let age = now.zip(closed).map_or(0, |(now, closed)| now.saturating_sub(closed.into()));
    let when = match retention.saturating_sub(age) {
        0 => "at any time".to_owned(),
        left @ ..7200 => format!("in {} min", left.div_ceil(60)),
        left => format!("in {} h", left / 3600),
    };
    let setting = if session.is_rds() { "'binlog retention hours'" } else { "binlog_expire_logs_seconds" };
    Ok((age >= retention.div_ceil(2)).then(|| {
        format!(
            "the saved position is in {file}, which the server may delete {when}; let the connector catch up, or raise \
             {setting}"
        )
    }))
}
