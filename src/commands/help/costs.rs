//! `skep help costs`.

use super::layout::HelpText;

/// Measured costs: the comparison, its ratio, and the figures of `tests/bench/table real hour`.
pub const COSTS: &[[&str; 3]] = &[
    [
        "load 100,000 tasks: from start until all are counted / `curl` of the same lists (wanted: 1.2)",
        "1.2 to 1.5",
        "1,188 ms / 812 ms, the median of 15 pairs, from the embedded Swarm on the same two cores; the first frame, with all counts, after a quarter of that",
    ],
    [
        "the same with a real manager, of engine 29, whose tasks are pending ones of four services",
        "0.78",
        "3.4 s / 4.2 s, the median of 15 pairs: skep asks for the three lists at once",
    ],
    ["resident memory then / 150 MiB", "0.74", "112 MiB"],
    ["CPU while 500 tasks change a second / 25 % of a core", "0.2 to 0.3", "6 to 8 %"],
    [
        "a key to its frame then, 99 of 100 / 16 ms",
        "1.4 to 2.2",
        "23 to 35 ms; the median key 1.5 ms",
    ],
    ["sort 100,000 tasks, by the slowest column / a frame of 33 ms", "0.33", "10.8 ms"],
    ["filter them as you type, the slowest key / a frame", "0.41", "13.6 ms"],
    ["jump to their end / a frame", "0.01", "0.2 ms"],
    [
        "the same with 400,000 old tasks beside them: sort; filter; jump / a frame",
        "0.5; 0.4 to 1.0; 0.05",
        "17 ms; 13 ms for the first letter, 32 ms for the slowest; 2 ms",
    ],
    [
        "all rules over 100,000 tasks / 200 ms; after 500 changed ones / 5 ms",
        "0.12; 0.03",
        "24 ms; 0.2 ms",
    ],
    ["read a list of 100,000 tasks / copy its bytes", "2.6", "100 MB in 122 ms, on one core"],
    [
        "real Swarm of 5 nodes, 20 services of 3 tasks, idle: requests / `watch -n2 docker service ls`",
        "0.58",
        "35 / 60 a minute",
    ],
    ["there: bytes of answers / the same", "0.57", "216 KB / 378 KB a minute"],
    [
        "there: CPU / 0.5 % of a core; bytes to the terminal a second / 300",
        "0.17; 0.2 to 0.7",
        "0.08 %; 61, and up to 198 in the first minutes, while ages go by the second",
    ],
    [
        "real Swarm of 3 nodes, 21 services of which five fail over and over or wait, nobody at the keys: requests; bytes / the same, in the worst minute of the first four",
        "0.8; 0.9",
        "50 / 60; 368 KB / 406 KB with the start, later at most 40 and 332 KB",
    ],
    [
        "such a Swarm, while somebody scales a service once a minute; six times: requests / the same",
        "1.0; 2.0",
        "56 and 377 KB; 115 and 725 KB / 58 and 396 to 432 KB",
    ],
    [
        "50 embedded Swarms of 200 nodes and 3,000 tasks in the view of all, little happens: CPU / 5 % of a core; bytes to the terminal a second / 1,000",
        "0.43; 0.58",
        "2.2 %; 579; 201 MiB; all of them are there 1.5 s after its start; with 30 changes a second in all 5.3 to 5.8 % and 1.2 to 2.0 KB a second",
    ],
    [
        "a shell in a task on another node, over a connection that stands: from the key to its prompt / `docker exec` on that node",
        "1.02",
        "138 ms / 135 ms, the median of 21 and of 28, on a machine that was busy with other things",
    ],
    [
        "the first one, with its login / `ssh` to that node for `true`",
        "0.84",
        "650 ms / 770 ms, the median of 7",
    ],
    [
        "50 nodes within reach by ssh, and nobody looks at them: CPU of all connections / 0.1 % of a core",
        "0.8",
        "50 ms in a minute",
    ],
    [
        "`skep stack plan` of four services / `docker stack deploy` of the same file",
        "1.4",
        "65 ms / 45 ms, the median of 15 pairs",
    ],
    [
        "real managers with 100,000 pending tasks, one service in view: their CPU / `watch -n2 docker service ls`",
        "0.47",
        "13.9 % / 29.3 % of a core",
    ],
    [
        "a real hour of churn (some forty tasks fail a second): memory at the end / after 5 minutes",
        "1.02",
        "23.4 → 23.9 MiB, at most 24.2; 0.5 % of a core",
    ],
    [
        "a million task changes, a link cut every thousand, sizes and views at random: memory in the last quarter / in the second",
        "1.01 to 1.04",
        "60 → 62 MiB over 1,001 links; in the end the model is what a fresh load says",
    ],
];

pub(super) fn text(text: &mut HelpText) {
    text.heading("What it costs");
    text.paragraph(
        "Measured, not promised, misses included: ratios on a machine of two cores, by \
         'tests/bench/table real hour' in the source (the embedded rows need no Docker: 'cargo bench'). \
         The embedded Swarm is served by another process on the same machine. :stats shows what your \
         own costs: each kind of request, what it cost and how often it is asked.",
    );
    for [figure, ratio, measured] in COSTS {
        text.paragraph(&format!("{}: {ratio}", figure.replace('`', "'")));
        text.entry("", 3, &measured.replace('`', "'"));
    }
    text.heading("How");
    text.paragraph(
        "Every answer's cost to the manager (until its first byte, less the round trip) is taken from \
         the budget of its kind of request, and what one kind does not need the others get. What is in \
         view, has just changed or is not converged comes first; a quiet service costs next to nothing. \
         --budget sets the share of a manager's time that watching may use. While nobody presses a key \
         and nobody changes anything, all of it stays below what 'watch -n2 docker service ls' asks and \
         gets, whatever fails or waits; behind a proxy that refuses events it is about as much.",
    );
    text.paragraph(
        "Lists are read as their bytes arrive, away from the screen, long ones by two at once, and a \
         spec that was met before is passed over; a task takes some 400 bytes.",
    );
    text.paragraph(
        "Frames are written by a thread of their own: at most 30 a second, fewer over a link that is \
         slow to take them or an ssh session that is behind, and never while a key waits.",
    );
}
