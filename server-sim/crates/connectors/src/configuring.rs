//! Creates connectors, and validates and changes their configuration.

use super::airbyte::{self, Description};
use super::connector::{Connector, failed, program_failed, refused};
use super::context::ConnectorsStart;
use super::definition::Definition;
use super::features;
use super::manager::{ConnectorInfo, Connectors, PAUSE_TIMEOUT};
use super::manifest;
use super::process::TaskFolder;
use super::registry::{self, ConnectorKind, NoKind, NoProgram, Program};
use super::run::Failure;
use super::secrets;
use super::settings::{Config, Members, Settings, merge};
use super::sink;
use super::task_log::TaskLog;
use super::webhook;
use hstream_cluster::ownership::Claim;
use hstream_store::now_ms;
use hstream_streams::auth::{Principal, Right};
use hstream_streams::error::{Class, Result, ServerError};
use hstream_task::{DesiredState, Status, TaskHandle as _};
use std::io;
use std::sync::Arc;
use tonic::Code;

impl Connectors {
    /// Creates a connector and starts it, once its program has accepted the configuration. The
    /// caller must have validated the name.
    ///
    /// # Errors
    /// - [`Class::InvalidConnectorType`], [`Class::ConnectorUnimplemented`] or
    ///   [`Class::ConnectorExists`].
    /// - [`Class::ConnectorCheckFailed`], with an object that gives the reason.
    /// - [`Class::ConnectorProgramFailed`] if the program could not be run.
    /// - An error of the store.
    pub async fn create(
        &self,
        caller: &Principal,
        name: &str,
        kind: &str,
        target: &str,
        config: &str,
    ) -> Result<ConnectorInfo> {
        let program = self.requested_program(kind, target)?;
        let connector = self.manager.entry(name);
        let created = self.create_now(caller, &connector, program, config).await;
        if created.is_err() {
            self.manager.forget(&connector);
        }
        let created = created?;
        self.until_streams_exist(&created.definition).await;
        Ok(created)
    }

    async fn create_now(
        &self,
        caller: &Principal,
        connector: &Arc<Connector>,
        program: Arc<Program>,
        config: &str,
    ) -> Result<ConnectorInfo> {
        let name = connector.name();
        let _guard = connector.turn.lock().await;
        let exists = || ServerError::new(Class::ConnectorExists, name);
        match self.manager.find(name).await {
            Ok(_) => return Err(exists()),
            Err(error) if error.class() == Some(Class::ConnectorNotFound) => {}
            Err(error) => return Err(error),
        }
        let claim = self.manager.claim(name).await?;
        let created = async {
            let program = &program;
            // Another node may have created or deleted the connector in the meantime.
            self.context.ownership.settle(&claim).await?;
            if self.context.catalog.fetch(&Definition::key(name)).await?.is_some() {
                match connector.definition().filter(|left| left.intent.wanted == DesiredState::Deleted) {
                    Some(left) => self.remove(connector, &left, &claim).await?,
                    // This includes a definition that this release cannot read.
                    None => return Err(exists()),
                }
            }
            let mut definition =
                Definition::new(name.to_owned(), program.kind, program.target.clone(), now_ms());
            definition.config = Config::read_for(program, config).map_err(refused)?;
            Settings::read(program.kind, &definition.config.ours).map_err(refused)?;
            definition.check_use(caller)?;
            self.context.resolve_view(caller, &mut definition).await?;
            self.check_streams(caller, &definition, &[]).await?;
            definition.belongs_to(caller);
            let spec = self.spec_of(program).await?;
            definition.describe(&spec);
            definition.features = features::needed(&definition);
            secrets::check_new(&definition.config.own).map_err(refused)?;
            let files = connector.files(&definition.task).await;
            let files = files.map_err(|error| failed(self.context.folder_error(&error)))?;
            let slot = self.context.run_slots.command().await;
            let (checked, new) = self.check(program, &definition, &files.folder, &files.log).await;
            drop(slot);
            merge(&mut definition.config.own, new);
            let stored = async {
                checked?;
                self.context.prepare_input(caller, &definition).await?;
                if let Err(error) = self.context.write(&claim, &definition).await {
                    self.context.abandon_feed(&claim, &definition).await;
                    return Err(error.into());
                }
                self.keep_config_warnings(&claim, &definition, files.log.warnings()).await;
                let marked = self.mark(&definition, &claim).await;
                if marked.is_err()
                    && let Err(error) = self.remove(connector, &definition, &claim).await
                {
                    tracing::warn!(connector = name, %error, "cannot remove a connector whose creation failed");
                }
                marked
            };
            let stored = stored.await;
            if stored.is_err() {
                drop(files);
                connector.clear(&definition.task).await;
            }
            stored
        };
        if let Err(error) = created.await {
            if let Err(error) = self.context.ownership.forget(&claim).await {
                tracing::warn!(connector = name, %error, "cannot remove the owner record of a connector whose creation failed");
            }
            return Err(error);
        }
        tracing::info!(connector = name, kind = %program.kind, target = program.target, "a connector was created");
        self.manager.start(connector, claim, Status::default(), 1);
        self.get(name).await
    }

