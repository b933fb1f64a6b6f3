//! One core runtime per process, shared by all JavaScript threads and shut down with the last of them.

use std::sync::Arc;
use std::time::Duration;

use hstreamdb::bindings::{CancelToken, Runtime, RuntimeOptions};
use napi::bindgen_prelude::{Env, Result};
use parking_lot::Mutex;

use crate::errors::to_napi;

/// Maximum time that the shutdown of the last environment delays `process.exit`.
const SHUTDOWN: Duration = Duration::from_millis(500);

struct State {
    runtime: Option<Arc<Runtime>>,
    environments: usize,
}

static STATE: Mutex<State> = Mutex::new(State { runtime: None, environments: 0 });

/// Counts the calling environment; when the last one is torn down the runtime is shut down.
pub fn enter_environment(env: &Env) -> Result<()> {
    let end = CancelToken::new();
    env.set_instance_data(end.clone(), (), |_| {})?;
    STATE.lock().environments += 1;
    env.add_env_cleanup_hook(end, |end| {
        end.cancel();
        let last = {
            let mut state = STATE.lock();
            state.environments = state.environments.saturating_sub(1);
            if state.environments == 0 { state.runtime.take() } else { None }
        };
        if let Some(runtime) = last {
            runtime.shutdown(SHUTDOWN);
        }
    })?;
    Ok(())
}

/// Returns a token that fires when the environment is torn down. Otherwise a pending call would keep its consumer or
/// reader attached.
pub fn end_of(env: &Env) -> Result<CancelToken> {
    Ok(env.get_instance_data::<CancelToken>()?.cloned().unwrap_or_default())
}

/// The process's runtime, started on first use; an error in a forked child.
pub fn runtime() -> Result<Arc<Runtime>> {
    let mut state = STATE.lock();
    let runtime = match &state.runtime {
        Some(runtime) => runtime.clone(),
        None => {
            let runtime =
                Runtime::start(RuntimeOptions { name: "hstreamdb-node".into(), ..RuntimeOptions::default() })
                    .map_err(|error| to_napi(&error))?;
            state.runtime = Some(runtime.clone());
            runtime
        }
    };
    runtime.check_process().map_err(|error| to_napi(&error))?;
    Ok(runtime)
}
