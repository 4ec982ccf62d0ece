//! Decodes a task list on two threads. A second thread decodes the second half of each large batch.
//!
//! The split point is only a guess at an element boundary. The first reader confirms the guess when
//! it reaches that point. If the guess was wrong, the second half is decoded again.

use std::time::{Duration, Instant};

use bytes::Bytes;
use skep_cluster::Task;

use super::{decode_error::DecodeError, json_array::DecodeErrors, wire::TaskReader};

/// Batches smaller than this are decoded on a single thread.
const MIN_PARALLEL_BYTES: usize = 256 << 10;
/// The bytes between two tasks in the engine's JSON.
/// Within a task, they occur only between volumes.
const TASK_SEPARATOR: &[u8] = br#"},{"ID":""#;

/// A pair of readers that decode one task list in parallel.
#[derive(Debug, Default)]
pub(super) struct ParallelTaskReader {
    first: TaskReader,
    second: TaskReader,
    /// The combined decoding time of both readers.
    pub decode_time: Duration,
}

impl ParallelTaskReader {
    /// Consumes a batch of chunks and returns the tasks that they complete, in order.
    pub async fn feed(&mut self, mut chunks: Vec<Bytes>) -> Result<Vec<Task>, DecodeError> {
        let Some((chunk_index, offset)) = find_split_point(&chunks) else {
            return self.read(&chunks);
        };
        let second_half = chunks.split_off(chunk_index);
        let head = second_half[0].slice(..offset);
        let rest = second_half[0].slice(offset..);
        let rest: Vec<Bytes> =
            std::iter::once(rest).chain(second_half.into_iter().skip(1)).collect();
        let mut second = std::mem::take(&mut self.second);
        let worker = tokio::task::spawn_blocking(move || {
            let started_at = Instant::now();
            second.start_mid_list();
            let tasks = read(&mut second, &rest);
            (second, tasks, rest, started_at.elapsed())
        });
        chunks.push(head);
        let first_half = self.read(&chunks);
        let (second, second_half, rest, decode_time) =
            worker.await.map_err(|error| DecodeError::WorkerFailed(error.to_string()))?;
        self.second = second;
        self.decode_time += decode_time;
        let mut tasks = first_half?;
        match second_half {
            Ok(mut second_half) if self.first.is_between_elements() => {
                tasks.append(&mut second_half);
                self.first.resume_from(&mut self.second);
            }
            _ => tasks.append(&mut self.read(&rest)?),
        }
        Ok(tasks)
    }

    fn read(&mut self, chunks: &[Bytes]) -> Result<Vec<Task>, DecodeError> {
        let started_at = Instant::now();
        let tasks = read(&mut self.first, chunks);
        self.decode_time += started_at.elapsed();
        tasks
    }

    /// Returns a summary of the elements that have failed to decode.
    pub fn gaps(&self) -> &DecodeErrors {
        self.first.gaps()
    }

    /// Returns the total size of the strings stored for the decoded tasks.
    pub fn text_bytes(&self) -> usize {
        self.first.text_bytes() + self.second.text_bytes()
    }

    /// Returns an error if the list is incomplete.
    pub fn finish(&self) -> Result<(), DecodeError> {
        self.first.finish()
    }
}

fn read(reader: &mut TaskReader, chunks: &[Bytes]) -> Result<Vec<Task>, DecodeError> {
    let mut tasks = Vec::new();
    for chunk in chunks {
        tasks.append(&mut reader.feed(chunk)?);
    }
    Ok(tasks)
}

/// Finds the first likely start of a task in the second half of the batch. Returns the chunk index
/// and the offset within that chunk.
fn find_split_point(chunks: &[Bytes]) -> Option<(usize, usize)> {
    let total: usize = chunks.iter().map(Bytes::len).sum();
    if total < MIN_PARALLEL_BYTES {
        return None;
    }
    let mut before = 0;
    for (chunk_index, chunk) in chunks.iter().enumerate() {
        let from = (total / 2).saturating_sub(before);
        if from < chunk.len() {
            let offset = memchr::memmem::find(&chunk[from..], TASK_SEPARATOR)?;
            return Some((chunk_index, from + offset + 2));
        }
        before += chunk.len();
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

    async fn decode_parallel(
        json: &str,
        sizes: &[usize],
        batch_size: usize,
    ) -> Result<Vec<Task>, DecodeError> {
        let mut reader = ParallelTaskReader::default();
        let mut rest = json.as_bytes();
        let mut tasks = Vec::new();
        let mut chunks = Vec::new();
        for size in sizes.iter().cycle() {
            let (chunk, more) = rest.split_at(rest.len().min(*size));
            chunks.push(Bytes::copy_from_slice(chunk));
            rest = more;
            if chunks.len() == batch_size || rest.is_empty() {
                tasks.append(&mut reader.feed(std::mem::take(&mut chunks)).await?);
            }
            if rest.is_empty() {
                break;
            }
        }
        reader.finish().map(|()| tasks)
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: if std::env::var_os("SKEP_SWEEPS").is_some() { 24 } else { 4 }, failure_persistence: None, ..ProptestConfig::default() })]

        /// Covers task environments from 1 byte to 4 MiB and chunks from 1 byte to 256 KiB.
        #[test]
        fn decodes_tasks_of_any_size_in_chunks_of_any_size(
            tasks in prop::collection::vec(0_u32..23, 1..12),
            chunks in prop::collection::vec(0_u32..19, 1..6),
            batch_size in 1_usize..40,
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
            let min_chunk_size = json.len() / 100_000 + 1;
            let sizes: Vec<usize> = chunks.iter().map(|size| (1_usize << size).max(min_chunk_size)).collect();
            let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
            let read = runtime.block_on(decode_parallel(&json, &sizes, batch_size)).expect("a list");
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
            let mut sequential = TaskReader::default();
            let expected = sequential.feed(json.as_bytes()).expect("a list");
            assert_eq!(expected.len(), 2_000);
            for (sizes, batch_size) in
                [(&[1 << 20][..], 1), (&[70_000, 9_001, 333], 12), (&[997], 600)]
            {
                assert_eq!(decode_parallel(&json, sizes, batch_size).await.as_ref(), Ok(&expected));
            }
            // Invalid elements are counted no matter which reader finds them.
            let corrupted = json.replace("\"Slot\":19", "\"Slot\":-19");
            let expected = json.matches("\"Slot\":19").count() as u64;
            let mut reader = ParallelTaskReader::default();
            reader.feed(vec![Bytes::from(corrupted)]).await.expect("a list");
            assert_eq!((reader.gaps().count, expected), (expected, 111));
            let truncated = &json[..json.len() - 2];
            assert!(
                decode_parallel(truncated, &[1 << 20], 1).await.is_err(),
                "a truncated list should fail"
            );
        }
    }
}
