//! Finds lost and expiring records, and the holds that need attention.

use super::amounts::{counted, size, span};
use super::code::FindingCode::*;
use super::finding::{Subject, incomplete};
use super::holders::{held_log, release, stopped};
use crate::error::Result;
use crate::node_state::access::Access;
use crate::node_state::resources::Resources;
use crate::operations::storage::excess;
use crate::operations::storage_usage::{MeasuredLog, MeasuredLogs, measure};
use crate::store::{concurrently, now_ms};
use crate::stream::Stream;
use crate::stream::holds::{Holder, ReaderId, ReaderKind};
use hstream_query::engine::quoted_name;
use hstreamdb_proto::management::Finding;
use std::time::Duration;

/// The warning time for records that still expire after the retention time of their stream was removed.
const EXPIRY_WARNING: Duration = Duration::from_secs(6 * 3600);

pub(super) fn losses(node: &Access) -> Vec<Finding> {
    node.as_server().streams.readers().iter().filter_map(|reader| loss(node, &reader.id)).collect()
}

fn loss(node: &Access, reader: &ReaderId) -> Option<Finding> {
    let Resources { streams, queries, .. } = node.as_server();
    let removed = Some(streams.known_removed_unread(reader)).filter(|removed| removed.records > 0)?;
    let cleared = queries.of_reader(reader).map_or(0, |query| query.cleared_losses());
    let records =
        removed.records.checked_sub(cleared).filter(|left| *left > 0 && node.sees_reader(reader))?;
    let bound = if removed.is_lower_bound { "at least " } else { "" };
    let text = format!("{reader} has lost {bound}{} to retention or a trim", counted(records, "record"));
    let remedy = match reader.kind {
        ReaderKind::Table => {
            format!("repair its rows, and then run ALTER TABLE {} CLEAR WARNINGS", quoted_name(&reader.name))
        }
        _ => "its results lack them; a hold or a longer retention prevents further losses".to_owned(),
    };
    Some(Finding {
        records: Some(records),
        ..Subject::of_reader(node, reader).finding(RecordsLost, text, remedy)
    })
}

/// Checks the readers that this node owns.
pub(super) async fn expiries(node: &Access) -> Vec<Finding> {
    let mut found = Vec::new();
    for (reader, stream, left) in node.as_server().streams.unread_expiries().await {
        let warning = match stream.backlog_secs {
            0 => EXPIRY_WARNING,
            secs => Duration::from_secs(secs.into()) / 4,
        };
        if left < warning && node.sees_reader(&reader) && node.can_see(&stream.name) {
            let text = format!(
                "{reader} has not read records of stream {} that expire in {}",
                stream.name,
                span(left)
            );
            let remedy =
                "resume it or speed it up; on NATS, a hold or a longer retention protects only later records";
            found.push(Subject::of_reader(node, &reader).finding(RecordsExpireSoon, text, remedy));
        }
    }
    found
}

pub(super) async fn holds(node: &Access) -> Result<Vec<Finding>> {
    let MeasuredLogs { logs, is_complete } = measure(node, &|_, is_held| is_held).await;
    let found = concurrently::all(logs.into_iter().map(|log| of_log(node, log)));
    let mut found = Vec::from_iter(found.await.into_iter().flatten());
    if !is_complete {
        found.push(incomplete(&Subject::STORE, "the holds", "the store has failed or is too slow"));
    }
    Ok(found)
}

fn is_past_retention(stream: &Stream, holder: &Holder) -> bool {
    let age_secs = holder.oldest_ms.map_or(0, |oldest_ms| now_ms().saturating_sub(oldest_ms) / 1000);
    stream.backlog_secs > 0 && age_secs > stream.backlog_secs.into()
}

async fn of_log(node: &Access, MeasuredLog { log, holds, .. }: MeasuredLog) -> Vec<Finding> {
    let stream = Subject::new("stream", &log.stream.name);
    let mut found = Vec::new();
    if let Some((largest, text)) =
        holds.holders.first().filter(|largest| largest.scheduled.is_none()).zip(excess(node, &holds))
    {
        found.push(stream.finding(HoldOverLimit, format!("{stream}: {text}"), release(node, largest).await));
    }
    if let Some(notice) = holds.notice() {
        let remedy = "keep the holders running, so that they read these records in time";
        found.push(stream.finding(HoldIncomplete, format!("{stream}: {notice}"), remedy));
    }
    for holder in holds.holders.iter().filter(|holder| holder.bytes > 0) {
        let subject = Subject::of_reader(node, &holder.reader);
        // Within the limits of the stream, the processed records would stay anyway.
        if let Some(hold) = &holder.scheduled
            && (holds.bytes_above_limit > 0 || is_past_retention(&log.stream, holder))
        {
            let text = format!("{subject}: {}", hold.text);
            let remedy = release(node, holder).await;
            found.push(Finding {
                bytes: Some(holder.bytes),
                ..subject.finding(ScheduleHoldsRecords, text, remedy)
            });
        }
        let Some((state, remedy)) = stopped(node, &holder.reader) else { continue };
        let text = format!(
            "{subject} is {state} and holds {} of {}, which grows without limit",
            size(holder.bytes),
            held_log(&log)
        );
        found.push(Finding { bytes: Some(holder.bytes), ..subject.finding(StoppedHolder, text, remedy) });
    }
    found
}
