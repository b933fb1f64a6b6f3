//! Stands in for the internals of an engine that has only the released methods.

use super::cause::Cause;
use super::change_class::Classifier;
use super::conformer::Conformer;
use super::context::Context;
use super::description::{Description, ViewQueries};
use super::error::SqlError;
use super::feature::FeatureNames;
use super::index::IndexedSource;
use super::internals::{Binding, Internals, Planner};
use super::outline::Outline;
use super::pg_catalog::Relation;
use super::release::Release;
use super::replacement::{Replacement, Withdrawal};
use super::statement::{Command, Query};
use super::table::{Partitioner, TableInfo, ViewFetch};
use super::table_statement::TableStatement;
use super::words::Words;
use hstream_records::commit_log::TableSchema;
use hstream_records::internal::Schema;
use hstreamdb_proto::sql_error::Fault;
use std::sync::Arc;

pub(super) struct Basic;

impl Planner for Basic {
    fn release(&self) -> Release {
        Release::CURRENT
    }

    fn features(&self) -> FeatureNames {
        FeatureNames::new()
    }

    fn bind(&self, _: &Query, _: &Context) -> Result<Binding, SqlError> {
        Ok(Binding::default())
    }
}

impl Internals for Basic {
    fn outline(&self, _: &str) -> Result<Arc<Outline>, SqlError> {
        Ok(Arc::default())
    }

    fn prepared_change(&self, _: &Context) -> Option<Command> {
        None
    }

    fn syntax_features(&self, _: &str) -> FeatureNames {
        FeatureNames::new()
    }

    fn words(&self, _: &str) -> Words {
        Words::default()
    }

    fn result_schema(&self, _: &Query, _: &Context) -> Result<Option<Schema>, SqlError> {
        Ok(None)
    }

    fn describe(&self, _: &str, _: &Context, _: &ViewQueries) -> Result<Description, SqlError> {
        Err(Cause::Plan.error("this engine cannot describe statements"))
    }

    fn catalog_yields(&self, _: &str) -> bool {
        false
    }

    fn plain_spelling(&self, _: &str) -> Option<String> {
        None
    }

    fn unqualified_name(&self, _: &str) -> Option<usize> {
        None
    }

    fn write_selected(&self, _: &TableStatement, _: &[u8], _: &mut Vec<u8>) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine cannot append the results of a SELECT"))
    }

    fn relation(&self, _: &str, _: &Query, _: &Context) -> Option<Relation> {
        None
    }

    fn volatile_columns(&self, _: &Query, _: &Context) -> Result<Vec<String>, SqlError> {
        Ok(Vec::new())
    }

    fn indexed_plan(&self, _: &Query, _: &Context, _: &[Option<IndexedSource>]) -> Option<String> {
        None
    }

    fn check_record(&self, _: &Schema, _: &bytes::Bytes) -> Result<(), Fault> {
        Ok(())
    }

    fn conformer(&self, _: &Schema) -> Result<Conformer, SqlError> {
        Err(Cause::Plan.error("this engine has no declared columns"))
    }

    fn change_checker(&self, _: &Query) -> Result<Conformer, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    fn table(&self, _: &Query, _: &Context) -> Option<TableInfo> {
        None
    }

    fn source_schema(&self, _: &TableSchema) -> Result<Schema, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    fn migrated_table(&self, _: &str, _: Option<&TableSchema>, _: &TableSchema) -> Result<String, SqlError> {
        Err(Cause::Plan.error("this engine has no tables"))
    }

    fn classifier(&self, _: &Query) -> Option<Classifier> {
        None
    }

    fn partitioner(&self, _: &Query, _: Option<String>) -> Option<Partitioner> {
        None
    }

    fn view_fetches(&self, _: &Query, _: &Context) -> Vec<ViewFetch> {
        Vec::new()
    }

    fn copied_columns(&self, _: &Query, _: &Context) -> Vec<(String, Option<Vec<String>>)> {
        Vec::new()
    }

    fn withdrawal(&self, _: &Query, _: &Context) -> Option<Withdrawal> {
        None
    }

    fn replacement(&self, _: (&Query, &Context), _: (&Query, &Context)) -> Replacement {
        Replacement::default()
    }
}