    /// Rejects a sink whose streams do not exist. Streams in `before` may be missing temporarily.
    pub(super) async fn check_streams(
        &self,
        caller: &Principal,
        wanted: &Definition,
        before: &[String],
    ) -> Result<()> {
        if wanted.kind == ConnectorKind::Source || wanted.view().is_some() {
            return Ok(());
        }
        let settings = wanted.settings().map_err(refused)?;
        let visible = |name: &str| caller.rights().allow_one(Right::Read, name);
        let objection = sink::objection(&self.context.streams, &settings, before, visible).await?;
        objection.map_or(Ok(()), |why| Err(refused(why)))
    }

    /// Stores the start offsets of a sink that reads only new records, or creates the stream of a webhook.
    async fn mark(&self, definition: &Definition, claim: &Claim) -> Result<()> {
        if definition.kind == ConnectorKind::Source {
            return webhook::prepare(&self.context, definition).await;
        }
        let ConnectorsStart { records, streams, .. } = &**self.context;
        let saved = self.context.saved(claim, definition);
        let settings = definition.settings().map_err(refused)?;
        sink::begin(&saved, &**records, streams, &settings).await.map_err(|failure| failed(failure.why))
    }

    /// Runs the program's `check` command. Also returns the configuration update that the program
    /// may send, even if the check fails.
    pub(super) async fn check(
        &self,
        program: &Arc<Program>,
        definition: &Definition,
        folder: &TaskFolder,
        log: &TaskLog,
    ) -> (Result<()>, Members) {
        if let Err(why) = manifest::check_config(program, &definition.config.own) {
            return (Err(refused(why)), Members::new());
        }
        if definition.is_included() && definition.deletes_missing_rows() {
            let text = "\"delete_missing_rows\" is for registered programs, because no included source reads its streams \
                in full on every run; remove the setting";
            return (Err(refused(text.to_owned())), Members::new());
        }
        if webhook::is(program) {
            return (webhook::check(definition).map_err(refused), Members::new());
        }
        if definition.kind == ConnectorKind::Source
            && let Err(why) = crate::source::check_pattern(definition)
        {
            return (Err(refused(why)), Members::new());
        }
        if let Err(shortfall) = self.context.ownership.check_features(&features::needed(definition)) {
            return (Err(refused(format!("the connector needs {shortfall}"))), Members::new());
        }
        log.set_secrets(definition.secret_texts());
        if !definition.has_tables()
            && definition.settings().is_ok_and(|all| all.keep_position || all.source.is_some())
        {
            let text = "\"source\" and \"keep_position\" need the included postgresql or sqlite sink, or a program that \
                declares \"tables\"";
            return (Err(refused(text.to_owned())), Members::new());
        }
        if let Some(warning) = definition.eviction_warning() {
            log.warn("keep_deleted_rows", &warning);
        }
        let catalog = match definition.kind == ConnectorKind::Sink && definition.extension.check_catalog {
            true => match sink::check_catalog(&self.context, definition).await {
                Ok(catalog) => Some(catalog.into_bytes()),
                Err(failure) => return (Err(failed(failure.why)), Members::new()),
            },
            false => None,
        };
        let program = &definition.program_for(program);
        let own = serde_json::to_vec(&definition.config.own).map_err(io::Error::from);
        let (checked, new) = match own.and_then(|own| Ok((own, self.context.launcher()?))) {
            Ok((own, launcher)) => {
                airbyte::check_with_catalog(&launcher, program, folder, log, &own, catalog.as_deref()).await
            }
            Err(error) => (Err(Failure::passing(error.to_string())), None),
        };
        // The program's text is already masked. Do not mask the server's text: a password may be a
        // substring of "postgresql".
        let error = |Failure { why, final_ }| if final_ { refused(why) } else { program_failed(why) };
        let new = new.and_then(|new| serde_json::from_slice(&new).ok()).unwrap_or_default();
        (checked.map_err(error), new)
    }

