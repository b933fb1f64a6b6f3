//! Tests `hstream scrub`, its rights and its finding.

use crate::cluster::Cluster;
use serde_json::Value;

#[test]
fn scrub_finds_a_flipped_bit_and_doctor_reports_it_until_it_is_trimmed() {
    let cluster = Cluster::start_with(&["--token", "admin", "--token", "narrow manage:other"], &[]);
    let run = |token, words: &str| {
        cluster.run(&Vec::from_iter(["--token", token].into_iter().chain(words.split(' '))))
    };
    assert_eq!(run("admin", "stream create orders").0, Some(0));
    assert_eq!(cluster.with_input(&["--token", "admin", "append", "orders"], b"precious\n").0, Some(0));
    let (code, printed, _) = run("admin", "scrub");
    assert!(code == Some(0) && printed.contains("No damage"), "{printed}");
    let (code, _, refusal) = run("narrow", "scrub --json");
    assert!(code == Some(1) && refusal.contains("permission_denied"), "{refusal}");

    let files = std::fs::read_dir(cluster.dir.path().join("data")).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    let segment = paths.find(|path| path.extension().is_some_and(|ending| ending == "log")).unwrap();
    let mut content = std::fs::read(&segment).unwrap();
    let at = content.windows(8).position(|window| window == b"precious").unwrap();
    content[at] ^= 1;
    std::fs::write(&segment, content).unwrap();

    let (code, printed, _) = run("admin", "scrub --json");
    let result: Value = serde_json::from_str(&printed).unwrap();
    assert_eq!((code, result["result"].as_str()), (Some(3), Some("damaged")), "{printed}");
    assert_eq!(result["damage"][0]["code"], "records_damaged");
    for (token, sees_stream) in [("admin", true), ("narrow", false)] {
        let (code, printed, _) = run(token, "doctor --json");
        assert!(code == Some(1) && printed.contains("records_damaged"), "{printed}");
        assert_eq!(printed.contains("stream orders"), sees_stream, "{printed}");
    }
    assert_eq!(run("admin", "stream trim orders --before latest").0, Some(0));
    assert_eq!(run("admin", "scrub").0, Some(0));
}
