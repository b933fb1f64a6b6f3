//! The definitions and statuses in the catalog of one kind of task.

use hstream_store::StoreError;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Definitions of type `D` and statuses of type `S`, by task name.
#[derive(Debug)]
pub struct TaskEntries<D, S> {
    definitions: BTreeMap<String, Arc<D>>,
    statuses: BTreeMap<String, Arc<S>>,
}

impl<D, S> Default for TaskEntries<D, S> {
    fn default() -> Self {
        TaskEntries { definitions: BTreeMap::new(), statuses: BTreeMap::new() }
    }
}

impl<D, S> TaskEntries<D, S> {
    /// Sets a definition, or removes it for `None`.
    ///
    /// # Errors
    /// The error in `decoded`. The previous definition is removed then too, because it is outdated.
    pub fn set_definition(
        &mut self,
        name: &str,
        decoded: Option<Result<D, StoreError>>,
    ) -> Result<(), StoreError> {
        self.definitions.remove(name);
        if let Some(definition) = decoded {
            self.definitions.insert(name.to_owned(), Arc::new(definition?));
        }
        Ok(())
    }

    /// Sets a status, or removes it for `None`.
    pub fn set_status(&mut self, name: &str, status: Option<S>) {
        match status {
            Some(status) => self.statuses.insert(name.to_owned(), Arc::new(status)),
            None => self.statuses.remove(name),
        };
    }

    /// Returns all definitions, including those of tasks that are being deleted.
    pub fn by_name(&self) -> &BTreeMap<String, Arc<D>> {
        &self.definitions
    }

    /// Returns a definition, even if its task is being deleted.
    pub fn definition(&self, name: &str) -> Option<&Arc<D>> {
        self.definitions.get(name)
    }

    /// Returns all definitions, in name order.
    pub fn definitions(&self) -> impl Iterator<Item = &Arc<D>> {
        self.definitions.values()
    }

    /// Returns the status that the task's owner stored last.
    pub fn status(&self, name: &str) -> Option<&Arc<S>> {
        self.statuses.get(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_definition_removes_only_its_own_task() {
        let mut entries = TaskEntries::<u8, ()>::default();
        entries.set_definition("a", Some(Ok(1))).unwrap();
        entries.set_definition("b", Some(Ok(2))).unwrap();
        entries.set_definition("a", Some(Err(StoreError::Corrupt("a later format".into())))).unwrap_err();
        assert_eq!(Vec::from_iter(entries.by_name().keys()), ["b"]);
    }
}