    pub(super) async fn spec_of(&self, program: &Arc<Program>) -> Result<Arc<Description>> {
        if webhook::is(program) {
            return Ok(webhook::spec());
        }
        self.context
            .specs
            .get(program, self.context.scratch_dir())
            .await
            .map_err(|error| program_failed(error.why))
    }

    /// Returns the program with a name in the registry, as a definition stores it.
    pub(super) fn program(&self, kind: &str, target: &str) -> Result<Arc<Program>> {
        self.context.registry.program(parse_kind(kind)?, target).map_err(unavailable)
    }

    /// Returns the program for the type that a request names.
    pub(super) fn requested_program(&self, kind: &str, target: &str) -> Result<Arc<Program>> {
        let kind = parse_kind(kind)?;
        let registry = &self.context.registry;
        // The internal name would bypass a program that the operator has registered for the type.
        if registry::is_included(target) {
            return Err(unavailable(registry.unknown(kind, target.chars().take(80).collect())));
        }
        registry.program(kind, &self.context.resolve_target(kind, target)).map_err(unavailable)
    }

    /// Returns the JSON Schema of a program's configuration, as text. For the target `*`, the schema has this node's
    /// targets in `enum`, and those of the included programs in `included`.
    ///
    /// # Errors
    /// [`Class::InvalidConnectorType`] or [`Class::ConnectorUnimplemented`], or
    /// [`Class::ConnectorProgramFailed`] if the program could not be run.
    pub async fn spec(&self, kind: &str, target: &str) -> Result<String> {
        if target == "*" {
            let kind = parse_kind(kind)?;
            let context = &self.context;
            let NoProgram::Unknown { known, .. } = context.registry.unknown(kind, String::new()) else {
                return Err(failed("the programs cannot be listed"));
            };
            let is_included = |name: &&String| registry::is_included(&context.resolve_target(kind, name));
            let included: Vec<_> = known.iter().filter(is_included).collect();
            return Ok(serde_json::json!({"type": "string", "enum": known, "included": included}).to_string());
        }
        let program = self.requested_program(kind, target)?;
        Ok(self.spec_of(&program).await?.spec.schema_text.clone())
    }

