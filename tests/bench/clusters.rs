//! Measures startup time and idle cost with many Swarms open in one skep process.

use std::{
    fmt::Write,
    time::{Duration, Instant},
};

use super::{
    ms,
    process::{Served, Skep, cpu, memory, scratch},
    ratio, row,
};

const SWARMS: usize = 50;
/// The size of each Swarm.
const SIZE: &[&str] = &["--nodes", "200", "--services", "60", "--tasks", "3000"];
/// How long to measure the idle cost, after startup has settled.
const CALM: Duration = Duration::from_secs(60);

/// Opens 50 Swarms of 200 nodes and 3,000 tasks. In each, one task changes every ten seconds.
pub fn clusters() {
    let mut served = Vec::new();
    let mut config = String::new();
    for at in 0..SWARMS {
        let (seed, name) = (at.to_string(), format!("s{at:02}"));
        let args = [SIZE, &["--churn", "0.1", "--seed", &seed]].concat();
        served.push(Served::named(&format!("{name}.sock"), &args));
        let socket = served[at].socket.display();
        let _ =
            write!(config, "[[cluster]]\nname = \"{name}\"\nendpoints = [\"unix://{socket}\"]\n");
    }
    let file = scratch().join("clusters.toml");
    std::fs::write(&file, config).unwrap();
    let skep = Skep::with(&["--config", &file.display().to_string(), "--view", "clusters"]);
    // The list is longer than the screen, so the visible rows stand in for the rest. Clusters at
    // the end of the list connect last.
    let first = skep.until(skep.begun, "the first frame", |s| s.contains("s00"));
    let all = skep.until(skep.begun, "all clusters to connect", |s| !s.contains("connecting"));
    let detail = format!("{:.1} s; first frame after {:.0} ms", all.as_secs_f64(), ms(first));
    row(
        &format!("{SWARMS} Swarms: time to connect to all / 2 s"),
        ratio(all, Duration::from_secs(2)),
        &detail,
    );
    std::thread::sleep(Duration::from_secs(30));
    let (used, written, begun) = (cpu(skep.pid()), skep.written(), Instant::now());
    std::thread::sleep(CALM);
    let took = begun.elapsed().as_secs_f64();
    let used = (cpu(skep.pid()) - used).as_secs_f64() / took;
    let written = (skep.written() - written) as f64 / took;
    let resident = memory(skep.pid(), "VmRSS") as f64 / 1_048_576.0;
    row("mostly idle Swarms: CPU / 5%", used / 0.05, &format!("{:.1}% of a core", used * 100.0));
    row(
        "mostly idle Swarms: terminal output / 1,000 B/s",
        written / 1_000.0,
        &format!("{written:.0} B/s"),
    );
    println!(
        "| mostly idle Swarms: resident memory | | {resident:.0} MiB, {} tasks |",
        SWARMS * 3_000
    );
}
