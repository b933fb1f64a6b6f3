//! The steps that `hstream doctor` prints, and its exit code.

use crate::show::Show;
use crate::table::table;
use anyhow::Result;
use clap::ValueEnum;
use hstreamdb::admin::Finding;
use hstreamdb::bindings::Value;
use serde_json::{Value as Json, json};
use std::process::ExitCode;

/// The urgency of a step's result, the lowest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Severity {
    Warning,
    Error,
    Critical,
}

/// The result of one step.
pub(super) struct Step {
    name: String,
    /// `None` if the step has found nothing.
    severity: Option<Severity>,
    saw: String,
    advice: String,
    finding: Option<Finding>,
    /// The node whose state it reports.
    node: Option<u32>,
}

impl Step {
    pub fn new(
        name: &str,
        severity: Option<Severity>,
        saw: impl Into<String>,
        advice: impl Into<String>,
    ) -> Step {
        Step {
            name: name.to_owned(),
            severity,
            saw: saw.into(),
            advice: advice.into(),
            finding: None,
            node: None,
        }
    }

    pub fn with_finding(self, finding: Finding) -> Step {
        Step { finding: Some(finding), ..self }
    }
}

#[derive(Default)]
pub(super) struct Report(Vec<Step>);

impl Report {
    pub fn add(&mut self, step: Step) {
        self.0.push(step);
    }

    pub fn ok(&mut self, step: &str, saw: impl Into<String>) {
        self.add(Step::new(step, None, saw, ""));
    }

    pub fn problem(&mut self, step: &str, saw: impl Into<String>, advice: impl Into<String>) {
        self.add(Step::new(step, Some(Severity::Critical), saw, advice));
    }

    pub fn node_problem(&mut self, node: u32, saw: String, advice: String) {
        self.add(Step { node: Some(node), ..Step::new("cluster", Some(Severity::Critical), saw, advice) });
    }

    /// Attaches a finding about the state of a node to the step that has reported it.
    pub fn explain_node(&mut self, finding: Finding) {
        let is_subject = |node: u32| node.to_string() == finding.subject;
        if let Some(step) = self.0.iter_mut().find(|step| step.node.is_some_and(is_subject)) {
            step.finding = Some(finding);
        }
    }

    /// Steps below `fail_on` are warnings, which do not change the exit code.
    pub fn show(self, show: Show, fail_on: Severity) -> Result<ExitCode> {
        let is_ok = |step: &Step| step.severity < Some(fail_on);
        let json = self.0.iter().map(|step| {
            let mut json =
                json!({"step": step.name, "ok": is_ok(step), "saw": step.saw, "advice": step.advice});
            if let Some(finding) = &step.finding {
                json["finding"] = Value::from(finding.clone()).into();
            }
            json
        });
        show.either(Json::from_iter(json), || {
            let word = |step: &Step| match step.severity {
                None => "ok",
                Some(_) if is_ok(step) => "WARNING",
                Some(_) => "PROBLEM",
            };
            let rows = self.0.iter().map(|step| [&*step.name, word(step), &step.saw, &step.advice]);
            table(["Step", "Result", "Seen", "What to do"], rows)
        })?;
        Ok(if self.0.iter().all(is_ok) { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}
