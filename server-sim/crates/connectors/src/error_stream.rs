//! The error stream of a connector, which reports records that could not be stored or were
//! rejected.

use super::fencing::Fencing;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hstream_cluster::ownership::Claim;
use hstream_records::encoder::{Batch, Header, NewRecord};
use hstream_store::condition::Priority;
use hstream_streams::error::Class;
use hstream_streams::stream::{NewStream, Stream, Streams};
use serde_json::{Map, Value, json};
use std::sync::Arc;

/// Maximum bytes of a record that an entry quotes. JSON escaping expands them at most sixfold, and
/// upstream clients accept messages of 4 MiB.
const MAX_TEXT: usize = 512 << 10;
/// Maximum entries and payload bytes per batch.
const MAX_NOTES: u32 = 1000;
const MAX_BYTES: usize = 1 << 20;

/// The fields of an entry in the error stream.
pub type ErrorEntry = Map<String, Value>;

/// Adds a record to an entry, as `text`, or as `base64` if it is not UTF-8. Sets `is_cut` if the
/// record is truncated.
pub fn repeat(note: &mut ErrorEntry, record: &[u8]) {
    let (name, value, is_cut) = match std::str::from_utf8(record) {
        Ok(text) => {
            let kept = text.get(..text.floor_char_boundary(MAX_TEXT)).unwrap_or_default();
            ("text", kept.to_owned(), kept.len() < text.len())
        }
        Err(_) => {
            let kept = record.get(..MAX_TEXT).unwrap_or(record);
            ("base64", STANDARD.encode(kept), kept.len() < record.len())
        }
    };
    note.insert(name.to_owned(), value.into());
    if is_cut {
        note.insert("is_cut".to_owned(), true.into());
    }
}

/// Writes JSON entries to the error stream of one connector. Cheap to clone.
///
/// The record key is the connector's name. The first entry creates the stream.
#[derive(Debug, Clone)]
pub struct ErrorStream {
    fencing: Arc<Fencing>,
    streams: Arc<Streams>,
    stream: Option<String>,
    connector: String,
    claim: Claim,
    priority: Priority,
}

impl ErrorStream {
    /// Creates the writer for `connector`. Without a `stream`, it discards all entries.
    pub fn open(
        fencing: Arc<Fencing>,
        streams: Arc<Streams>,
        stream: Option<String>,
        connector: impl Into<String>,
        claim: Claim,
    ) -> ErrorStream {
        ErrorStream {
            fencing,
            streams,
            stream,
            connector: connector.into(),
            claim,
            priority: Priority::Normal,
        }
    }

    /// Lets the entries use the store's reserve, because a sink holds its records until they are written.
    pub(crate) fn for_sink(self) -> ErrorStream {
        ErrorStream { priority: Priority::Progress, ..self }
    }

    /// Returns whether an error stream is configured.
    pub fn are_kept(&self) -> bool {
        self.stream.is_some()
    }

    /// Writes an entry and returns once it is durable. Adds the fields `reason` and `connector`.
    ///
    /// # Errors
    /// A sentence that says why the write failed.
    pub async fn put(&self, reason: &str, note: ErrorEntry) -> Result<(), String> {
        self.put_all(reason, vec![note]).await
    }

    /// Writes several entries in batches, like [`ErrorStream::put`].
    ///
    /// # Errors
    /// As [`ErrorStream::put`]. Some entries may have been written.
    pub async fn put_all(&self, reason: &str, notes: Vec<ErrorEntry>) -> Result<(), String> {
        let Some(name) = &self.stream else { return Ok(()) };
        if !self.claim.is_valid() {
            return Err("another node has taken the connector over".to_owned());
        }
        let unwritten = |why: String| format!("cannot write to the error stream {name:?}: {why}");
        let stream = self.find(name).await.map_err(&unwritten)?;
        let shard =
            stream.shard_of_key(&self.connector).ok_or_else(|| unwritten("it has no shard".into()))?;
        let header = Header::new();
        let mut batch = Batch::default();
        let mut notes = notes.into_iter().peekable();
        while let Some(mut note) = notes.next() {
            note.insert("connector".to_owned(), json!(self.connector));
            note.insert("reason".to_owned(), json!(reason));
            let text = Value::Object(note).to_string();
            let attributes = [("", None); 2];
            let key = self.connector.as_str();
            batch.push(&NewRecord { header: &header, attributes, key, payload: text.as_bytes() });
            let is_full = batch.records() == MAX_NOTES || batch.content_len() >= MAX_BYTES;
            if is_full || notes.peek().is_none() {
                let entries = std::mem::take(&mut batch).finish();
                let appended = self.fencing.append_note_with(shard.id, entries, self.priority).await;
                appended.map_err(|error| unwritten(error.to_string()))?;
            }
        }
        Ok(())
    }

