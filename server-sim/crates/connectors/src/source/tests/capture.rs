//! Tests of sources with transactions.

use super::harness::{Harness, Started};
use crate::run::{End, Failure};
use crate::settings::OnTableError;
use crate::source::remove_log;
use hstream_records::commit_log::{Commit, CommitReader, Link, MAX_COMMIT_BYTES, SourceLog};
use hstream_records::decoder::Unpacked;
use hstream_store::{FIRST_LSN, LogStore as _, ReadLimits};
use hstreamdb_proto::change::Attributes;
use hstreamdb_proto::change::TableState::{self, CatchingUp, Copying, Failed, InSync, Stale};

/// Prints the messages. `change` takes a table, an ordinal, a key and further fields.
const FUNCTIONS: &str = r#"
timeline() { say '{"type":"TIMELINE","timeline":{"id":"%s","start":%s,"end":%s}}' "$@"; }
begin() { say '{"type":"BEGIN","begin":{"position":%s,"time":17672256000000%s,"id":"x%s"}}' $1 $1 $1; }
commit() { say '{"type":"COMMIT"}'; }
reached() { say '{"type":"REACHED","position":%s}' $1; }
change() { say '{"type":"RECORD","record":{"stream":"%s","emitted_at":1,"op":"update","ordinal":%s,"data":{"key":{"id":%s}%s}}}' "$@"; }
open() { say '{"type":"TRUNCATE","truncate":{"stream_descriptor":{"name":"%s"},"snapshot":true}}' $1; }
row() { say '{"type":"RECORD","record":{"stream":"%s","emitted_at":1,"op":"snapshot","data":{"key":{"id":%s}}}}' "$@"; }
part() { say '{"type":"SNAPSHOT_PART","snapshot_part":{"stream_descriptor":{"name":"%s"},"id":%s}}' $1 ${2:-0}; }
close() { say '{"type":"SNAPSHOT_END","snapshot_end":{"stream_descriptor":{"name":"%s"},"position":%s}}' "$@"; state $1 '{"done":1}' 0; }
table() { say '{"type":"TABLE","table":{"stream_descriptor":{"name":"%s"},"state":"%s","reason":"why"}}' "$@"; }
large() { printf ',"value":{"id":1,"photo":"%0*d"}' $1 0; }
"#;

fn declaration(table: &str, column: &str) -> String {
    format!(
        r#"{{"name":"{table}","json_schema":{{"title":"{column}"}},"supported_sync_modes":["incremental"],"source_defined_primary_key":[["key","id"]]}}"#
    )
}

