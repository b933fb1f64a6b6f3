//! Tests of engines that implement only the deprecated methods, only their successors, or neither.
#![expect(deprecated, reason = "these tests call the deprecated methods")]

use crate::engine::{Command, Context, Dialect, Engine, Operator, Query, SqlError, Statement};
use crate::test_engine::TestEngine;

const SELECT: &str = "SELECT * FROM s";

/// Implements only the successors, with the deprecated methods of another engine.
#[derive(Debug)]
struct Successors<E>(E);

impl<E: Engine> Engine for Successors<E> {
    fn version(&self) -> String {
        self.0.version()
    }

    fn parse(&self, text: &str, _: &Context) -> Result<Command, SqlError> {
        self.0.read(text).map(Command::Statement)
    }

    fn plan(&self, query: &Query, _: &Context) -> Result<Box<dyn Operator>, SqlError> {
        self.0.begin(query)
    }

    fn describe_plan(&self, query: &Query, _: &Context) -> Result<String, SqlError> {
        self.0.explain(query)
    }
}

#[derive(Debug)]
struct Neither;

impl Engine for Neither {
    fn version(&self) -> String {
        String::new()
    }
}

/// Calls each deprecated method and its successor, and returns their errors.
fn errors(engine: &dyn Engine) -> Vec<String> {
    let Ok(Statement::Select { query, .. }) = TestEngine.read(SELECT) else { panic!("{SELECT}") };
    let context = Context::new(Dialect::FIRST);
    let errors = [
        engine.read(SELECT).err(),
        engine.parse(SELECT, &context).err(),
        engine.begin(&query).err(),
        engine.plan(&query, &context).err(),
        engine.explain(&query).err(),
        engine.describe_plan(&query, &context).err(),
    ];
    errors.into_iter().flatten().map(|error| error.text).collect()
}

#[test]
fn either_set_of_methods_serves_both() {
    for engine in [&TestEngine as &dyn Engine, &Successors(TestEngine), &Successors(Successors(TestEngine))] {
        assert_eq!(errors(engine), [""; 0], "{engine:?}");
    }
}

#[test]
fn an_engine_with_neither_set_fails_instead_of_recursing() {
    let missing = ["parse", "parse", "plan", "plan", "describe_plan", "describe_plan"];
    assert_eq!(
        errors(&Neither),
        missing.map(|name| format!("this engine does not implement Engine::{name}"))
    );
}
