//! Measures the cost of counting requests, in `skep errors` and in the open Sites view.

use std::{
    process::Command,
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    cost::real_engine,
    log_search::docker,
    print_row,
    process::{Skep, cpu_time, memory, scratch_dir},
    ratio,
};
use crate::support::binary;

const SERVICE: &str = "skep-bench-traffic";

/// An AWK program that prints `n` lines of an nginx access log. One request in 50 fails.
const ACCESS_LOG: &str = r#"BEGIN {
  split("/ /cart /static/app.js /products/%d /api/orders/%d /search?q=%d", paths, " ")
  for (i = 0; i < n; i++)
    printf "192.0.2.%d - - [01/Jan/2027:00:%02d:00 +0000] \"GET %s HTTP/1.1\" %d %d \"-\" \"Mozilla/5.0 (X11; Linux x86_64) Gecko/20100101 Firefox/%d.0\"\n",
      i % 251, i * 60 / n, sprintf(paths[i % 6 + 1], i % 997), i % 50 ? 200 : 500, i % 9973, 120 + i % 20
}"#;

/// Creates a site on the connected manager that runs `script`, and returns that manager's endpoint.
fn create_site(script: &str) -> Option<String> {
    let endpoint = format!("unix://{}", real_engine()?.display());
    let create = format!(
        "service create -q --name {SERVICE} --no-resolve-image --log-driver json-file \
         --stop-grace-period 1s --constraint node.id==$(docker -H {endpoint} info -f \
         '{{{{.Swarm.NodeID}}}}') -p mode=host,target=80,published=80 -e 'LOG={ACCESS_LOG}' \
         lab/app:1.0 sh -c 'echo ok >/index.html; httpd -h /; {script}'"
    );
    docker(&endpoint, &create);
    Some(endpoint)
}

/// Returns the median CPU time and elapsed time of five runs of a shell command.
fn median_times(command: &str) -> [Duration; 2] {
    let script = format!("TIMEFORMAT='%U %S %R'; time {command} >/dev/null 2>&1");
    let runs = [(); 5].map(|()| {
        let output = Command::new("bash")
            .args(["-c", &script])
            .env("XDG_STATE_HOME", scratch_dir())
            .output()
            .unwrap();
        assert!(output.status.success(), "{command}");
        let seconds = str::from_utf8(&output.stderr).unwrap().split_whitespace();
        let seconds = Vec::from_iter(seconds.map(|part| part.parse::<f64>().unwrap()));
        [seconds[0] + seconds[1], seconds[2]].map(Duration::from_secs_f64)
    });
    [0, 1].map(|kind| {
        let mut times = runs.map(|run| run[kind]);
        times.sort();
        times[2]
    })
}

/// Counts 300,000 requests. GoAccess reads them from a file, and skep from the container's log.
pub fn against_goaccess() {
    if Command::new("goaccess").arg("--version").output().is_err() {
        return println!("| access log | | skipped: install goaccess |");
    }
    let Some(endpoint) = create_site(r#"busybox awk -v n=300000 "$LOG"; echo done; sleep 100000"#)
    else {
        return;
    };
    while docker(&endpoint, &format!("service logs --tail 1 {SERVICE} | grep done | cat")).1 == 0 {
        sleep(Duration::from_secs(1));
    }
    let file = scratch_dir().join("access.log").display().to_string();
    docker(&endpoint, &format!("service logs --raw {SERVICE} | grep HTTP >{file}"));
    let [theirs, _] =
        median_times(&format!("goaccess {file} --log-format=COMBINED --no-progress -o json"));
    let container = format!("$(docker -H {endpoint} ps -qf name={SERVICE})");
    let [_, plain] = median_times(&format!("docker -H {endpoint} logs {container}"));
    let [ours, elapsed] =
        median_times(&format!("{} -H {endpoint} errors {SERVICE} --since 1h", binary()));
    docker(&endpoint, &format!("service rm {SERVICE}"));
    let detail = format!("{ours:.2?} / {theirs:.2?}; target 0.5 or less");
    print_row(
        "CPU time for 300,000 requests: `skep errors` / GoAccess",
        ratio(ours, theirs),
        &detail,
    );
    let detail = format!("{elapsed:.2?} / {plain:.2?}; target below 1");
    print_row("Elapsed time: `skep errors` / `docker logs`", ratio(elapsed, plain), &detail);
}

/// Keeps the Sites view open for four minutes, while a site logs 2,000 requests a second.
pub fn open_view() {
    const HALF: Duration = Duration::from_secs(120);
    let Some(endpoint) = create_site(
        r#"busybox awk -v n=500 "$LOG" >/lines; while sleep 0.25; do cat /lines & done"#,
    ) else {
        return;
    };
    let mut skep = Skep::with_args(&["-H", &endpoint]);
    skep.wait_for(skep.started_at, "a live connection", |screen| screen.contains("● live"));
    skep.keys(":sites\r");
    sleep(HALF);
    let used = cpu_time(skep.pid());
    let resident = memory(skep.pid(), "VmRSS");
    let started_at = Instant::now();
    sleep(HALF);
    let share = ratio(cpu_time(skep.pid()) - used, started_at.elapsed());
    let later = memory(skep.pid(), "VmRSS");
    let screen = skep.screen();
    docker(&endpoint, &format!("service rm {SERVICE}"));
    assert!(screen.lines().any(|row| row.contains(SERVICE) && row.contains("2%")), "{screen}");
    print_row(
        "Sites at 2,000 requests a second: CPU / 25%",
        share / 0.25,
        &format!("{:.1}% of a core", share * 100.0),
    );
    print_row(
        "The same: memory after four / two minutes",
        later as f64 / resident as f64,
        &format!("{} / {} MiB", later >> 20, resident >> 20),
    );
}
