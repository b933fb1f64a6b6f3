//! The zones whose present rules differ between releases of the server.

use crate::Zone;

/// Each name, with the first rules in a release of the server that have its last change. 0.9 has 2025b.
const CHANGES: [(&str, &str); 15] = [
    ("Africa/Casablanca", "2026f"),
    ("Africa/El_Aaiun", "2026f"),
    ("America/Edmonton", "2026f"),
    ("America/Havana", "2026f"),
    ("America/Inuvik", "2026f"),
    ("America/Rainy_River", "2026f"),
    ("America/Vancouver", "2026f"),
    ("America/Winnipeg", "2026f"),
    ("America/Yellowknife", "2026f"),
    ("Canada/Central", "2026f"),
    ("Canada/Mountain", "2026f"),
    ("Canada/Pacific", "2026f"),
    ("Cuba", "2026f"),
    ("Europe/Chisinau", "2026f"),
    ("Europe/Tiraspol", "2026f"),
];

impl Zone {
    /// Returns a zone that a text has in quotes, and that has changed since the rules `version`. `None` is the oldest
    /// version.
    pub fn changed_in(text: &str, version: Option<&str>) -> Option<&'static str> {
        let mut quoted = text.split(['\'', '"']);
        quoted.find_map(|part| {
            let (name, changed) = CHANGES.iter().find(|(name, _)| name.eq_ignore_ascii_case(part))?;
            (version < Some(*changed)).then_some(*name)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_for_the_rules_that_are_compiled_in() {
        assert_eq!(Zone::rules_version(), "2026f", "enter the zones that the new rules change");
        for (name, _) in CHANGES {
            assert!(Zone::named(name).is_some(), "{name}");
        }
    }

    #[test]
    fn a_zone_has_changed_only_for_earlier_rules() {
        let sql = "SELECT at AT TIME ZONE 'america/vancouver' FROM t";
        assert_eq!(Zone::changed_in(sql, None), Some("America/Vancouver"));
        assert_eq!(Zone::changed_in(sql, Some("2026e")), Some("America/Vancouver"));
        assert_eq!(Zone::changed_in(sql, Some("2026f")), None);
        assert_eq!(Zone::changed_in(r#"["Canada/Pacific"]"#, None), Some("Canada/Pacific"));
        assert_eq!(Zone::changed_in("SELECT at AT TIME ZONE 'Europe/Berlin' AS cuba FROM t", None), None);
    }
}
