//! Finds the field that keeps a record from being decoded.
//!
//! Serde buffers the content of tagged enums and flattened structs, and its errors in that content have no position.

use crate::{
    field_path::FieldPath,
    record::{PayloadKind, structured},
};
use hstreamdb_proto::label::SqlValue;
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

/// The number of fields of one object that are tried. Each try decodes the whole record a few times.
const MAX_TRIED_FIELDS: usize = 64;

/// Descends to the field whose removal changes the error. The path is empty if there is none.
pub(super) fn find<T: DeserializeOwned>(record: &Json) -> FieldPath {
    let error = error_of::<T>(record);
    let mut names: Vec<&str> = Vec::new();
    // An error about a missing field already names it, and any removal could change that error.
    let mut object = record.as_object().filter(|_| !error.contains("missing field"));
    while let Some(fields) = object.filter(|fields| SqlValue::from_label(fields).is_none()) {
        let error_with = |changes: &[(&str, Option<Json>)]| {
            let mut changed = record.clone();
            let parent = names.iter().try_fold(&mut changed, |json, name| json.get_mut(*name));
            if let Some(Json::Object(parent)) = parent {
                for (name, value) in changes {
                    parent.remove(*name);
                    parent.extend(value.clone().map(|value| ((*name).to_owned(), value)));
                }
            }
            error_of::<T>(&changed)
        };
        // A tag is not at fault, and neither is a field whose errors have a position that this error lacks.
        let is_innocent = |name: &str| {
            let position = format!("field \"{}", [&names[..], &[name]].concat().join("."));
            [Json::from("\0"), Json::from(true)].into_iter().any(|wrong| {
                let provoked = error_with(&[(name, Some(wrong))]);
                provoked.contains("unknown variant")
                    || (provoked.starts_with(&position) && !error.starts_with(&position))
            })
        };
        let tried = fields.iter().take(MAX_TRIED_FIELDS).map(|(name, value)| (name.as_str(), value));
        let suspects = tried.filter(|(name, _)| error_with(&[(name, None)]) != error && !is_innocent(name));
        // Serde misses the fields of a struct before it reads the flattened ones. The fault is in the field that it
        // reads last.
        let last = suspects.reduce(|one, other| {
            let hides_other = error_with(&[(one.0, None), (other.0, None)]) == error_with(&[(one.0, None)]);
            if hides_other { other } else { one }
        });
        let Some((name, value)) = last else { break };
        names.push(name);
        object = value.as_object();
    }
    names.iter().rfold(FieldPath::default(), |path, name| path.in_field(name))
}

/// Returns an empty text if the record decodes.
fn error_of<T: DeserializeOwned>(record: &Json) -> String {
    let decoded = structured::decode_labelled::<T>(PayloadKind::Raw, record.to_string().as_bytes(), false);
    decoded.err().map(|error| error.to_string()).unwrap_or_default()
}
