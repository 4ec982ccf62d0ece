//! Slab storage for tasks.
//!
//! A task keeps its index for as long as it is stored. Indexes therefore need only four bytes per
//! task and tables eight bytes per row, and 100,000 tasks can be sorted without reading an ID.

use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher;

use crate::cluster::{ListId, Task, TaskId};

/// A generational reference to a task. Unlike a bare index, it never refers to a different task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TaskRef {
    at: u32,
    born: u32,
}

/// A task and its positions in the per-service and per-node indexes.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct SlabRow {
    pub task: Task,
    /// The newest list that included the task.
    pub seen: ListId,
    pub in_service: u32,
    pub in_node: u32,
    born: u32,
}

#[derive(Clone, Debug, Default)]
pub(in crate::cluster) struct TaskSlab {
    rows: Vec<Option<SlabRow>>,
    free: Vec<u32>,
    /// Pairs of row index and ID hash. Storing the hash lets the table grow without reading tasks.
    by_id: HashTable<(u32, u64)>,
    hasher: DefaultHashBuilder,
    born: u32,
}

impl TaskSlab {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the index of the task with this ID.
    pub fn find(&self, id: &TaskId) -> Option<u32> {
        let hash = self.hasher.hash_one(id);
        let has_id = |at: u32| self.row(at).is_some_and(|row| row.task.id == *id);
        self.by_id.find(hash, |(at, its)| *its == hash && has_id(*at)).map(|(at, _)| *at)
    }

    pub fn row(&self, at: u32) -> Option<&SlabRow> {
        self.rows.get(at as usize)?.as_ref()
    }

    pub fn row_mut(&mut self, at: u32) -> Option<&mut SlabRow> {
        self.rows.get_mut(at as usize)?.as_mut()
    }

    /// Returns the referenced task, or `None` if it has been removed.
    pub fn at(&self, place: TaskRef) -> Option<&Task> {
        self.row(place.at).filter(|row| row.born == place.born).map(|row| &row.task)
    }

    /// Returns a reference to the task at an index.
    pub fn place(&self, at: u32) -> Option<TaskRef> {
        self.row(at).map(|row| TaskRef { at, born: row.born })
    }

    /// Returns all rows with their indexes, in arbitrary order.
    pub fn rows(&self) -> impl Iterator<Item = (u32, &SlabRow)> {
        self.rows.iter().enumerate().filter_map(|(at, row)| Some((at as u32, row.as_ref()?)))
    }

    pub fn rows_mut(&mut self) -> impl Iterator<Item = &mut SlabRow> {
        self.rows.iter_mut().flatten()
    }

    /// Inserts a task and returns its index. The task must not already be present.
    pub fn insert(&mut self, task: Task, seen: ListId) -> u32 {
        self.born = self.born.wrapping_add(1);
        let hash = self.hasher.hash_one(&task.id);
        let row = SlabRow { task, seen, in_service: 0, in_node: 0, born: self.born };
        let at = match self.free.pop() {
            Some(at) => {
                self.rows[at as usize] = Some(row);
                at
            }
            None => {
                self.rows.push(Some(row));
                self.rows.len() as u32 - 1
            }
        };
        self.by_id.insert_unique(hash, (at, hash), |(_, hash)| *hash);
        at
    }

    /// Removes a row and frees its index for reuse.
    pub fn remove(&mut self, at: u32) -> Option<SlabRow> {
        let row = self.rows.get_mut(at as usize)?.take()?;
        self.free.push(at);
        let hash = self.hasher.hash_one(&row.task.id);
        if let Ok(entry) = self.by_id.find_entry(hash, |(its, _)| *its == at) {
            entry.remove();
        }
        Some(row)
    }

    /// Removes all tasks. Existing references stay invalid even after their indexes are reused.
    pub fn clear(&mut self) {
        *self = Self { born: self.born, ..Self::default() };
    }
}
