//! `hstream scrub`: checks the whole store for damage.

use crate::progress::Progress;
use crate::show::Show;
use crate::stdout::ReaderGone;
use crate::text::{plain, size};
use anyhow::{Context as _, Result};
use hstreamdb::Client;
use hstreamdb_proto::management::{Finding, ScrubPass, ScrubStatus};
use serde_json::{Value as Json, json};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::sleep;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const INTERRUPTED: &str = "the scrub was interrupted, for example by a restart of a node; run it again";

/// The result of a pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Sound,
    Incomplete,
    Damaged,
}

impl Verdict {
    fn of(pass: &ScrubPass, damage: &[Finding]) -> Verdict {
        if !damage.is_empty() {
            Verdict::Damaged
        } else if pass.unchecked.is_empty() {
            Verdict::Sound
        } else {
            Verdict::Incomplete
        }
    }

    fn name(self) -> &'static str {
        match self {
            Verdict::Sound => "sound",
            Verdict::Incomplete => "incomplete",
            Verdict::Damaged => "damaged",
        }
    }

    fn exit_code(self) -> ExitCode {
        match self {
            Verdict::Sound => ExitCode::SUCCESS,
            Verdict::Incomplete => ExitCode::FAILURE,
            Verdict::Damaged => ExitCode::from(3),
        }
    }
}

pub(crate) async fn run(client: &Client, show: Show) -> Result<ExitCode> {
    client.start_scrub().await?;
    let progress = Progress::new(Some(0), false);
    let followed = follow(client, &progress).await;
    progress.clear();
    let (pass, damage) =
        followed.context("cannot follow the scrub; `hstream doctor` shows its findings later")?;
    let verdict = Verdict::of(&pass, &damage);
    match show.either(as_json(verdict, &pass, &damage), || as_text(verdict, &pass, &damage)) {
        // A closed pipe must not turn the verdict into a success.
        Err(error) if !error.is::<ReaderGone>() => Err(error),
        _ => Ok(verdict.exit_code()),
    }
}

/// Waits for the end of the running pass, or of one that replaces it.
async fn follow(client: &Client, progress: &Progress) -> Result<(ScrubPass, Vec<Finding>)> {
    let mut seen = None;
    loop {
        let ScrubStatus { running, last, damage } = client.scrub_status().await?;
        let Some(running) = running else { return Ok((outcome(seen, last), damage)) };
        progress.set_checked(running.checked_bytes, running.total_bytes());
        seen = Some(running);
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the finished pass, unless it is older than the one that was last seen running.
fn outcome(seen: Option<ScrubPass>, last: Option<ScrubPass>) -> ScrubPass {
    let seen = seen.unwrap_or_default();
    match last {
        Some(last) if last.started_ms >= seen.started_ms => last,
        _ => ScrubPass { unchecked: vec![INTERRUPTED.to_owned()], ..seen },
    }
}

fn as_json(verdict: Verdict, pass: &ScrubPass, damage: &[Finding]) -> Json {
    let finding = |Finding { code, subject_kind, subject, text, remedy, .. }: &Finding| json!({"code": code, "subject_kind": subject_kind, "subject": subject, "text": text, "remedy": remedy});
    json!({
        "result": verdict.name(),
        "checked_bytes": pass.checked_bytes,
        "unchecked": pass.unchecked,
        "damage": Vec::from_iter(damage.iter().map(finding)),
    })
}

fn as_text(verdict: Verdict, pass: &ScrubPass, damage: &[Finding]) -> String {
    let summary = match verdict {
        Verdict::Sound => "No damage was found.",
        Verdict::Incomplete => "The check is incomplete.",
        Verdict::Damaged => "The store is damaged.",
    };
    let mut lines = vec![format!("Checked {}. {summary}", size(pass.checked_bytes))];
    for Finding { code, text, remedy, .. } in damage {
        lines.push(plain(&format!("{code}: {text}")));
        lines.push(plain(&format!("  Remedy: {remedy}")));
    }
    lines.extend(pass.unchecked.iter().map(|part| plain(&format!("Not checked: {part}"))));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_finished_pass_without_omissions_is_sound() {
        let pass = |started_ms| Some(ScrubPass { started_ms, ..ScrubPass::default() });
        let verdict = |seen, last| Verdict::of(&outcome(seen, last), &[]);
        assert_eq!([verdict(None, pass(5)), verdict(pass(5), pass(5))], [Verdict::Sound; 2]);
        let partial = Some(ScrubPass { unchecked: vec!["a lane".to_owned()], ..ScrubPass::default() });
        let incomplete = [verdict(None, None), verdict(pass(5), pass(4)), verdict(None, partial)];
        assert_eq!(incomplete, [Verdict::Incomplete; 3]);
    }
}
