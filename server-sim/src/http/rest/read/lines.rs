//! Writes a read as newline-delimited JSON.

use super::gap::Gap;
use super::sequence::Sequence;
use super::source::ReadItem;
use crate::http::problem::Problem;
use crate::http::rest::record::StoredRecord;
use crate::http::rest::streaming_body::{BodyWriter, Disconnected};
use crate::http::rest::text::Text;
use axum::http::StatusCode;
use serde::Serialize;
use utoipa::ToSchema;

/// A line of a read.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum Line {
    #[allow(dead_code, reason = "it is there for the document")]
    Record(StoredRecord),
    Gap {
        gap: Gap,
    },
    /// The read has failed; nothing follows.
    Error {
        error: Problem,
    },
}

/// Writes the records of a source, up to `limit`. An error is the last line.
pub(super) async fn write(
    mut source: Sequence,
    limit: Option<u64>,
    mut outlet: BodyWriter,
) -> Result<(), Disconnected> {
    let mut left = limit.unwrap_or(u64::MAX);
    while left > 0 {
        let (mut line, is_last) = match source.next().await {
            Ok(Some(ReadItem::Record(record))) => {
                left -= 1;
                (record, false)
            }
            Ok(Some(ReadItem::Gap(gap))) => (text(&Line::Gap { gap }), false),
            Ok(None) => break,
            Err(error) => (text(&Line::Error { error }), true),
        };
        line.push("\n");
        outlet.write(line).await?;
        if is_last {
            break;
        }
        if !source.has_more_here() {
            outlet.flush().await?;
        }
    }
    outlet.end().await
}

fn text(line: &Line) -> Text {
    let written = serde_json::to_string(line).or_else(|error| {
        let error = Problem::new(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string());
        serde_json::to_string(&Line::Error { error })
    });
    let mut text = Text::default();
    // An error has only strings and numbers, so it always serialises.
    text.push(&written.unwrap_or_default());
    text
}
