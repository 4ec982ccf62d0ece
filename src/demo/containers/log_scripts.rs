//! The lines that each image of the demo logs.

use crate::sim::{Nanos, SECOND};

/// What an image logs. An entry with several lines is logged at once. `{n}` is replaced with an ID
/// and `{ms}` with a short duration, both of which vary.
pub(super) struct LogScript {
    /// The average time between two entries.
    pub interval: Nanos,
    pub lines: &'static [&'static str],
    pub exit_lines: &'static [&'static str],
}

const BLOG_LINES: &[&str] = &[
    "GET /posts/{n} 200 14ms",
    "ERROR no thumbnail for post {n}",
    "GET /feed.xml 200 6ms",
    "TypeError: Cannot read properties of undefined (reading 'author')\n    \
     at renderComment (/app/comments.js:88:31)\n    at renderPost (/app/posts.js:41:12)",
    "GET /posts/{n}/comments 500 9ms",
];

pub(super) fn log_script(image: &str) -> LogScript {
    let name = image.split(['@', ':']).next().unwrap_or(image);
    let name = name.rsplit('/').next().unwrap_or(name);
    match name {
        // Version 3.0 is a bad release that stays up.
        "web" if image.contains(":3.0") => LogScript {
            lines: &[
                "GET / 200 14ms",
                "ERROR TypeError: cart.total is not a function",
                "GET /cart 500 3ms",
            ],
            ..log_script("web")
        },
        "web" => LogScript {
            interval: SECOND * 4 / 10,
            lines: &[
                "GET / 200 12ms",
                "GET /cart 200 31ms",
                "POST /checkout 201 88ms",
                "GET /static/app.js 304 1ms",
                "GET /healthz 200 0ms",
                "GET /products/{n} 200 {ms}ms",
                "GET /search?q=beeswax 200 {ms}ms",
                "POST /cart/items 200 {ms}ms",
                "GET /products/{n}/reviews 200 {ms}ms",
                "GET /static/hive.webp 200 2ms",
                "GET /orders/{n} 200 {ms}ms",
            ],
            exit_lines: &["received SIGTERM, draining 3 connections", "bye"],
        },
        "api" => LogScript {
            interval: SECOND * 7 / 10,
            lines: &[
                "level=info msg=\"order accepted\" id=8{n} total=49.90",
                "level=info msg=\"stock checked\" sku=hive-2 left={ms}",
                "level=warn msg=\"slow query\" ms={n} table=orders",
            ],
            exit_lines: &[
                "level=info msg=\"starting\" version=1.9",
                "level=error msg=\"config: PAYMENT_URL is not set\"",
                "panic: no payment provider",
            ],
        },
        // Version 1.5 is a bad release that stays up. It adds an exception to the usual error.
        "blog" => LogScript {
            interval: SECOND,
            lines: &BLOG_LINES[..if image.contains(":1.5") { 5 } else { 3 }],
            exit_lines: &["INFO shutting down"],
        },
        "worker" => LogScript {
            interval: SECOND,
            lines: &["job 5{n} done in 0.8s", "job 5{n} done in 1.1s", "queue empty, waiting"],
            exit_lines: &["connecting to redis:6379", "panic: redis: connection refused"],
        },
        "notification-dispatcher" | "invoice-renderer" => LogScript {
            interval: SECOND * 2,
            lines: &[
                "level=info msg=\"message consumed\" queue=portal.outbound id={n}",
                "level=info msg=\"delivered\" tenant=eu-{n} duration=1{ms}ms",
            ],
            exit_lines: &["level=info msg=\"shutting down\""],
        },
        "postgres" => LogScript {
            interval: SECOND * 15,
            lines: &[
                "LOG:  checkpoint starting: time",
                "LOG:  checkpoint complete: wrote {n} buffers",
            ],
            exit_lines: &["LOG:  received fast shutdown request"],
        },
        "redis" => LogScript {
            interval: SECOND * 3,
            lines: &[
                "* {n} changes in 60 seconds. Saving...",
                "* Background saving started by pid {ms}",
                "* DB saved on disk",
                "- {ms} clients connected, {n}208 bytes in use",
            ],
            exit_lines: &["* Saving the final snapshot before exiting"],
        },
        "backup" => LogScript {
            interval: SECOND * 5,
            lines: &["scanned {n} files", "uploaded {ms} MiB to s3://hive"],
            exit_lines: &["snapshot saved"],
        },
        "proxy" | "traefik" => LogScript {
            interval: SECOND * 2,
            lines: &["10.0.0.7 - - \"GET / HTTP/2\" 200", "10.0.0.9 - - \"GET /api HTTP/2\" 200"],
            exit_lines: &["stopping"],
        },
        "engine.journal" => LogScript {
            interval: SECOND * 150,
            lines: &[
                "level=info msg=\"NetworkDB stats - netPeers:5 entries:42 Queue qLen:0\"",
                "level=info msg=\"ignoring event\" module=libcontainerd topic=/tasks/delete",
                "level=warning msg=\"memberlist: Refuting a suspect message\"",
            ],
            exit_lines: &[],
        },
        "kernel.journal" => LogScript {
            interval: SECOND * 400,
            lines: &[
                "eth0: renamed from veth5c1d2e7",
                "br0: port 3(veth4) entered forwarding state",
            ],
            exit_lines: &[],
        },
        _ => LogScript {
            interval: SECOND * 5,
            lines: &[
                "level=info msg=\"metrics collected\" series={n} duration={ms}ms",
                "level=info msg=\"batch sent\" bytes={n}64",
                "level=info msg=\"targets refreshed\" count=14",
            ],
            exit_lines: &["stopped"],
        },
    }
}
