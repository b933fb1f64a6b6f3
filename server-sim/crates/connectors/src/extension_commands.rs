//! Runs the commands that the protocol extension adds for sources.

use super::airbyte::command::{cleanup, status};
use super::airbyte::extension::SourceStatus;
use super::context::ConnectorContext;
use super::definition::Definition;
use super::registry::Program;
use super::run::Failure;
use super::scratch_dir::ScratchDir;
use super::source::state_file;
use std::sync::Arc;
use std::time::Duration;

/// Timeout for `status`, unless `answer-within` is shorter. One unreachable database must not delay the others for
/// long.
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);

impl Definition {
    /// Returns the program with the variables that identify this connector, if it has the extension.
    pub(super) fn program_for(&self, program: &Arc<Program>) -> Arc<Program> {
        // A configuration that is only tested has no name.
        if self.extension.is_absent() || self.name.is_empty() {
            return program.clone();
        }
        let mut program = (**program).clone();
        let variables = [("HSTREAM_CONNECTOR_ID", &self.task), ("HSTREAM_CONNECTOR_NAME", &self.name)];
        program.environment.extend(variables.map(|(name, value)| (name.to_owned(), value.clone())));
        Arc::new(program)
    }
}

/// The inputs of a command that runs beside a source's runs.
struct Inputs {
    program: Program,
    config: Vec<u8>,
    state: Option<Vec<u8>>,
    scratch_dir: ScratchDir,
}

impl ConnectorContext {
    /// Runs `status` with the source's saved state. A paused copy reports nothing, because the command may change the
    /// original's publication.
    pub async fn run_status(
        &self,
        program: &Arc<Program>,
        definition: &Definition,
    ) -> Result<SourceStatus, Failure> {
        if definition.is_paused_copy() {
            return Ok(SourceStatus::default());
        }
        let Inputs { mut program, config, state, scratch_dir } = self.inputs(program, definition).await?;
        program.answer_within = program.answer_within.min(STATUS_TIMEOUT);
        let ScratchDir { launcher, folder, log, .. } = &scratch_dir;
        let answer = status(launcher, &program, folder, log, &config, state.as_deref()).await;
        scratch_dir.clear().await;
        answer
    }

    /// Runs `cleanup` with the source's saved state. No run may be in progress.
    pub async fn run_cleanup(&self, program: &Arc<Program>, definition: &Definition) -> Result<(), Failure> {
        let Inputs { program, config, state, scratch_dir } = self.inputs(program, definition).await?;
        let ScratchDir { launcher, folder, log, .. } = &scratch_dir;
        let answer = cleanup(launcher, &program, folder, log, &config, state.as_deref()).await;
        scratch_dir.clear().await;
        answer
    }

    async fn inputs(&self, program: &Arc<Program>, definition: &Definition) -> Result<Inputs, Failure> {
        let config = serde_json::to_vec(&definition.config.own)
            .map_err(|error| Failure::lasting(error.to_string()))?;
        let state = state_file(&*self.meta, &definition.saved()).await?;
        let scratch_dir = self.scratch_dir().await?;
        scratch_dir.log.set_secrets(definition.secret_texts());
        Ok(Inputs { program: (*definition.program_for(program)).clone(), config, state, scratch_dir })
    }
}
