//! Creates, replaces, pauses, supervises and deletes queries, views and tables.

pub(super) mod advice;
pub(super) mod changing;
pub(super) mod continuation;
pub(super) mod creating;
pub(super) mod dependents;
pub(super) mod hold_option;
pub(super) mod push;
pub(super) mod replacing;
pub(super) mod seeding;
pub(super) mod supervision;
pub(super) mod table_readers;
pub(super) mod tables;
pub(super) mod temporary;
pub(super) mod view_feed;
