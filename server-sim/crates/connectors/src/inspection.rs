//! Tests configurations and lists the streams of sources, without starting a run.

use super::airbyte::{self, Catalog};
use super::connector::program_failed;
use super::connector::{failed, not_a_source, not_found, refused};
use super::definition::Definition;
use super::manager::Connectors;
use super::manifest;
use super::registry::{ConnectorKind, Program};
use super::run::Failure;
use super::secrets;
use super::settings::{Config, Members, Settings, merge};
use super::source::{self, Positions};
use super::source_schemas::SourceSchemas;
use super::status::problems;
use super::webhook;
use hstream_streams::auth::Principal;
use hstream_streams::error::Result;
use hstreamdb_proto::extension::SourceStream;
use std::collections::HashSet;
use std::sync::Arc;

/// The configuration to inspect.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Subject<'a> {
    /// That of the connector with this name, which this node must own.
    Connector(&'a str),
    /// One that is not stored. This node must have its program.
    Config {
        /// `SOURCE` or `SINK`.
        kind: &'a str,
        /// The name of the program in the registry.
        target: &'a str,
        /// The configuration as JSON text.
        config: &'a str,
    },
}

/// Omits the configuration, which holds secrets.
impl std::fmt::Debug for Subject<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Subject::Connector(name) => f.debug_tuple("Connector").field(name).finish(),
            Subject::Config { target, .. } => {
                f.debug_struct("Config").field("target", target).finish_non_exhaustive()
            }
        }
    }
}

/// A configuration with its program, for the duration of one request.
struct Inspection {
    program: Arc<Program>,
    /// It includes the updates that the program has sent.
    definition: Definition,
    settings: Settings,
    is_stored: bool,
    warnings: Vec<String>,
}

impl Connectors {
    /// Checks a configuration as creating a connector does. For a source, it also checks the settings against the
    /// streams that the source offers. Returns warnings.
    ///
    /// # Errors
    /// Those of [`Connectors::create`] and [`Connectors::get`]; `RESOURCE_EXHAUSTED` if too many tests are waiting.
    pub async fn test(&self, caller: &Principal, subject: Subject<'_>) -> Result<Vec<String>> {
        let mut inspection = self.inspect(caller, subject).await?;
        if inspection.is_stored {
            let shown = self.get(&inspection.definition.name).await?;
            inspection.warnings.extend(problems(&self.health(&shown).await));
        } else {
            self.context.resolve_view(caller, &mut inspection.definition).await?;
        }
        inspection.warnings.extend(inspection.definition.unapplied_options());
        self.check_streams(caller, &inspection.definition, &[]).await?;
        let _slot = self.context.run_slots.inspection().await?;
        let scratch_dir = self.context.scratch_dir().await.map_err(|error| failed(error.why))?;
        let (checked, update) = self
            .check(&inspection.program, &inspection.definition, &scratch_dir.folder, &scratch_dir.log)
            .await;
        inspection.warnings.extend(scratch_dir.log.warnings());
        scratch_dir.clear().await;
        self.apply_update(&mut inspection, update).await?;
        checked?;
        if inspection.definition.kind == ConnectorKind::Source {
            let catalog = self.discover(&mut inspection).await?;
            source::check_selection(&catalog, &inspection.settings).map_err(refused)?;
            // Only `status` gets the saved position, which the database may have lost.
            if inspection.is_stored && inspection.definition.extension.status {
                let status = self.context.run_status(&inspection.program, &inspection.definition).await;
                inspection
                    .warnings
                    .extend(status.map_or_else(|failure| Some(failure.why), |status| status.warning));
            }
        } else if !inspection.definition.settings().map_err(refused)?.primary_key.is_empty()
            && !inspection.definition.sync_modes.iter().any(|mode| mode == "append_dedup")
        {
            let text =
                "the destination cannot replace records by their primary key, so it keeps every version";
            inspection.warnings.push(text.to_owned());
        } else {
            let sources = SourceSchemas::new(&self.context, &inspection.definition);
            for stream in &inspection.settings.streams {
                if let Some(objection) = sources.key_objection(stream).await {
                    return Err(refused(objection));
                }
                inspection.warnings.extend(sources.key_hint(stream).await);
            }
        }
        // A run and a check can report the same.
        let mut seen = HashSet::new();
        inspection.warnings.retain(|warning| seen.insert(warning.trim_end_matches('.').to_owned()));
        Ok(inspection.warnings)
    }

