//! Slab storage for tasks.
//!
//! A task keeps its index for as long as it is stored. Indexes therefore need only four bytes per
//! task and tables eight bytes per row, and 100,000 tasks can be sorted without reading an ID.

use hashbrown::{DefaultHashBuilder, HashTable};
use std::hash::BuildHasher;

use crate::{ListId, Task, TaskId};

/// A generational reference to a task. Unlike a bare index, it never refers to a different task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TaskRef {
    index: u32,
    generation: u32,
}

/// A task and its positions in the per-service and per-node indexes.
#[derive(Clone, Debug)]
pub(crate) struct SlabRow {
    pub task: Task,
    /// The newest list that included the task.
    pub last_seen: ListId,
    pub service_position: u32,
    pub node_position: u32,
    generation: u32,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TaskSlab {
    rows: Vec<Option<SlabRow>>,
    free: Vec<u32>,
    /// Pairs of row index and ID hash. Storing the hash lets the table grow without reading tasks.
    by_id: HashTable<(u32, u64)>,
    hasher: DefaultHashBuilder,
    generation: u32,
}

impl TaskSlab {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Returns the index of the task with this ID.
    pub fn find(&self, id: &TaskId) -> Option<u32> {
        let hash = self.hasher.hash_one(id);
        let has_id = |index: u32| self.row(index).is_some_and(|row| row.task.id == *id);
        self.by_id
            .find(hash, |(index, stored)| *stored == hash && has_id(*index))
            .map(|(index, _)| *index)
    }

    pub fn row(&self, index: u32) -> Option<&SlabRow> {
        self.rows.get(index as usize)?.as_ref()
    }

    pub fn row_mut(&mut self, index: u32) -> Option<&mut SlabRow> {
        self.rows.get_mut(index as usize)?.as_mut()
    }

    /// Returns the referenced task, or `None` if it has been removed.
    pub fn get(&self, place: TaskRef) -> Option<&Task> {
        self.row(place.index).filter(|row| row.generation == place.generation).map(|row| &row.task)
    }

    /// Returns a reference to the task at an index.
    pub fn task_ref(&self, index: u32) -> Option<TaskRef> {
        self.row(index).map(|row| TaskRef { index, generation: row.generation })
    }

    /// Returns all rows with their indexes, in arbitrary order.
    pub fn rows(&self) -> impl Iterator<Item = (u32, &SlabRow)> {
        self.rows.iter().enumerate().filter_map(|(index, row)| Some((index as u32, row.as_ref()?)))
    }

    pub fn rows_mut(&mut self) -> impl Iterator<Item = &mut SlabRow> {
        self.rows.iter_mut().flatten()
    }

    /// Inserts a task and returns its index. The task must not already be present.
    pub fn insert(&mut self, task: Task, last_seen: ListId) -> u32 {
        self.generation = self.generation.wrapping_add(1);
        let hash = self.hasher.hash_one(&task.id);
        let row = SlabRow {
            task,
            last_seen,
            service_position: 0,
            node_position: 0,
            generation: self.generation,
        };
        let index = match self.free.pop() {
            Some(index) => {
                self.rows[index as usize] = Some(row);
                index
            }
            None => {
                self.rows.push(Some(row));
                self.rows.len() as u32 - 1
            }
        };
        self.by_id.insert_unique(hash, (index, hash), |(_, hash)| *hash);
        index
    }

    /// Removes a row and frees its index for reuse.
    pub fn remove(&mut self, index: u32) -> Option<SlabRow> {
        let row = self.rows.get_mut(index as usize)?.take()?;
        self.free.push(index);
        let hash = self.hasher.hash_one(&row.task.id);
        if let Ok(entry) = self.by_id.find_entry(hash, |(stored, _)| *stored == index) {
            entry.remove();
        }
        Some(row)
    }

    /// Removes all tasks. Existing references stay invalid even after their indexes are reused.
    pub fn clear(&mut self) {
        *self = Self { generation: self.generation, ..Self::default() };
    }
}
