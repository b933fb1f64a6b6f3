//! Lists every setting and grant that the source lacks, each with its remedy.

use super::{
    binlog::{Binlog, Interruption},
    config::Config,
    definition::describe,
    listing,
    name::{TableName, quote},
    position::Location,
    retention::Retention,
    session::{Session, code_of, field},
};
use hstream_airbyte::{
    failure::{Failure, FailureKind, Result},
    output,
};

const MISSING_PRIVILEGE: u16 = 1227;
const MISSING_DATABASE_PRIVILEGE: u16 = 1044;

pub async fn check(config: &Config) -> Result<()> {
    let mut session = Session::open(config).await?;
    let mut problems = log_settings(&session);
    let account = session.account.clone();
    if session.variable("server_id") == config.server_id.to_string() {
        problems.push("\"server_id\" is the server's own id; choose another one".to_owned());
    }

    let tables = [config.tables.clone(), listing::matching(config, &mut session).await?].concat();
    match session.try_rows(session.log_status_statement()).await {
        Ok(rows) => problems.extend(rows.iter().flat_map(|row| filtered_databases(&tables, row))),
        Err(error) if code_of(&error) == Some(MISSING_PRIVILEGE) => problems.push(format!(
            "the user may not see the binlog's position; run GRANT REPLICATION CLIENT ON *.* TO {account}"
        )),
        Err(error) => return Err(session.failure(&error, "find the end of the binlog")),
    }
    if !may_replicate(config).await? {
        problems.push(format!(
            "the user may not read the binlog; run GRANT REPLICATION SLAVE ON *.* TO {account}"
        ));
    }
    let is_renamed = !session.is_mariadb && session.connection.server_version() >= (8, 0, 22);
    let replica_status = if is_renamed { "SHOW REPLICA STATUS" } else { "SHOW SLAVE STATUS" };
    if [session.variable("log_slave_updates"), session.variable("log_replica_updates")].contains(&"OFF")
        // MariaDB shows this only to users with a further privilege.
        && session.try_rows(replica_status).await.is_ok_and(|rows| !rows.is_empty())
    {
        problems.push("the server is a replica that does not log its source's changes; start it with --log-slave-updates".to_owned());
    }

    let mut described = Vec::new();
    for table in &tables {
        let subject = table.to_string();
        match describe(&mut session, table, config).await? {
            Ok(description) => {
                if !description.warnings.is_empty() {
                    output::warn(&subject, &description.warnings.join(". "))?;
                }
                described.push((table, description));
            }
            Err(unfit) if config.tables.contains(table) => problems.push(unfit.failure.message),
            Err(unfit) => output::warn(&subject, &format!("a table is skipped: {}", unfit.failure))?,
        }
        if !session.has_gtids() && config.takes_snapshots {
            // The server checks the privilege first, so a table that does not exist tests it without a lock.
            let database = quote(&table.database);
            let result =
                session.try_rows(&format!("LOCK TABLES {database}.`hstream: no such table` READ")).await;
            let problem = format!(
                "without GTIDs, a snapshot starts with a short table lock; run GRANT LOCK TABLES ON {database}.* TO {account}"
            );
            if result.is_err_and(|error| code_of(&error) == Some(MISSING_DATABASE_PRIVILEGE))
                && !problems.contains(&problem)
            {
                problems.push(problem);
            }
        }
    }
    let described = Vec::from_iter(described.iter().map(|(table, description)| (*table, description)));
    let retention = ("retention", Retention::of(&mut session).await.warning(&account));
    for (subject, warning) in
        listing::warnings(config, &described, session.logs_cascades).into_iter().chain([retention])
    {
        warning.map_or(Ok(()), |warning| output::warn(subject, &warning))?;
    }
    session.close().await;
    report(&problems)
}

/// Fails if the server's settings make its binlog useless.
pub fn require_log_settings(session: &Session) -> Result<()> {
    report(&log_settings(session))
}

fn report(problems: &[String]) -> Result<()> {
    match problems {
        [] => Ok(()),
        [problem] => Err(Failure::config(problem)),
        _ => {
            let numbered: Vec<String> =
                (1..).zip(problems).map(|(number, problem)| format!("({number}) {problem}")).collect();
            Err(Failure::config(format!("{} things must change: {}", problems.len(), numbered.join(". "))))
        }
    }
}

fn log_settings(session: &Session) -> Vec<String> {
    let mut problems = Vec::new();
    if session.variable("log_bin") != "ON" {
        problems.push("the server writes no binlog; start it with --log-bin".to_owned());
    }
    for (name, needed) in
        [("binlog_format", "ROW"), ("binlog_row_image", "FULL"), ("binlog_row_value_options", "")]
    {
        let actual = session.variable(name);
        if actual != needed {
            let remedy = match session.is_mariadb || session.connection.server_version().0 < 8 {
                true => format!("SET GLOBAL {name} = '{needed}', add that to the server's option file"),
                false => format!("SET PERSIST {name} = '{needed}'"),
            };
            problems.push(format!("{name} is {actual}; run {remedy}, and reconnect the applications"));
        }
    }
    problems
}

/// Reads the filters in the status of the binlog.
fn filtered_databases(tables: &[TableName], status: &[String]) -> Vec<String> {
    let logged = field(status, 2);
    let ignored = field(status, 3);
    let lists = |list: &str, database: &str| list.split(',').any(|listed| listed == database);
    let is_filtered =
        |database: &&str| if logged.is_empty() { lists(ignored, database) } else { !lists(logged, database) };
    let databases: std::collections::BTreeSet<&str> =
        tables.iter().map(|table| table.database.as_str()).collect();
    let problem = |database| {
        format!(
            "the binlog leaves out the database {}; change --binlog-do-db or --binlog-ignore-db",
            quote(database)
        )
    };
    databases.into_iter().filter(is_filtered).map(problem).collect()
}

/// Asks for the binlog, because privileges may come from roles.
async fn may_replicate(config: &Config) -> Result<bool> {
    // An empty name stands for the first file.
    let request =
        async { Binlog::at(Session::open(config).await?, &Location::start_of("")).await?.header().await };
    Ok(!matches!(request.await, Err(Interruption::Failed(Failure { kind: FailureKind::Config, .. }))))
}