    /// Lists the streams that a source offers. For a connector, the catalog of its last run is used while it is valid.
    ///
    /// # Errors
    /// As [`Connectors::test`]; `FAILED_PRECONDITION` for a sink.
    pub async fn source_streams(
        &self,
        caller: &Principal,
        subject: Subject<'_>,
    ) -> Result<Vec<SourceStream>> {
        let mut inspection = self.inspect(caller, subject).await?;
        let Inspection { program, definition, is_stored, .. } = &inspection;
        let (cached, positions) = match (definition.kind, is_stored) {
            (ConnectorKind::Sink, true) => return Err(not_a_source(&definition.name)),
            (ConnectorKind::Sink, false) => {
                return Err(refused("only a source has streams to list".to_owned()));
            }
            (ConnectorKind::Source, false) => (None, Positions::default()),
            (ConnectorKind::Source, true) => {
                let saved = self.context.saved(&self.manager.claim(&definition.name).await?, definition);
                let config = own_config(definition)?;
                let loaded = tokio::try_join!(
                    source::cached_catalog(&saved, program, &config),
                    Positions::load(&saved)
                );
                loaded.map_err(|failure| failed(failure.why))?
            }
        };
        let catalog = match cached {
            Some(catalog) => catalog,
            None => {
                let _slot = self.context.run_slots.inspection().await?;
                self.discover(&mut inspection).await?
            }
        };
        Ok(source::list_streams(&catalog, &inspection.settings, &positions))
    }

    async fn inspect(&self, caller: &Principal, subject: Subject<'_>) -> Result<Inspection> {
        let (program, definition) = match subject {
            Subject::Connector(name) => {
                let definition = self.manager.find(name).await?;
                definition.check_use(caller)?;
                let program = self.program(definition.kind.name(), &definition.target)?;
                let definition = match manifest::path(&program) {
                    Some(_) => definition.following(&*self.spec_of(&program).await?),
                    None => (*definition).clone(),
                };
                (program, definition)
            }
            Subject::Config { kind, target, config } => {
                let program = self.requested_program(kind, target)?;
                let mut definition = Definition::new(String::new(), program.kind, program.target.clone(), 0);
                definition.config = Config::read_for(&program, config).map_err(refused)?;
                Settings::read(program.kind, &definition.config.ours).map_err(refused)?;
                definition.check_rights_unnamed(caller)?;
                secrets::check_new(&definition.config.own).map_err(refused)?;
                definition.describe(&*self.spec_of(&program).await?);
                (program, definition)
            }
        };
        manifest::check_config(&program, &definition.config.own).map_err(refused)?;
        let settings = definition.settings().map_err(refused)?;
        let is_stored = matches!(subject, Subject::Connector(_));
        Ok(Inspection { program, definition, settings, is_stored, warnings: Vec::new() })
    }

    async fn discover(&self, inspection: &mut Inspection) -> Result<Catalog> {
        if webhook::is(&inspection.program) {
            return webhook::catalog().map_err(failed);
        }
        let config = own_config(&inspection.definition)?;
        let scratch_dir = self.context.scratch_dir().await.map_err(|error| failed(error.why))?;
        scratch_dir.log.set_secrets(inspection.definition.secret_texts());
        let (catalog, update) = airbyte::discover(
            &scratch_dir.launcher,
            &inspection.definition.program_for(&inspection.program),
            &scratch_dir.folder,
            &scratch_dir.log,
            &config,
        )
        .await;
        scratch_dir.clear().await;
        let update = update.and_then(|update| serde_json::from_slice(&update).ok()).unwrap_or_default();
        self.apply_update(inspection, update).await?;
        catalog.map_err(|Failure { why, final_ }| if final_ { refused(why) } else { program_failed(why) })
    }

    /// Applies a configuration update from the program. It may replace a single-use token, so a connector must store
    /// it.
    async fn apply_update(&self, inspection: &mut Inspection, mut update: Members) -> Result<()> {
        let Inspection { definition: used, is_stored, warnings, .. } = inspection;
        update.retain(|key, value| used.config.own.get(key) != Some(value));
        if update.is_empty() {
            return Ok(());
        }
        if *is_stored {
            let connector = self.manager.entry(&used.name);
            let claim = self.manager.claim(&used.name).await?;
            let stored = connector.change(&claim, |current| {
                if current.task != used.task {
                    return Err(not_found(&used.name));
                }
                // A field that a user or a run has changed in the meantime keeps its newer value.
                let mut update = update.clone();
                update.retain(|key, _| current.config.own.get(key) == used.config.own.get(key));
                merge(&mut current.config.own, update);
                Ok(())
            });
            stored.await?;
        } else {
            let fields = update.keys().map(|key| format!("{key:?}")).collect::<Vec<_>>().join(", ");
            warnings.push(format!(
                "the program has replaced {fields} in its configuration, and a test stores nothing; if that was a \
                 single-use token, create the connector with a new one"
            ));
        }
        merge(&mut used.config.own, update);
        Ok(())
    }
}

fn own_config(definition: &Definition) -> Result<Vec<u8>> {
    serde_json::to_vec(&definition.config.own).map_err(|error| failed(error.to_string()))
}
