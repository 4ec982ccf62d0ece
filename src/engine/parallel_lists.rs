//! Decodes a task list on two threads. A second thread decodes the second half of each large batch.
//!
//! The split point is only a guess at an element boundary. The first reader confirms the guess when
//! it reaches that point. If the guess was wrong, the second half is decoded again.

use std::time::{Duration, Instant};

use bytes::Bytes;

use super::{json_array::Gaps, wire::TaskReader};
use crate::cluster::Task;

/// Batches smaller than this are decoded on a single thread.
const WORTH: usize = 256 << 10;
/// The bytes between two tasks in the engine's JSON. Within a task, they occur only between
/// volumes.
const BETWEEN: &[u8] = br#"},{"ID":""#;

/// A pair of readers that decode one task list in parallel.
#[derive(Debug, Default)]
pub(super) struct ParallelLists {
    first: TaskReader,
    second: TaskReader,
    /// The combined decoding time of both readers.
    pub took: Duration,
}

impl ParallelLists {
    /// Consumes a batch of chunks and returns the tasks that they complete, in order.
    pub async fn feed(&mut self, mut pieces: Vec<Bytes>) -> Result<Vec<Task>, String> {
        let Some((cut, at)) = middle(&pieces) else {
            return self.read(&pieces);
        };
        let theirs = pieces.split_off(cut);
        let (head, rest) = (theirs[0].slice(..at), theirs[0].slice(at..));
        let rest: Vec<Bytes> = std::iter::once(rest).chain(theirs.into_iter().skip(1)).collect();
        let mut second = std::mem::take(&mut self.second);
        let meanwhile = tokio::task::spawn_blocking(move || {
            let begun = Instant::now();
            second.begin_inside();
            let tasks = read(&mut second, &rest);
            (second, tasks, rest, begun.elapsed())
        });
        pieces.push(head);
        let ours = self.read(&pieces);
        let (second, theirs, rest, took) = meanwhile.await.map_err(|error| error.to_string())?;
        self.second = second;
        self.took += took;
        let mut tasks = ours?;
        match theirs {
            Ok(mut theirs) if self.first.is_between() => {
                tasks.append(&mut theirs);
                self.first.go_on_as(&mut self.second);
            }
            _ => tasks.append(&mut self.read(&rest)?),
        }
        Ok(tasks)
    }

    fn read(&mut self, pieces: &[Bytes]) -> Result<Vec<Task>, String> {
        let begun = Instant::now();
        let tasks = read(&mut self.first, pieces);
        self.took += begun.elapsed();
        tasks
    }

    /// Returns a summary of the elements that have failed to decode.
    pub fn gaps(&self) -> &Gaps {
        self.first.gaps()
    }

    /// Returns the total size of the strings stored for the decoded tasks.
    pub fn text_bytes(&self) -> usize {
        self.first.text_bytes() + self.second.text_bytes()
    }

    /// Returns an error if the list is incomplete.
    pub fn finish(&self) -> Result<(), String> {
        self.first.finish()
    }
}

fn read(reader: &mut TaskReader, pieces: &[Bytes]) -> Result<Vec<Task>, String> {
    let mut tasks = Vec::new();
    for piece in pieces {
        tasks.append(&mut reader.feed(piece)?);
    }
    Ok(tasks)
}

