use super::*;
use hstream_records::decoder::Unpacked;
use hstream_store::StoredBatch;

#[test]
fn a_record_has_its_stored_format_and_no_prefix_of_it_is_a_change() {
    let (change, mut record) = (RowChange { key: b"k", old: None, new: Some(b"ab") }, Vec::new());
    change.write(&mut record);
    assert_eq!(record, b"\x02k\x00\x03ab");
    assert_eq!(RowChange::parse(&[&record[..], b"later"].concat()), Some(change));
    assert!((0..record.len()).all(|len| RowChange::parse(&record[..len]).is_none()));
}

#[test]
fn batches_fit_their_limit_and_keep_the_changes_with_rising_times() {
    for (size, shards) in (0..1200).step_by(7).zip([1, 3, 300].into_iter().cycle()) {
        let mut changes = ChangeBuffer::default();
        for (time_ms, size) in [(3, 1), (7, size), (6, 2), (9, size), (9, 0)] {
            changes.push(time_ms, RowChange { key: b"k", old: None, new: Some(&vec![1; size]) });
        }
        let inputs = Vec::from_iter((0..shards).map(|shard| InputPosition { shard, next: u64::MAX }));
        let (mut joiner, mut read, mut ends) = (Joiner::default(), Vec::new(), Vec::new());
        for batch in encode_batches(&changes, &mut 5, Header::commit(inputs.clone()), 512) {
            assert!(batch.bytes.len() <= 512 - 32 && ends.is_empty());
            let stored = StoredBatch { lsn: 1, time_ms: 0, records: batch.records, bytes: batch.bytes };
            let Some((header, batch)) = joiner.push(stored).unwrap() else { continue };
            let unpacked = Unpacked::open(&batch).unwrap();
            let changes = unpacked.records().iter().filter_map(|record| RowChange::parse(record));
            read.extend(changes.map(|change| (header.time_ms, change.new.unwrap().len())));
            ends.extend(header.ends_commit.then_some(header.inputs));
        }
        assert_eq!(read, [(5, 1), (7, size), (7, 2), (9, size), (9, 0)]);
        assert_eq!(ends, [inputs]);
    }
}
