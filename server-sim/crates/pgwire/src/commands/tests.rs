//! Tests the differences from PostgreSQL, and the limits. `tests/postgresql` compares everything else with it.

use super::*;
use crate::error::{Error, Result, code};
use proptest::prelude::*;

fn session() -> SessionState {
    SessionState::new(&[("user", "ann")]).unwrap()
}

/// Runs a message. The engine's statements are `write`, `fail`, and `partial`, which fails after a write.
fn run(state: &mut SessionState, text: &str) -> Result<()> {
    let mut result = split(text)?.into_iter().try_for_each(|(_, sql)| {
        let command = parse(sql)?;
        state.admit(command.as_ref())?;
        match (command, sql) {
            (Some(Command::State(command)), _) => state.run(&command).map(drop),
            (_, "write") => state.admit_write("UPDATE").map(|()| state.note_write(Some(1))),
            _ => Err(Error { has_written: sql == "partial", ..Error::new(code::INTERNAL_ERROR, "failed") }),
        }
    });
    if let Err(error) = &mut result {
        state.fail(error);
    }
    state.end_implicit();
    result
}

#[test]
fn writes_that_postgresql_would_undo_are_reported() {
    for (earlier, last, expected, status) in [
        ("BEGIN; write; write", "ROLLBACK", "cannot roll back the transaction", b'I'),
        ("BEGIN; partial", "ROLLBACK AND CHAIN", "cannot roll back the transaction", b'I'),
        ("write; BEGIN; fail", "COMMIT", "cannot roll back the failed transaction", b'I'),
        ("BEGIN; SAVEPOINT a; write", "ROLLBACK TO a", "cannot roll back to savepoint", b'E'),
        ("BEGIN; write", "fail", "failed (the writes of 1 earlier statement are", b'E'),
        ("write", "write; write; fail", "failed (the writes of 2 earlier statements are", b'I'),
    ] {
        let mut state = session();
        let _ = run(&mut state, earlier);
        let message = run(&mut state, last).unwrap_err().message;
        assert!(message.starts_with(expected) && message.matches("not undone").count() == 1, "{message}");
        assert_eq!(state.status(), status, "{earlier}; {last}");
    }
}

#[test]
fn a_client_that_omits_begin_after_a_refused_rollback_is_still_told() {
    let mut state = session();
    let messages = ["BEGIN; write; ROLLBACK", "write", "ROLLBACK", "ROLLBACK", "write", "ROLLBACK"];
    assert_eq!(messages.map(|text| run(&mut state, text).is_ok()), [false, true, false, true, true, true]);
}

#[test]
fn writes_that_postgresql_would_keep_cause_one_warning() {
    let mut state = session();
    run(&mut state, "BEGIN; write; SAVEPOINT a; fail").unwrap_err();
    run(&mut state, "ROLLBACK TO a; COMMIT; BEGIN; write; COMMIT AND CHAIN; ROLLBACK").unwrap();
    assert_eq!(state.take_notices().len(), 1);
}

#[test]
fn requests_that_cannot_be_honoured_are_refused() {
    let statements = "BEGIN ISOLATION LEVEL SERIALIZABLE; SET default_transaction_isolation = serializable;
        SET NAMES 'SJIS'; SET search_path = information_schema; SET lc_time = 'de_DE'; SET seed = 0.5;
        SET standard_conforming_strings = off; SET ROLE bob; SET SESSION AUTHORIZATION bob; LISTEN a; LOCK t;
        PREPARE TRANSACTION 'a'; DECLARE c SCROLL CURSOR FOR SELECT 1; FETCH LAST c; COPY t TO 'file';
        COPY t FROM STDIN CSV WHERE a";
    for sql in statements.split(';') {
        let mut state = session();
        assert_eq!(run(&mut state, sql).unwrap_err().code, code::FEATURE_NOT_SUPPORTED, "{sql}");
        assert_eq!((state.status(), state.settings()), (b'I', session().settings()));
    }
}

#[test]
fn a_session_starts_in_the_zone_of_its_client() {
    let mut state = SessionState::new(&[("TimeZone", "Asia/Tokyo")]).unwrap();
    assert_eq!(state.take_notices(), []);
    assert!(state.take_reports().contains(&("TimeZone", "Asia/Tokyo".to_owned())));
}

#[test]
fn only_the_year_2028_is_accepted_and_is_not_listed() {
    let mut state = session();
    run(&mut state, "SET hstream.edition = 2028; RESET hstream.edition").unwrap();
    assert_eq!(state.take_notices(), []);
    assert!(state.settings().iter().all(|(name, ..)| name != "hstream.edition"));
    for value in ["2027", "none"] {
        let error = run(&mut state, &format!("SET hstream.edition = '{value}'")).unwrap_err();
        assert_eq!(error.code, code::INVALID_PARAMETER_VALUE);
        assert!(SessionState::new(&[("options", &format!("-c hstream.edition={value}"))]).is_err());
    }
}

#[test]
fn the_engine_keeps_its_statements() {
    for sql in ["SHOW STREAMS", "show create view v", "(SELECT 1)", ""] {
        assert_eq!(parse(sql), Ok(None));
    }
}

#[test]
fn the_state_of_a_session_is_bounded() {
    let long = "x".repeat(6000);
    for text in [
        format!("SET a.a = '{long}'; SET a.b = '{long}'; SET a.c = '{long}'"),
        format!("BEGIN; SET a.a = '{long}'; {}", "SET a.b = 1; SET a.b = 2; SAVEPOINT a;".repeat(100)),
        format!("EXECUTE p ({}1)", "1,".repeat(2000)),
        "a;".repeat(65_537),
    ] {
        assert_eq!(run(&mut session(), &text).unwrap_err().code, code::PROGRAM_LIMIT_EXCEEDED);
    }
}

proptest! {
    #[test]
    fn errors_in_arbitrary_text_point_into_it(
        text in r#"(SET a\.b = |SET lock_timeout = |SET TIME ZONE |SET search_path = |COPY |FETCH |EXECUTE p|-c)(E'|/\*|\*/|\$é\$|[-'"$\\xu07é(),;=. ]){0,12}"#
    ) {
        for error in [split(&text).err(), parse(&text).err()].into_iter().flatten() {
            prop_assert!(text.is_char_boundary(error.offset.unwrap_or(0)));
        }
        let _ = (run(&mut session(), &text), SessionState::new(&[("options", &text)]));
    }
}
