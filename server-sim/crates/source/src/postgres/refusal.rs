//! Finds the reasons for which PostgreSQL refuses `UPDATE` and `DELETE` on a published table.

use super::{
    publication::{GENERATED_OPTION, Publication},
    table::{Generation, Part, Table},
};

#[derive(Debug)]
pub struct Refusal<'a> {
    part: &'a Part,
    cause: String,
    remedy: String,
}

impl<'a> Refusal<'a> {
    /// Without `publication`, it assumes one that publishes as much as PostgreSQL can.
    pub fn of(table: &'a Table, publication: Option<&Publication>) -> Option<Refusal<'a>> {
        if let Some(part) = table.part_without_identity() {
            let cause = "it has no replica identity".to_owned();
            return Some(Refusal { part, cause, remedy: part.key_identity_statement() });
        }
        table.leaves().find_map(|part| {
            let (cause, remedy) = unpublished_identity(table, part, publication)?;
            Some(Refusal { part, cause, remedy })
        })
    }

    pub fn message(&self, is_published: bool) -> String {
        let Refusal { part: Part { sql_name, .. }, cause, remedy } = self;
        let (verb, condition) =
            if is_published { ("refuses", "while it is") } else { ("would refuse", "if it were") };
        format!(
            "PostgreSQL {verb} every UPDATE and DELETE of {sql_name} {condition} published, because {cause}: {remedy}"
        )
    }
}

/// Returns the cause and the remedy if the publication lacks a part of the replica identity.
fn unpublished_identity(
    table: &Table,
    part: &Part,
    publication: Option<&Publication>,
) -> Option<(String, String)> {
    let identity = || table.columns.iter().filter(|column| table.is_in_identity(part, column));
    let generated =
        |kind| identity().find(|column| table.can_publish_generated && column.generation == Some(kind));
    if let Some(column) = generated(Generation::Virtual) {
        let cause = format!("its replica identity includes the virtual column {:?}", column.name);
        return Some((cause, part.key_identity_statement()));
    }
    let publication = publication?;
    if let Some(listed) = publication.column_list(table) {
        let is_short = part.has_full_identity() || identity().any(|column| !listed.contains(&column.name));
        let cause = "the publication's column list does not cover its replica identity".to_owned();
        return is_short.then(|| (cause, format!("remove the list, or {}", part.key_identity_statement())));
    }
    let column = generated(Generation::Stored).filter(|_| !publication.has_generated)?;
    Some((
        format!("its replica identity includes the unpublished generated column {:?}", column.name),
        format!("ALTER PUBLICATION {} SET ({GENERATED_OPTION})", publication.sql_name),
    ))
}