    async fn find(&self, name: &str) -> Result<Arc<Stream>, String> {
        if let Some(stream) = self.streams.find(name).await.map_err(|error| error.to_string())? {
            return Ok(stream);
        }
        let new =
            NewStream { name: name.to_owned(), replication_factor: None, backlog_secs: 0, shard_count: 1 };
        match self.streams.create(new).await {
            // Another connector created the stream first.
            Err(error) if error.class() == Some(Class::StreamExists) => {
                let found = self.streams.find(name).await.map_err(|error| error.to_string())?;
                found.ok_or_else(|| "it is being deleted".to_owned())
            }
            created => created.map_err(|error| error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hstream_cluster::NodeId;
    use hstream_cluster::ownership::{Kind, Ownership, Session};
    use hstream_store::disk::{Disk, FaultDisk};
    use hstream_store::embedded::{EmbeddedOptions, EmbeddedStore};
    use hstream_store::{FIRST_LSN, ReadLimits};
    use hstream_task::CheckpointStore;
    use hstreamdb_proto::api::{BatchHStreamRecords, BatchedRecord};
    use prost::Message as _;

    #[tokio::test]
    async fn notes_are_records_of_the_error_stream() {
        let disk = Arc::new(FaultDisk::new()) as Arc<dyn Disk>;
        let options = EmbeddedOptions { reserve_bytes: 0, ..EmbeddedOptions::default() };
        let store = EmbeddedStore::open(disk, options).await.unwrap();
        let streams = Streams::open(store.log(), store.meta()).await.unwrap();
        let ownership = Ownership::alone(Arc::new(Session::exclusive(NodeId(1))));
        let claim = ownership.claim(Kind::Connector, "lake").await.unwrap();
        let saved = CheckpointStore::new(store.meta(), ownership, claim.clone(), "task");
        let fencing = Arc::new(Fencing::take_over(store.log(), saved, 7, 1).await.unwrap());
        let open = |stream: Option<&str>| {
            ErrorStream::open(fencing.clone(), streams.clone(), stream.map(Into::into), "lake", claim.clone())
        };
        open(None).put("rejected", Map::new()).await.unwrap();
        assert!(streams.with_prefix("").is_empty());
        for records in [3, 4] {
            let note = json!({"records": records}).as_object().unwrap().clone();
            open(Some("refused")).put("rejected", note).await.unwrap();
        }
        let stream = streams.by_name("refused").unwrap();
        let many = (5..1505).map(|records| json!({"records": records}).as_object().unwrap().clone());
        open(Some("refused")).put_all("rejected", many.collect()).await.unwrap();
        let limits = ReadLimits { max_batches: 10, max_bytes: 1 << 20 };
        let chunk = store.log().read(stream.shards[0].id, FIRST_LSN, limits).await.unwrap();
        let sizes: Vec<u32> = chunk.batches.iter().map(|batch| batch.records).collect();
        assert_eq!(sizes, [1, 1, 1000, 500]);
        let records = chunk.batches.into_iter().flat_map(|batch| {
            let payload = BatchedRecord::decode(batch.bytes).unwrap().payload;
            BatchHStreamRecords::decode(payload).unwrap().records
        });
        let notes = records.map(|record| {
            assert_eq!(record.header.unwrap().key, "lake");
            serde_json::from_slice::<Value>(&record.payload).unwrap()
        });
        let note = |records: u32| json!({"connector": "lake", "reason": "rejected", "records": records});
        assert_eq!(notes.collect::<Vec<_>>(), (3..1505).map(note).collect::<Vec<_>>());
    }

    #[test]
    fn a_note_repeats_its_record_up_to_a_limit() {
        let repeated = |record: &[u8]| {
            let mut note = ErrorEntry::new();
            repeat(&mut note, record);
            Value::Object(note)
        };
        assert_eq!(repeated("{\"a\":\"ä\"}".as_bytes()), json!({"text": "{\"a\":\"ä\"}"}));
        assert_eq!(repeated(b"\xff\x00"), json!({"base64": "/wA="}));
        let long = repeated(format!("x{}", "ä".repeat(MAX_TEXT / 2)).as_bytes());
        assert_eq!((long["text"].as_str().unwrap().len(), &long["is_cut"]), (MAX_TEXT - 1, &json!(true)));
        assert_eq!(repeated(&[0xff; MAX_TEXT + 1])["is_cut"], true);
    }
}