    /// Changes the configuration of a connector, and restarts it unless it is paused.
    ///
    /// Fields of the program's configuration replace those of the same name, and `null` removes
    /// one. A change to these fields must include their secrets: masks are accepted only if
    /// everything is as it was shown. The program checks the new configuration before it is stored.
    ///
    /// # Errors
    /// - [`Class::ConnectorNotFound`], [`Class::ConnectorCheckFailed`] or
    ///   [`Class::ConnectorUnimplemented`].
    /// - `ABORTED` if another call changed the connector concurrently.
    /// - An error of the store.
    pub async fn alter(&self, caller: &Principal, name: &str, config: &str) -> Result<()> {
        let before = self.manager.find(name).await?;
        let change = Config::read_as(before.kind, before.is_included(), config).map_err(refused)?;
        if change.own.is_empty() && change.ours.keys().eq(["cleanup"]) {
            return self.alter_cleanup(caller, name, change).await;
        }
        self.context
            .check_features(&before)
            .map_err(|why| ServerError::new(Class::ConnectorUnimplemented, why))?;
        let program = self.program(before.kind.name(), &before.target)?;
        let spec = self.spec_of(&program).await?;
        let changed = |before: &Definition| {
            let before = &before.following(&spec);
            let mut after = before.clone();
            let mut change = change.clone();
            after.describe(&spec);
            let seen = before.secret_paths().masked(&before.config.own);
            let own = std::mem::take(&mut change.own);
            after.config.own =
                after.secret_paths().change(&before.config.own, &seen, own).map_err(refused)?;
            after.config.merge_as(after.kind, change);
            after.features = features::needed(&after);
            after.check_same_view(before)?;
            Settings::read(after.kind, &after.config.ours).map_err(refused)?;
            after.check_use(caller)?;
            after.belongs_to(caller);
            Ok::<_, ServerError>(after)
        };
        let wanted = changed(&before)?;
        let streams = before.settings().map(|settings| settings.streams).unwrap_or_default();
        self.check_streams(caller, &wanted, &streams).await?;
        // Use a scratch directory, because the current run still uses the task's directory.
        let scratch_dir = self.context.scratch_dir().await.map_err(|error| failed(error.why))?;
        let (mut checked, mut new) =
            self.check(&program, &wanted, &scratch_dir.folder, &scratch_dir.log).await;
        let warnings = scratch_dir.log.warnings();
        scratch_dir.clear().await;
        if checked.is_ok() {
            checked = self.check_same_log(&program, &before, &wanted).await;
        }
        // Keep only the fields that the program changed, such as a refreshed token.
        new.retain(|key, value| wanted.config.own.get(key) != Some(value));
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        if let Err(error) = checked {
            // The old configuration stays, and may hold the token that was just refreshed.
            new.retain(|key, _| before.config.own.get(key) == wanted.config.own.get(key));
            if !new.is_empty() {
                let kept = connector.change(&claim, |definition| {
                    merge(&mut definition.config.own, new);
                    Ok(())
                });
                kept.await?;
            }
            return Err(error);
        }
        if before.holds_records() || wanted.holds_records() {
            self.context.update_holds(caller, &wanted).await?;
        }
        let definition = connector
            .change(&claim, |definition| {
                if (definition.intent.revision, &definition.task) != (before.intent.revision, &before.task) {
                    let text = format!(
                        "connector {name} was changed by another request at the same time; try \
                         again"
                    );
                    return Err(ServerError::plain(Code::Aborted, text));
                }
                // The run may have stored a new token in the meantime.
                *definition = changed(definition)?;
                merge(&mut definition.config.own, new);
                definition.intent.revision += 1;
                Ok(())
            })
            .await?;
        self.keep_config_warnings(&claim, &definition, warnings).await;
        self.mark(&definition, &claim).await?;
        connector.wind_down(PAUSE_TIMEOUT).await;
        if definition.intent.wanted == DesiredState::Running {
            self.run(&connector, claim, &definition);
        }
        Ok(())
    }

    /// Changes only the setting `cleanup`. This needs neither the program nor the other system, so that a connector can
    /// be deleted after either is gone. It takes the rights of a deletion, and does not affect the runs.
    async fn alter_cleanup(&self, caller: &Principal, name: &str, change: Config) -> Result<()> {
        let connector = self.manager.entry(name);
        let _guard = connector.turn.lock().await;
        let claim = self.manager.claim(name).await?;
        let changed = connector.change(&claim, |definition| {
            definition.check_rights(caller)?;
            definition.config.merge_as(definition.kind, change);
            Settings::read(definition.kind, &definition.config.ours).map(drop).map_err(refused)
        });
        changed.await.map(drop)
    }
}

fn parse_kind(kind: &str) -> Result<ConnectorKind> {
    kind.parse().map_err(|error: NoKind| ServerError::new(Class::InvalidConnectorType, error.to_string()))
}

fn unavailable(error: NoProgram) -> ServerError {
    ServerError::new(Class::ConnectorUnimplemented, error.to_string())
}
