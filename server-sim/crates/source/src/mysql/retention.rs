//! Finds out how long the server keeps its binlog.

use super::session::{Session, field};

const RDS_SETTING: &str = "SELECT value FROM mysql.rds_configuration WHERE name = 'binlog retention hours'";
const RDS_REMEDY: &str = "run CALL mysql.rds_set_configuration('binlog retention hours', 168)";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retention {
    Unlimited,
    Seconds(u64),
    /// Amazon RDS has a setting of its own. Without it, files are deleted within minutes.
    UnsetOnRds,
    /// The user may not read that setting.
    UnknownOnRds,
}

impl Retention {
    pub async fn of(session: &mut Session) -> Retention {
        if session.is_rds() {
            let Ok(rows) = session.try_rows(RDS_SETTING).await else { return Retention::UnknownOnRds };
            let hours =
                rows.first().and_then(|row| field(row, 0).parse::<u32>().ok()).filter(|hours| *hours > 0);
            return hours.map_or(Retention::UnsetOnRds, |hours| Retention::Seconds(u64::from(hours) * 3600));
        }
        let seconds = session.variable("binlog_expire_logs_seconds").parse().unwrap_or(0);
        let of_days = (session.variable("expire_logs_days").parse().unwrap_or(0.0) * 86400.0) as u64;
        let purges = session.variable("binlog_expire_logs_auto_purge") != "OFF";
        [seconds, of_days]
            .into_iter()
            .find(|seconds| purges && *seconds > 0)
            .map_or(Retention::Unlimited, Retention::Seconds)
    }

    pub fn warning(self, account: &str) -> Option<String> {
        let risk =
            "RDS deletes binlog files within minutes, so a pause or a long snapshot loses the position";
        match self {
            Retention::Unlimited | Retention::Seconds(_) => None,
            Retention::UnsetOnRds => Some(format!("{risk}; {RDS_REMEDY}")),
            Retention::UnknownOnRds => Some(format!(
                "by default, {risk}; {RDS_REMEDY}. To let the source check that, run GRANT SELECT ON mysql.rds_configuration TO {account}"
            )),
        }
    }
}
