//! Tests that the monitor accepts common slips in its settings, and reports what it can't check.

use std::{fs, net::TcpListener, path::Path, process::Command};

use base64::{Engine, prelude::BASE64_STANDARD};

use crate::{
    host,
    monitor_process::{MonitorProcess, Receiver},
    serve,
    support::wait_for,
};

fn test_command(dir: &Path, config: &str) -> Command {
    let hosts = [format!("unix://{}/none.sock", dir.display())];
    let mut command = MonitorProcess::command(dir, &hosts, config);
    command.arg("--test").env("HOME", dir);
    command
}

fn has_credentials(receiver: &Receiver, credentials: &str) -> bool {
    let header = format!("authorization: Basic {}\r\n", BASE64_STANDARD.encode(credentials));
    receiver.requests().iter().any(|request| request.head.contains(&header))
}

#[test]
fn url_may_have_spaces_a_byte_order_mark_a_tilde_and_an_encoded_password() {
    let dir = tempfile::tempdir().unwrap();
    let receiver = Receiver::start(&[]);
    let url = |user: &str| receiver.url.replace("//", &format!("//{user}:a%2Fb%40c@"));
    fs::write(dir.path().join("url"), format!("\u{feff}{}\r\n", url("file"))).unwrap();
    let config = format!(
        "[[notify]]\ntype = 'slack'\nurl = ' {} '\n[[notify]]\ntype = 'ntfy'\nurl_file = '~/url'",
        url("o%70s")
    );
    let output = test_command(dir.path(), &config).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(has_credentials(&receiver, "ops:a/b@c") && has_credentials(&receiver, "file:a/b@c"));
}

#[test]
fn table_or_string_in_place_of_a_list_gets_a_hint() {
    let dir = tempfile::tempdir().unwrap();
    for (config, hint) in [
        ("[notify]\ntype = 'slack'", "[[notify]]"),
        ("[cluster]\nname = 'prod'", "[[cluster]]"),
        ("[[notify]]\ntype = 'command'\ncommand = 'page s3cr3t'", r#"["program", "argument"]"#),
        ("[wall]\non_critical = 'page s3cr3t'", r#"["program", "argument"]"#),
        ("[monitor]\nhost_interval = '1h'", "4m"),
    ] {
        let output = test_command(dir.path(), config).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(64), "{error}");
        assert!(error.contains(hint) && !error.contains("s3cr3t"), "{error}");
    }
}

#[test]
fn failed_command_shows_the_end_of_its_standard_error() {
    let dir = tempfile::tempdir().unwrap();
    for (script, expected) in [
        ("echo no route >&2; echo to host >&2; exit 7", Some("7): no route to host")),
        (r"printf '\033[2Jdenied\377' >&2; exit 1", Some("denied")),
        ("yes | head -c 3000000 >&2; echo last >&2; exit 1", Some("y y last")),
        ("sleep 5 & echo gone >&2; exit 1", Some("1): gone")),
        ("echo chatter >&2", None),
    ] {
        let config = format!("[[notify]]\ntype = 'command'\ncommand = ['sh', '-c', {script:?}]");
        let output = test_command(dir.path(), &config).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.success(), expected.is_none(), "{text}");
        assert!(text.contains(expected.unwrap_or_default()), "{text}");
        assert!(text.len() < 2000 && !text.contains('\x1b') && !text.contains("chatter"), "{text}");
    }
}

/// Listens on loopback. Returns the address, and a channel that reports the first connection.
fn accept_once() -> (String, std::sync::mpsc::Receiver<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (sender, accepted) = std::sync::mpsc::channel();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || listener.accept().map(|_connection| sender.send(())));
    (address, accepted)
}

#[test]
fn no_proxy_is_read_as_curl_reads_it() {
    let dir = tempfile::tempdir().unwrap();
    let ca = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    fs::write(dir.path().join("ca.pem"), ca.cert.pem()).unwrap();
    for (list, host, uses_proxy) in [
        ("", "127.0.0.1", true),
        ("a.example, 127.0.0.1", "127.0.0.1", false),
        ("a.example 127.0.0.0/8", "127.0.0.1", false),
        ("127.0.1.0/24,0.0.1", "127.0.0.1", true),
        ("a.example, .LOCALHOST", "localhost", false),
        ("host", "localhost", true),
    ] {
        let (proxy, proxied) = accept_once();
        let (receiver, _) = accept_once();
        let url = format!("https://{}", receiver.replace("127.0.0.1", host));
        let mut command =
            test_command(dir.path(), &format!("[[notify]]\ntype = 'slack'\nurl = '{url}'"));
        for name in ["ALL_PROXY", "all_proxy", "no_proxy"] {
            command.env_remove(name);
        }
        command.env("HTTPS_PROXY", format!("http://{proxy}")).env("NO_PROXY", list);
        let output = command.env("SSL_CERT_FILE", dir.path().join("ca.pem")).output().unwrap();
        assert_eq!(proxied.try_recv().is_ok(), uses_proxy, "{list} {host}: {output:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn monitor_logs_the_rules_that_cannot_fire() {
    let (demo, dir) = serve("calm", &[]);
    let monitor =
        MonitorProcess::start(dir.path(), &[host(&demo)], "[triage]\nignore = ['clock-skew']");
    for rule in ["clock-skew", "memory-near-limit", "node-disk-low"] {
        wait_for(rule, || monitor.log().contains(rule).then_some(()));
    }
    assert!(monitor.get("/metrics").1.contains("skep_node_host_metrics_up{"));
}

#[tokio::test(flavor = "multi_thread")]
async fn password_in_the_url_of_a_usage_source_is_decoded() {
    let (demo, dir) = serve("calm", &[]);
    let receiver = Receiver::start(&[]);
    let url = receiver.url.replace("//", "//ops:a%2Fb@");
    let config = format!("prometheus = '{url} '\n[monitor]\nusage = true");
    let _monitor = MonitorProcess::start(dir.path(), &[host(&demo)], &config);
    wait_for("a query", || receiver.requests().pop());
    assert!(has_credentials(&receiver, "ops:a/b"));
}
