//! Checks the order of timelines, transactions and snapshots, and tracks the conditions of tables.

use super::store::full_name;
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Debug, Default, Clone)]
pub struct Frames {
    /// The state and the reason of each table.
    pub conditions: BTreeMap<String, (String, String)>,
    /// The position of the last transaction.
    pub last_transaction: u64,
    /// The id of the last timeline.
    pub timeline: String,
    /// The id of the unfinished snapshot that has parts.
    pub open_snapshot: Option<u64>,
    reached: u64,
    /// The least ordinal that the open transaction can still use.
    next_ordinal: Option<u64>,
}

impl Frames {
    pub fn apply(&mut self, message: &Value) {
        let kind = message["type"].as_str().unwrap();
        let body = &message[kind.to_lowercase()];
        let position = || body["position"].as_u64().unwrap();
        match kind {
            "TIMELINE" => {
                self.timeline = body["id"].as_str().unwrap().to_owned();
                (self.reached, self.last_transaction, self.next_ordinal) =
                    (body["start"].as_u64().unwrap_or(0), 0, None);
            }
            "BEGIN" => {
                assert!(position() > self.reached && self.next_ordinal.is_none(), "{message} in {self:?}");
                (self.reached, self.last_transaction, self.next_ordinal) = (position(), position(), Some(0));
            }
            "COMMIT" => assert!(self.next_ordinal.take().is_some(), "a commit without a transaction"),
            "REACHED" => self.reached = self.reached.max(message["position"].as_u64().unwrap()),
            "RECORD" | "TRUNCATE" if body["ordinal"].is_u64() => {
                let ordinal = body["ordinal"].as_u64().unwrap();
                assert!(self.next_ordinal.is_some_and(|next| ordinal >= next), "{message} in {self:?}");
                self.next_ordinal = Some(ordinal + 1);
            }
            "TRUNCATE" if body["snapshot"] == true => {
                self.open_snapshot = None;
                self.set(body, "copying");
            }
            "SNAPSHOT_PART" => self.open_snapshot = body["id"].as_u64(),
            "SNAPSHOT_END" => {
                self.open_snapshot = None;
                assert!(
                    position() >= self.last_transaction && self.next_ordinal.is_none(),
                    "{message} in {self:?}"
                );
                if self.conditions[&stream(body)].0 == "copying" {
                    self.set(body, "in_sync");
                }
            }
            "TABLE" => self.set(body, body["state"].as_str().unwrap()),
            _ => {}
        }
    }

    fn set(&mut self, body: &Value, state: &str) {
        self.conditions
            .insert(stream(body), (state.to_owned(), body["reason"].as_str().unwrap_or("").to_owned()));
    }
}

fn stream(body: &Value) -> String {
    full_name(&body["stream_descriptor"]["namespace"], &body["stream_descriptor"]["name"])
}
