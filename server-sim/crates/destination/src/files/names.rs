//! Names folders and files.

use crate::{catalog::Stream, name::with_checksum};
use chrono::DateTime;
use std::hash::{BuildHasher as _, RandomState};

/// The folder of the manifests, beside the folders of the streams. Spark and Hive ignore names that start with `_`.
const STATE: &str = "_hstream";
const MAX_NAME: usize = 180;

/// Returns the folder of a stream's files.
pub fn stream_folder(stream: &Stream) -> String {
    safe(&full_name(stream))
}

/// Returns the folder for one set of Parquet columns, followed by a slash. It lies in the folder of the stream.
pub fn schema_folder(number: u32, checksum: u32) -> String {
    format!("v{number:03}-{checksum:08x}/")
}

/// Returns the folders of a file's stream and partition, without its schema folder.
pub fn partition_of(file: &str) -> String {
    let folders = file.split_inclusive('/').filter(|part| part.ends_with('/')).enumerate();
    folders.filter(|(depth, folder)| *depth == 0 || folder.contains('=')).map(|(_, folder)| folder).collect()
}

/// Returns the folder in which one connector keeps the manifest of one stream.
pub fn state_folder(stream: &Stream, connector: &str) -> String {
    // The checksum separates names that a file system without letter case would merge.
    format!("{STATE}/{}/{}", safe(connector), renamed(&full_name(stream)))
}

/// Returns an unused folder for the objects of `check`.
pub fn check_folder() -> String {
    format!("{STATE}/check-{}", token())
}

/// Returns a name that sorts by `time_ms`. `run` separates the files of connectors that share a folder.
pub fn file(time_ms: i64, run: &str, extension: &str) -> String {
    let time = DateTime::from_timestamp_millis(time_ms).unwrap_or_default();
    format!("{}-{run}.{extension}", time.format("%Y%m%dT%H%M%S%3fZ"))
}

/// Returns 12 random hexadecimal digits.
pub fn token() -> String {
    format!("{:012x}", RandomState::new().hash_one(std::process::id()) >> 16)
}

fn full_name(stream: &Stream) -> String {
    match &stream.namespace {
        Some(namespace) => format!("{namespace}.{}", stream.name),
        None => stream.name.clone(),
    }
}

fn is_plain(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '-' | '.')
}

/// Returns a name that is one visible path component and has no meaning in globs or partitions.
fn safe(name: &str) -> String {
    let is_safe =
        name.starts_with(char::is_alphanumeric) && name.len() <= MAX_NAME && name.chars().all(is_plain);
    if is_safe { name.to_owned() } else { renamed(name) }
}

fn renamed(name: &str) -> String {
    let visible = name.trim_start_matches(|character: char| !character.is_alphanumeric());
    let plain = if visible.is_empty() { "stream".to_owned() } else { visible.replace(|c| !is_plain(c), "_") };
    // With no room for the name, only the checksum is left.
    format!("{}{}", &plain[..plain.floor_char_boundary(MAX_NAME)], with_checksum(name, 9))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn any_name_becomes_its_own_visible_folder() {
        assert_eq!(safe("shop_orders.v2-ü"), "shop_orders.v2-ü");
        let long = "ä".repeat(300);
        let names =
            ["", ".", "..", "../x", "/x", "x/", "x*", "x=", "x\0", "_hstream", ".x", &long, &long[2..]];
        let folders: BTreeSet<String> = names.iter().map(|name| safe(name)).collect();
        assert_eq!(folders.len(), names.len());
        for folder in folders {
            assert!(folder.starts_with(char::is_alphanumeric) && folder.chars().all(is_plain), "{folder}");
            assert!(folder.len() < 255);
        }
    }

    #[test]
    fn a_partition_is_the_same_in_every_schema_folder() {
        for schema in [String::new(), schema_folder(2, 7)] {
            assert_eq!(partition_of(&format!("s/{schema}date=1/hour=2/f")), "s/date=1/hour=2/");
            assert_eq!(partition_of(&format!("s/{schema}f")), "s/");
        }
    }

    #[test]
    fn file_names_sort_by_time() {
        assert_eq!(file(1_767_607_200_009, "f0", "parquet"), "20260105T100000009Z-f0.parquet");
        assert!(file(1_767_607_200_009, "f0", "jsonl") < file(1_767_607_200_010, "0f", "jsonl"));
    }
}
