//! Tests that the owner of a resource gets the defaults of a statement as options.

use crate::cluster::support::{Wire, steady_cluster, wire};
use hstreamdb_proto::api::{CommandQuery, CreateQueryRequest};
use hstreamdb_proto::metadata::EDITION;
use hstreamdb_proto::structure::Object;
use serde_json::{Value, json};
use tonic::{Code, Request, Status};

async fn run(node: &Wire, sql: &str) -> Result<String, Status> {
    let response = node.clone().execute_query(CommandQuery { stmt_text: sql.to_owned() }).await?;
    Ok(Value::from_iter(response.get_ref().result_set.iter().map(|row| json!(Object(row)))).to_string())
}

#[tokio::test]
async fn forwarded_statements_keep_their_defaults() {
    let cluster = steady_cluster(2).await;
    let (owner, mut other) = (wire(&cluster, 1).await, wire(&cluster, 2).await);
    for sql in ["CREATE STREAM s", "CREATE TABLE t (id INT PRIMARY KEY)"] {
        run(&owner, sql).await.expect(sql);
        run(&other, sql).await.expect(sql);
    }
    assert!(run(&other, "INSERT INTO t VALUES (0)").await.unwrap().contains("row_count"));
    for (sql, reason) in [("INSERT INTO t VALUES (0)", "DuplicateKey"), ("SELECT 1 / id FROM t", "zero")] {
        let error = run(&other, sql).await.expect_err(sql);
        assert!(error.message().contains(reason), "{error}");
    }
    for (source, option) in [("s", "START = EARLIEST"), ("t", "STRICT = TRUE")] {
        let create = format!("CREATE OR REPLACE VIEW of_{source} AS SELECT COUNT(*) AS n FROM {source}");
        run(&owner, &create).await.unwrap();
        run(&other, &format!("{create} WHERE id > 0")).await.unwrap();
        let shown = run(&owner, &format!("SHOW CREATE VIEW of_{source}")).await.unwrap();
        assert!(shown.contains("WHERE") && shown.contains(option), "{shown}");
    }
    run(&owner, "CREATE VIEW above AS SELECT n FROM of_t").await.unwrap();
    let refused = run(&other, "CREATE OR REPLACE VIEW of_t AS SELECT id FROM t").await.unwrap_err();
    assert!(refused.message().contains("nothing was changed"), "{refused}");
    run(&other, "CREATE OR REPLACE VIEW of_t AS SELECT 'new' AS n FROM t").await.unwrap();
    assert!(run(&other, "SELECT n FROM above").await.unwrap().contains("new"));
    // Some of these names belong to the first node.
    for number in 0..6 {
        let sql = format!("CREATE VIEW v{number} AS SELECT COUNT(*) AS n FROM s");
        let request = CreateQueryRequest { sql, query_name: format!("q{number}") };
        for _ in 0..2 {
            let query = other.create_query(request.clone()).await.unwrap().into_inner();
            assert_eq!(query.query_text, format!("{} WITH (START = EARLIEST)", request.sql));
        }
    }
    for (year, code) in [(2028_u16, None), (2027, Some(Code::InvalidArgument))] {
        let mut request = Request::new(CommandQuery { stmt_text: "SHOW STREAMS".to_owned() });
        request.metadata_mut().insert(EDITION, year.into());
        assert_eq!(other.execute_query(request).await.err().map(|status| status.code()), code);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn totals_are_protected_on_another_owner_and_in_the_call_that_names_a_query() {
    let cluster = steady_cluster(2).await;
    let owner = wire(&cluster, 1).await;
    let mut other = wire(&cluster, 2).await;
    let counts =
        |key: &str| format!("CREATE OR REPLACE STREAM counts AS SELECT COUNT(*) FROM s GROUP BY {key}");
    for sql in ["CREATE STREAM s", "CREATE STREAM copied", "INSERT INTO copied SELECT a FROM s", &counts("a")]
    {
        run(&owner, sql).await.expect(sql);
    }
    let refused = other.execute_query(CommandQuery { stmt_text: counts("b") }).await.unwrap_err();
    assert!(refused.message().contains("STATE = WARN"), "{refused}");
    // Some of these names belong to the first node.
    for number in 0..6 {
        for (sql, remedy) in
            [(&*counts("b"), "STATE = WARN"), ("INSERT INTO copied SELECT b FROM s", "START")]
        {
            let request = CreateQueryRequest { sql: sql.to_owned(), query_name: format!("q{number}") };
            let refused = other.create_query(request).await.expect_err(sql);
            assert!(refused.message().contains(remedy), "{refused}");
        }
    }
    let stmt_text = counts("b WITH (STATE = WARN)");
    other.execute_query(CommandQuery { stmt_text }).await.unwrap();
    cluster.shutdown().await;
}
