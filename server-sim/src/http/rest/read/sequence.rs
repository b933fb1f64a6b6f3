//! Continues a read of several shards.
//!
//! Its position is a list such as `earliest,ID,ID`: the next record of each shard that has yielded any, and first the
//! start of the other shards. Such a read takes the shards in turn, and the one that has waited longest first.

use super::params::Options;
use super::source::{ReadItem, Source};
use crate::http::problem::Problem;
use crate::http::rest::calls::Calls;
use crate::http::rest::input::bad_request;
use crate::http::rest::offset::Position;
use hstreamdb_proto::api::RecordId;
use std::collections::{BTreeSet, VecDeque};

const SEPARATOR: char = ',';

/// The sources of one request.
#[derive(Debug)]
pub(super) struct Sequence {
    calls: Calls,
    stream: String,
    limit: Option<u64>,
    is_long: bool,
    source: Source,
    pending: VecDeque<Options>,
    start: Position,
    /// The positions before the current source.
    reached: Vec<RecordId>,
    takes_turns: bool,
}

impl Sequence {
    /// Like [`Source::open`].
    pub(super) async fn open(
        calls: Calls,
        stream: String,
        wanted: Options,
        limit: Option<u64>,
        is_long: bool,
    ) -> Result<Sequence, Problem> {
        let (start, reached) = parse(&wanted.from)?;
        let is_of_all = !wanted.follow && wanted.key.is_none() && wanted.shard.is_none();
        if !reached.is_empty() && !is_of_all {
            return Err(bad_request(
                "from: a position of several shards cannot be combined with follow, key or shard",
            ));
        }
        let mut pending = VecDeque::new();
        // Only the read of a single shard tells where `latest` is.
        if !reached.is_empty() || (is_of_all && !is_long && start == Position::Latest) {
            let shards = calls.shards(&stream).await?.into_iter().map(|shard| shard.shard_id);
            let unread = shards.filter(|shard| reached.iter().all(|id| id.shard_id != *shard));
            let unread = unread.map(|shard| (shard, start));
            let turns = unread.chain(reached.iter().map(|id| (id.shard_id, Position::Record(*id))));
            pending.extend(turns.map(|(shard, from)| Options {
                from: from.to_string(),
                shard: Some(shard.to_string()),
                ..wanted.clone()
            }));
        }
        let takes_turns = pending.len() > 1;
        let source =
            Source::open(&calls, &stream, &pending.pop_front().unwrap_or(wanted), limit, is_long).await?;
        Ok(Sequence { calls, stream, limit, is_long, source, pending, start, reached, takes_turns })
    }

    /// Like [`Source::next`].
    pub(super) async fn next(&mut self) -> Result<Option<ReadItem>, Problem> {
        loop {
            if let Some(item) = self.source.next().await? {
                return Ok(Some(item));
            }
            let Some(wanted) = self.pending.pop_front() else { return Ok(None) };
            self.note_reached();
            self.source.release();
            self.source = Source::open(&self.calls, &self.stream, &wanted, self.limit, self.is_long).await?;
        }
    }

    /// Like [`Source::has_more_here`].
    pub(super) fn has_more_here(&self) -> bool {
        self.source.has_more_here()
    }

    /// Returns the `from` of the next page.
    pub(super) fn into_position(mut self) -> String {
        if let Some(id) = self.source.next_position().filter(|_| !self.takes_turns) {
            return id.to_string();
        }
        self.note_reached();
        self.reached.iter().fold(self.start.to_string(), |text, id| format!("{text}{SEPARATOR}{id}"))
    }

    fn note_reached(&mut self) {
        let tail = self.source.next_position().filter(|_| self.start == Position::Latest);
        for id in self.source.reached().iter().copied().chain(tail) {
            self.reached.retain(|other| other.shard_id != id.shard_id);
            self.reached.push(id);
        }
    }
}

fn parse(from: &str) -> Result<(Position, Vec<RecordId>), Problem> {
    let Some((start, ids)) = from.split_once(SEPARATOR) else {
        return Ok((Position::parse("from", from)?, Vec::new()));
    };
    let start = Position::parse("from", start)?;
    let ids: Vec<RecordId> =
        ids.split(SEPARATOR).map(str::parse).collect::<Result<_, _>>().unwrap_or_default();
    let shards: BTreeSet<u64> = ids.iter().map(|id| id.shard_id).collect();
    if ids.is_empty() || shards.len() < ids.len() || matches!(start, Position::Record(_)) {
        return Err(bad_request("from: a value with commas must be the `next` of a page, unchanged"));
    }
    Ok((start, ids))
}