fn declare(table: &str, column: &str) -> String {
    format!(r#"say '{{"type":"CATALOG","catalog":{{"streams":[{}]}}}}'"#, declaration(table, column))
}

/// Returns a source whose tables `a` and `b` are empty and in sync at the position 10.
async fn source(shards: u32) -> Harness {
    let mut harness = Harness::new().await;
    (harness.has_extension, harness.is_endless, harness.settings.shards) = (true, true, shards);
    harness.capture("timeline t null 10; reached 10; open a; close a 10; open b; close b 10").await;
    harness
}

impl Harness {
    fn start_capture(&mut self, script: &str) -> Started {
        let offers = [declaration("a", "old"), declaration("b", "old")].join(",");
        self.start(&offers, &format!("{FUNCTIONS}{script}"))
    }

    async fn try_capture(&mut self, script: &str) -> Result<End, Failure> {
        self.start_capture(script).end().await
    }

    /// Runs a script, and returns the last entry.
    async fn capture(&mut self, script: &str) -> Commit {
        assert_eq!(self.try_capture(script).await, Ok(End::Completed));
        self.commits().await.pop().unwrap()
    }

    /// Returns all entries, and checks that the ends of each cover exactly the records up to its position.
    async fn commits(&self) -> Vec<Commit> {
        let log = SourceLog::find(&*self.meta, "people").await.unwrap().unwrap().log;
        let (mut reader, mut commits) = (CommitReader::open(self.log.clone(), log, 0).unwrap(), Vec::new());
        let limits = ReadLimits { max_batches: usize::MAX, max_bytes: usize::MAX };
        while let Some(commit) = reader.try_next().await.unwrap() {
            for &(shard, end) in commit.tables.iter().flat_map(|table| &table.ends) {
                for batch in self.log.read(shard, FIRST_LSN, limits).await.unwrap_or_default().batches {
                    for record in Unpacked::open(&batch).unwrap().records() {
                        let position = Attributes::of(record).position;
                        assert!(
                            position.is_none_or(|at| (at <= commit.position) == (batch.lsn <= end)),
                            "{commit:?}"
                        );
                    }
                }
            }
            commits.push(commit);
        }
        assert!(commits.is_sorted_by(|a, b| a.number + 1 == b.number && a.time_ms < b.time_ms));
        commits
    }

    /// Describes the records of a stream in the order of their positions, by key and snapshot mark.
    async fn changes(&self, stream: &str) -> String {
        let mut headers: Vec<_> =
            self.records(stream).await.into_iter().filter_map(|record| record.header).collect();
        headers.sort_by_key(|header| header.attributes.get("cdc_position").cloned());
        let described = headers
            .into_iter()
            .map(|header| header.key + header.attributes.get("cdc_snapshot").map_or("", |mark| mark));
        described.collect::<Vec<_>>().join(" ")
    }
}

fn states(commit: &Commit) -> Vec<TableState> {
    commit.tables.iter().map(|table| table.state).collect()
}

#[tokio::test]
async fn a_source_is_behind_until_it_has_reached_the_end_of_the_log() {
    for (script, is_behind) in [
        (":", true),
        ("timeline t 10 30; begin 20; change a 0 1; commit; reached 29", true),
        ("timeline t 10 30; begin 30; change a 0 1; commit", false),
        ("timeline t 10 30; reached 30", false),
        ("timeline t 10 10", false),
    ] {
        let mut harness = source(1).await;
        let started = harness.start_capture(script);
        let progress = started.progress.clone();
        progress.set_behind(true);
        assert_eq!((started.end().await, progress.is_behind()), (Ok(End::Completed), is_behind), "{script}");
    }
}

#[tokio::test]
async fn a_replay_stores_each_change_once_and_commits_only_whole_transactions() {
    let mut harness = source(3).await;
    let start = "timeline t 10 30; begin 20; change a 0 1; change b 1 2; commit; begin 30";
    // Table b lacks its change, as if its batch had not arrived.
    assert!(harness.capture(&format!("{start}; change a 1 4")).await.position.transaction < 30);
    assert!(harness.capture(start).await.position.transaction < 30);
    let last = harness.capture(&format!("{start}; change b 0 3; change a 1 4; change a 2 5; commit")).await;
    assert_eq!(
        (last.position.transaction, last.is_partial, states(&last)),
        (30, false, vec![InSync, InSync])
    );
    assert_eq!([harness.changes("a").await, harness.changes("b").await], ["1 4 5", "2 3"]);
    let mut headers = harness.records("a").await.into_iter().filter_map(|record| record.header);
    let attributes = headers.find(|header| header.key == "5").unwrap().attributes;
    assert_eq!(
        ["cdc_op", "cdc_position", "cdc_transaction", "cdc_commit_time"].map(|name| &*attributes[name]),
        ["update", &last.position.to_string(), "x30", "2026-01-01T00:00:00.000030Z"]
    );
}

#[tokio::test]
async fn nothing_is_skipped_if_positions_are_not_comparable() {
    // Another timeline, a rewound log, and a run without transactions in between.
    for (between, timeline) in [(":", "u 10 40"), (":", "t 10 25"), ("record b '{}'", "t 10 40")] {
        let mut harness = source(1).await;
        harness.capture("timeline t 10 30; begin 30; change a 0 1; commit").await;
        harness.capture(between).await;
        let replay = format!("timeline {timeline}; begin 20; change a 0 2; commit");
        assert_eq!(states(&harness.capture(&replay).await), [CatchingUp, CatchingUp]);
        assert_eq!(states(&harness.capture(&format!("{replay}; reached 40")).await), [InSync, InSync]);
        assert_eq!(harness.changes("a").await, "1 2");
    }
}

#[tokio::test]
async fn snapshots_are_marked_and_an_interrupted_one_keeps_its_table_copying() {
    let mut harness = source(2).await;
    let first =
        "timeline t 10 10; open a; row a 1; row a 2; row a 3; close a 10; open b; row b 1; close b 20";
    assert_eq!(states(&harness.capture(first).await), [InSync, CatchingUp]);
    assert_eq!(
        states(&harness.capture("timeline t 20 20; open a; row a 4; row a 5").await),
        [Copying, InSync]
    );
    assert_eq!(states(&harness.capture("timeline t 20 20; table a in_sync").await), [Copying, InSync]);
    let again = "timeline t 20 20; open a; row a 6; close a 20; open b; begin 30; change b 0 2; commit; open b; close b 30";
    assert_eq!(states(&harness.capture(again).await), [InSync, InSync]);
    assert_eq!(harness.changes("a").await, "1first 2 3last begin begin 4 begin begin 6last");
    assert_eq!(harness.changes("b").await, "1only begin begin 2 only only");
}

#[tokio::test]
async fn a_later_run_continues_a_snapshot_only_while_it_is_open() {
    let mut harness = source(1).await;
    let rest = "part a $HSTREAM_OPEN_SNAPSHOTS; row a 4; close a 20";
    harness.capture("timeline t 10 10; open a; row a 1; part a 7; row a 2; part a 7").await;
    let last = harness.capture(&format!("timeline t 10 20; begin 20; change a 0 3; commit; {rest}")).await;
    assert_eq!(states(&last), [InSync, InSync]);
    assert_eq!(harness.changes("a").await, "1first 2 3 4last");
    // Another snapshot, a rest without rows, a source that gives up, and a run without transactions.
    for between in [
        "timeline t 20 20; open a",
        "timeline t 20 20; part a 8; close a 20",
        "timeline t 20 20; part a null",
        "record a '{}'",
    ] {
        harness.capture("timeline t 20 20; open a; row a 1; part a 8").await;
        drop(harness.try_capture(between).await);
        let failure = harness.try_capture(&format!("timeline t 20 20; {rest}")).await.unwrap_err();
        assert!(failure.why.contains("without its start"), "{between}: {failure}");
    }
    assert!(!harness.changes("a").await.contains("only"));
}

#[tokio::test]
async fn a_skipped_row_makes_its_table_stale_until_the_whole_row_is_written() {
    let mut harness = source(1).await;
    let start = "timeline t 10 20; begin 20; change a 0 1 $(large 100000); change a 1 2";
    let failure = harness.try_capture(start).await.unwrap_err();
    assert!(failure.final_ && failure.why.contains("on_table_error"), "{failure}");
    harness.settings.on_table_error = Some(OnTableError::Continue);
    harness.capture(start).await;
    let last = harness.capture(&format!("{start}; commit")).await;
    assert!([r#"{"id":1}"#, "photo"].iter().all(|part| last.tables[0].reason.contains(part)), "{last:?}");
    let partly =
        r#"timeline t 20 30; begin 30; change a 0 1 ',"unchanged":["photo"]'; commit; table b failed"#;
    assert_eq!(states(&harness.capture(partly).await), [Stale, Failed]);
    assert_eq!(
        states(&harness.capture("timeline t 30 40; begin 40; change a 0 1; commit").await),
        [InSync, Failed]
    );
}

#[tokio::test]
async fn the_attributes_of_a_change_do_not_count_towards_its_size() {
    let mut harness = source(1).await;
    harness.capture("timeline t 10 20; begin 20; change a 0 1 $(large 99810); change a 1 2; commit").await;
    assert_eq!(harness.changes("a").await, "1 2");
    assert!(prost::Message::encoded_len(&harness.records("a").await[0]) > harness.max_record_size);
}

#[tokio::test]
async fn a_large_transaction_is_committed_in_parts() {
    let mut harness = source(1).await;
    harness.max_record_size = 1 << 20;
    let rows = MAX_COMMIT_BYTES / 1_000_000 + 1;
    let changes = format!(
        "change a 0 1 $(large 1000000) > $SHARED/row; for n in $(seq {rows}); do sed s/:0,/:$n,/ $SHARED/row; done"
    );
    harness.try_capture(&format!("timeline t 10 20; begin 20; {changes}; commit")).await.unwrap();
    let parts = harness.commits().await.into_iter().filter(|commit| commit.position.transaction == 20);
    assert_eq!(parts.map(|commit| commit.is_partial).collect::<Vec<_>>(), [true, false]);
}

#[tokio::test]
async fn a_replay_adds_no_schema_version() {
    let mut harness = source(1).await;
    let (old, new) = (declare("a", "old"), declare("a", "new"));
    let script = format!(
        "timeline t 10 30; {old}; begin 20; change a 0 1; commit; begin 30; {new}; change a 0 2; commit"
    );
    harness.capture(&script).await;
    let table = harness.capture(&script).await.tables.remove(0);
    let link = Link::find(&*harness.meta, table.stream_id).await.unwrap().unwrap();
    let versions: Vec<_> =
        link.schemas.iter().map(|schema| (schema.version, schema.after.transaction)).collect();
    assert_eq!((table.schema_version, versions), (2, vec![(1, 0), (2, 20)]));
    assert_eq!(link.latest().unwrap().key, ["id"]);
}

#[tokio::test]
async fn the_log_follows_tables_and_streams_and_goes_with_its_source() {
    let mut harness = source(1).await;
    let added = harness
        .capture(&format!("timeline t 10 10; {}; open c; row c 1; close c 10", declare("c", "x")))
        .await;
    assert_eq!((states(&added), harness.changes("c").await), (vec![InSync; 3], "1only".to_owned()));
    harness.streams.delete("b", true, |_| Box::pin(async { Ok(false) })).await.unwrap();
    harness
        .saved
        .put(vec![crate::source::DiscoveredStreams::expire(&harness.saved).await.unwrap()])
        .await
        .unwrap();
    let last = harness.capture("timeline t 10 10").await;
    assert_eq!((states(&last), last.tables[2].is_dropped), (vec![InSync, Stale, Failed], true));
    assert_eq!(harness.meta.list(Link::PREFIX).await.unwrap().len(), 3);

    remove_log(&*harness.meta, &harness.streams, 7).await.unwrap();
    let keys: Vec<_> = harness.meta.list("capture/").await.unwrap().into_iter().map(|(key, _)| key).collect();
    assert_eq!((keys, harness.streams.with_prefix(".").len()), (vec!["capture/epoch".to_owned()], 0));
}

#[tokio::test]
async fn messages_out_of_order_fail_the_run() {
    let mut harness = source(1).await;
    for script in [
        "begin 10",
        "commit",
        "change a 0 1",
        "row a 1",
        "begin 20; open a",
        "begin 20; change a 1 1; change a 1 2",
    ] {
        let failure = harness.try_capture(&format!("timeline t 10 20; {script}")).await.unwrap_err();
        assert!(failure.why.contains("report this"), "{script}: {failure}");
    }
}

#[tokio::test]
async fn only_a_complete_snapshot_supersedes_records_also_across_runs() {
    let mut harness = source(2).await;
    let before = harness.capture("timeline t 10 20; begin 20; change a 0 1; change a 1 2; commit").await;
    let open = harness.capture("timeline t 20 20; open a; row a 1; part a; state a '{}' 0").await;
    assert!(open.tables[0].superseded.is_empty());
    harness.capture("timeline t 20 20; part a; row a 2; close a 20").await;
    let ends = Vec::from_iter(before.tables[0].ends.iter().map(|(_, end)| *end));
    assert_eq!(harness.capture("timeline t 20 20; open a; row a 1").await.tables[0].superseded, ends);
}

#[tokio::test]
async fn an_uncaptured_table_is_listed_until_a_run_no_longer_reports_it() {
    let mut harness = source(1).await;
    for (script, expected) in [
        ("table x skipped; table y skipped; table z skipped; table z dropped", "xy"),
        (":", "xy"),
        ("table y skipped; reached 10", "y"),
        ("reached 10", ""),
    ] {
        let last = harness.capture(&format!("timeline t 10 10; {script}")).await;
        let listed = SourceLog::find(&*harness.meta, "people").await.unwrap().unwrap().uncaptured;
        assert_eq!(String::from_iter(listed.into_iter().map(|table| table.name)), expected);
        assert_eq!(last.uncaptured_hash == 0, expected.is_empty());
    }
}
