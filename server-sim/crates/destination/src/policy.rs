//! Decides which changes this program may make to the definition of a table.

use crate::catalog::{Extension, RECORD_ID};
use hstreamdb_proto::change::payload::Input;

/// The start of the comment by which the program recognises a table that it has created under `--type`.
pub const CREATED: &str = "Created by hstream-destination";

/// The handling of a field that has no column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExtraFields {
    /// A record with a value for the field does not fit.
    Fail,
    Add,
    Ignore,
}

/// The values of the setting `extra_fields`.
pub const EXTRA_FIELDS: [(&str, ExtraFields); 3] =
    [("fail", ExtraFields::Fail), ("add", ExtraFields::Add), ("ignore", ExtraFields::Ignore)];

/// The settings that all databases have.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The name of the table or file, if there is only one stream. Default: the stream's name.
    pub table: Option<String>,
    /// Whether the program runs with `--type`.
    pub is_included: bool,
    pub extra_fields: Option<ExtraFields>,
    /// Whether the setting `infer_changes` is false.
    pub follows_catalog_only: bool,
    pub has_fixed_types: bool,
    pub runtime: Extension,
}

/// The creator of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// This program with `--type`.
    Included,
    /// This program without `--type`, which stores the fields that the runtime adds.
    Standalone,
    User,
}

impl Origin {
    /// Returns the origin of a table that is created now.
    pub fn of_new(options: &Options) -> Origin {
        if options.is_included { Origin::Included } else { Origin::Standalone }
    }

    /// Returns the origin of an existing table. `is_marked` says whether it has the comment [`CREATED`].
    pub fn of<'a>(is_marked: bool, mut columns: impl Iterator<Item = &'a str>) -> Origin {
        if is_marked {
            Origin::Included
        } else if columns.any(|name| name == RECORD_ID) {
            Origin::Standalone
        } else {
            Origin::User
        }
    }
}

/// The rules for one table.
#[derive(Debug, Clone, Copy)]
pub struct Policy {
    pub is_included: bool,
    /// Whether the table follows the rules of the program without `--type`: it gets a column for every field, and
    /// wrapped records do not give it a key.
    pub is_standalone: bool,
    /// Whether the program may add an index or a replica identity.
    pub may_alter: bool,
    pub extra_fields: ExtraFields,
    /// Whether rows are replaced and deleted only by the catalog's key, and deleted only for `_hstream_change`.
    pub follows_catalog_only: bool,
    /// Whether no value widens its column.
    pub has_fixed_types: bool,
    /// Whether only the source's declaration decides the columns and the key.
    pub is_mirror: bool,
    pub input: Input,
}

impl Policy {
    /// `is_owner` says whether the database lets the user change the table.
    pub fn new(options: &Options, origin: Origin, is_owner: bool) -> Policy {
        let Extension { mirror: is_mirror, input, .. } = options.runtime;
        let is_standalone =
            (origin == Origin::Standalone && !is_mirror) || (origin == Origin::User && !options.is_included);
        let may_alter = is_owner && (is_standalone || origin == Origin::Included);
        let extra_fields = match options.extra_fields {
            Some(ExtraFields::Add) if !is_owner => ExtraFields::Fail,
            Some(chosen) => chosen,
            None if may_alter || (is_mirror && is_owner) => ExtraFields::Add,
            None => ExtraFields::Fail,
        };
        let Options { is_included, follows_catalog_only, has_fixed_types, .. } = *options;
        Policy {
            is_included,
            is_standalone,
            may_alter,
            extra_fields,
            follows_catalog_only,
            has_fixed_types,
            is_mirror,
            input,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_setting_lets_the_included_sink_extend_a_table_of_the_user() {
        let rules = |is_included, extra_fields, origin, is_owner| {
            let policy =
                Policy::new(&Options { is_included, extra_fields, ..Options::default() }, origin, is_owner);
            (policy.may_alter, policy.extra_fields)
        };
        assert_eq!(rules(true, None, Origin::User, true), (false, ExtraFields::Fail));
        assert_eq!(rules(true, Some(ExtraFields::Add), Origin::User, true), (false, ExtraFields::Add));
        assert_eq!(rules(true, Some(ExtraFields::Add), Origin::User, false), (false, ExtraFields::Fail));
        assert_eq!(rules(true, None, Origin::Standalone, true), (true, ExtraFields::Add));
        assert_eq!(rules(false, None, Origin::User, true), (true, ExtraFields::Add));
        assert_eq!(rules(false, None, Origin::User, false), (false, ExtraFields::Fail));
    }
}
