//! The rules for combining the settings of a sink.

use super::{Begin, Schema, Settings, WorkLimit, is_stream};
use hstreamdb_proto::change::payload::Input;

impl Settings {
    pub(super) fn check_sink(&self) -> Result<(), String> {
        let is_view = self.view.is_some();
        for (name, is_misplaced, needed) in [
            ("on_table_error", self.on_table_error.is_some() && self.source.is_none(), "source"),
            ("replace_rows", !self.replace_rows && !is_view, "view"),
            ("keep_deleted_rows", self.keep_deleted_rows && !is_view, "view"),
            ("input", self.input != Input::Auto && self.streams.is_empty(), "stream"),
            ("export_attributes", self.export_attributes && self.streams.is_empty(), "stream"),
        ] {
            if is_misplaced {
                return Err(format!("{name:?} applies only to a sink with {needed:?}; remove it"));
            }
        }
        match (&self.source, &self.view) {
            (Some(_), _) => self.check_mirror(),
            (None, Some(view)) => self.check_view(view),
            (None, None) => self.check_streams(),
        }
    }

    fn check_mirror(&self) -> Result<(), String> {
        let others = [
            ("stream", !self.streams.is_empty()),
            ("view", self.view.is_some()),
            ("from", self.from == Begin::Latest),
            ("schema", self.schema != Schema::Learned),
            ("primary_key", !self.primary_key.is_empty()),
            ("rotate_after", self.rotate_after != WorkLimit::default()),
        ];
        others.iter().find(|(_, is_set)| *is_set).map_or(Ok(()), |(name, _)| {
            Err(format!(
                "a sink with \"source\" copies all tables of the source as they are; remove {name:?}"
            ))
        })
    }

    fn check_view(&self, view: &str) -> Result<(), String> {
        is_stream("view", view)?;
        if !self.streams.is_empty() {
            return Err("a sink reads either \"view\" or \"stream\"; remove one of them".to_owned());
        }
        if self.from == Begin::Latest {
            return Err("a sink of a view starts with all its rows; remove \"from\"".to_owned());
        }
        Ok(())
    }

    fn check_streams(&self) -> Result<(), String> {
        if self.streams.is_empty() {
            return Err(
                "\"stream\" is missing: name the stream that the sink reads, or set \"view\" or \"source\"; for a registered \
                 program, \"view\" needs the wrapped form {\"view\": …, \"config\": {…}}, as in `hstream connector create`"
                    .to_owned(),
            );
        }
        let mut names: Vec<&String> = self.streams.iter().collect();
        names.iter().try_for_each(|name| is_stream("streams", name))?;
        names.sort();
        if names.windows(2).any(|pair| pair.first() == pair.last()) {
            return Err("\"streams\" names a stream twice".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::ConnectorKind;
    use serde_json::{Value, json};

    #[test]
    fn a_setting_that_would_have_no_effect_is_refused() {
        let read = |settings: Value| Settings::read(ConnectorKind::Sink, settings.as_object().unwrap());
        assert!(read(json!({"source": "shop"})).unwrap().keep_position);
        assert!(!read(json!({"stream": "s"})).unwrap().keep_position);
        for (settings, name) in [
            (json!({"source": "shop", "primary_key": "id"}), "primary_key"),
            (json!({"source": "shop", "view": "v"}), "view"),
            (json!({"stream": "s", "on_table_error": "continue"}), "on_table_error"),
            (json!({"stream": "s", "keep_deleted_rows": true}), "keep_deleted_rows"),
            (json!({"view": "v", "input": "rows"}), "input"),
        ] {
            assert!(read(settings).unwrap_err().contains(name), "{name}");
        }
    }
}