/// Finds the first likely start of a task in the second half of the batch. Returns the chunk index
/// and the offset within that chunk.
fn middle(pieces: &[Bytes]) -> Option<(usize, usize)> {
    let all: usize = pieces.iter().map(Bytes::len).sum();
    if all < WORTH {
        return None;
    }
    let mut before = 0;
    for (cut, piece) in pieces.iter().enumerate() {
        let from = (all / 2).saturating_sub(before);
        if from < piece.len() {
            let at = memchr::memmem::find(&piece[from..], BETWEEN)?;
            return Some((cut, from + at + 2));
        }
        before += piece.len();
    }
    None
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Builds a list of 2,000 tasks, appending the JSON fragment `volumes` to each.
    fn list(volumes: &str) -> String {
        let task = |i: usize| {
            let text = "x".repeat(i % 700);
            format!(
                r#"{{"ID":"task{i}","Version":{{"Index":{i}}},"Slot":{i},"Status":{{"Err":"{text}"}}{volumes}}}"#
            )
        };
        format!("[{}]\n", (0..2_000).map(task).collect::<Vec<_>>().join(","))
    }

    async fn by_two(json: &str, sizes: &[usize], at_once: usize) -> Result<Vec<Task>, String> {
        let mut pair = ParallelLists::default();
        let (mut rest, mut tasks, mut pieces) = (json.as_bytes(), Vec::new(), Vec::new());
        for size in sizes.iter().cycle() {
            let (piece, more) = rest.split_at(rest.len().min(*size));
            pieces.push(Bytes::copy_from_slice(piece));
            rest = more;
            if pieces.len() == at_once || rest.is_empty() {
                tasks.append(&mut pair.feed(std::mem::take(&mut pieces)).await?);
            }
            if rest.is_empty() {
                break;
            }
        }
        pair.finish().map(|()| tasks)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 24, failure_persistence: None, ..ProptestConfig::default() })]

        /// Covers task environments from 1 byte to 4 MiB and chunks from 1 byte to 256 KiB.
        #[test]
        fn decodes_tasks_of_any_size_in_chunks_of_any_size(
            tasks in prop::collection::vec(0_u32..23, 1..12),
            chunks in prop::collection::vec(0_u32..19, 1..6),
            at_once in 1_usize..40,
        ) {
            let task = |(i, size): (usize, &u32)| {
                let env = "{\\\"ID\\\":".repeat((1 << size) / 8 + 1);
                let env = &env[..1 << size];
                // Don't end in the middle of an escape sequence.
                let env = env.trim_end_matches('\\');
                format!(
                    r#"{{"ID":"task{i}","Slot":{i},"Spec":{{"ContainerSpec":{{"Image":"i{i}","Env":["{env}"]}}}},"Volumes":[{{"ID":"v"}},{{"ID":"w"}}]}}"#
                )
            };
            let json = tasks.iter().enumerate().map(task).collect::<Vec<_>>().join(",");
            let json = format!("[{json}]\n");
            let least = json.len() / 100_000 + 1;
            let sizes: Vec<usize> = chunks.iter().map(|size| (1_usize << size).max(least)).collect();
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
            let read = runtime.block_on(by_two(&json, &sizes, at_once)).expect("a list");
            let slots: Vec<u64> = read.iter().map(|t| t.slot).collect();
            prop_assert_eq!(slots, (0..tasks.len() as u64).collect::<Vec<_>>());
            let own_spec = |(i, task): (usize, &Task)| *task.spec.image == *format!("i{i}");
            prop_assert!(read.iter().enumerate().all(own_spec), "each task should have its own spec");
        }
    }

    #[tokio::test]
    async fn parallel_decoding_matches_sequential_decoding() {
        // The boundary between two volumes looks like the start of a task.
        let volumes = r#","Volumes":[{"ID":"v1"},{"ID":"v2"},{"ID":"v3"}]"#;
        for json in [list(""), list(volumes)] {
            let mut one = TaskReader::default();
            let expected = one.feed(json.as_bytes()).expect("a list");
            assert_eq!(expected.len(), 2_000);
            for (sizes, at_once) in
                [(&[1 << 20][..], 1), (&[70_000, 9_001, 333], 12), (&[997], 600)]
            {
                assert_eq!(by_two(&json, sizes, at_once).await.as_ref(), Ok(&expected));
            }
            // Invalid elements are counted no matter which reader finds them.
            let odd = json.replace("\"Slot\":19", "\"Slot\":-19");
            let expected = json.matches("\"Slot\":19").count() as u64;
            let mut pair = ParallelLists::default();
            pair.feed(vec![Bytes::from(odd)]).await.expect("a list");
            assert_eq!((pair.gaps().count, expected), (expected, 111));
            let cut = &json[..json.len() - 2];
            assert!(by_two(cut, &[1 << 20], 1).await.is_err(), "a truncated list should fail");
        }
    }
}
