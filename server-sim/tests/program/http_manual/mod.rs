//! Tests that the examples in `docs/reference/interfaces/http.md` work as written.

mod queries;

use std::process::Command;

/// Setup that the manual omits: it picks free ports and stops the server when the test ends.
const PRELUDE: &str = r#"
set -eu -o pipefail
hstream-server() { exec "$BINARY" "$@" --port 0 --http-port 0 > server.log 2>&1; }
trap 'kill $(jobs -p)' EXIT
curl() {
    local port words=()
    port=$(sed -nE 's#.*REST calls are at http://[^ ]*:([0-9]+)/.*#\1#p' server.log)
    [ -n "$port" ] || return 1
    for word in "$@"; do words+=("${word//localhost:6572/localhost:$port}"); done
    command curl -sS --fail-with-body --max-time 120 "${words[@]}"
    echo
}
touch server.log
set -x
"#;

mod system {
    use super::*;

    #[test]
    fn examples_of_the_http_manual_work_one_after_another() {
        let examples = include_str!("../../../../docs/reference/interfaces/http.md").split("```sh\n").skip(1);
        let examples: Vec<&str> = examples.map(|rest| rest.split("```").next().unwrap()).collect();
        assert!(examples.len() > 4);
        let dir = tempfile::tempdir().unwrap();
        let output = Command::new("bash")
            .args(["-c", &format!("{PRELUDE}{}", examples.join("\n"))])
            .env("BINARY", env!("CARGO_BIN_EXE_hstream-server"))
            .current_dir(dir.path())
            .output()
            .unwrap();
        let (reported, said) =
            (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
        let log = std::fs::read_to_string(dir.path().join("server.log")).unwrap_or_default();
        assert!(output.status.success(), "{said}\n{reported}\n{log}");
        for expected in [r#""stored":10000"#, r#""data":{"id":1,"price":9.5}"#] {
            assert!(reported.contains(expected), "{expected} in {reported}");
        }
        // A fetch returns the available records: at least one, and at most the ten requested.
        let acknowledged = reported.split_once(r#""acknowledged":"#).expect("records are acknowledged").1;
        let acknowledged: usize = acknowledged.split('}').next().unwrap().parse().unwrap();
        assert!((1..=10).contains(&acknowledged), "{acknowledged} in {reported}");
    }
}
