//! Tests port forwards to the bridge address and through a helper container.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
};

use super::{
    forward_process::{ForwardProcess, exchange},
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::wait,
    tui::LONG_TIMEOUT,
};

/// Port 7000 responds once its input has ended, with the number of bytes, the service and the node.
/// Port 7001 is an HTTP server that listens only on 127.0.0.1, and port 7003 one that listens only
/// on the address of its host name. Port 7004 echoes its input.
const SERVER: &str = "echo private >/index.html; httpd -p 127.0.0.1:7001; \
    httpd -p $(busybox hostname -i):7003; nc -ll -p 7004 -e cat & \
    exec nc -ll -p 7000 -e sh -c 'echo $(busybox wc -c) $WHO'";
const HTTP_GET: &[u8] = b"GET / HTTP/1.0\r\n\r\n";

fn create_server(lab: &Lab, name: &str, node: u32, network: &str) {
    let options = format!(
        "service create --detach --no-resolve-image --name {name} --network {network} \
         --stop-signal KILL --constraint node.hostname==node{node} \
         --env WHO={{{{.Service.Name}}}}@{{{{.Node.Hostname}}}} lab/app:1.0 sh -c"
    );
    lab.docker(1, &options.split_whitespace().chain([SERVER]).collect::<Vec<_>>());
}

fn helpers(lab: &Lab, node: u32) -> usize {
    lab.docker(node, &["ps", "--all", "--quiet", "--filter", "label=skep.forward"]).lines().count()
}

/// Returns the address on the node's bridge of the running task of `service`.
fn bridge_address(lab: &Lab, node: u32, service: &str) -> String {
    let id =
        lab.docker(node, &["ps", "--quiet", "--no-trunc", "--filter", &format!("name={service}")]);
    let format = format!("{{{{(index .Containers \"{id}\").IPv4Address}}}}");
    lab.docker(node, &["network", "inspect", "--format", &format, "docker_gwbridge"])
}

fn wait_for_response(port: u16, request: &[u8], ending: &str) {
    wait(LONG_TIMEOUT, ending, || exchange(port, request).is_ok_and(|text| text.ends_with(ending)));
}

/// With a key that may not forward, each connection takes one of sshd's 10 sessions.
fn clients_exceed_the_sessions_of_sshd(lab: &Lab, ssh: &Ssh) {
    let authorized = lab.path("authorized_keys");
    let keys = fs::read_to_string(&authorized).unwrap();
    let restricted: Vec<_> =
        keys.lines().map(|key| format!("no-port-forwarding {key}\n")).collect();
    fs::write(&authorized, restricted.concat()).unwrap();
    let config = config(ssh, lab, "ssh = \"root@{addr}\"\ndebug_image = \"lab/app:1.1\"", &[]);
    let options = ["--config", &config, "-H", &lab.endpoint(1)];
    let forward = ForwardProcess::start(&ssh.path(""), (&options, &ssh.env()), "vault", &[7004]);
    let connect = |_| {
        let mut client = TcpStream::connect(("127.0.0.1", forward.ports[0])).unwrap();
        client.set_read_timeout(Some(LONG_TIMEOUT)).unwrap();
        client.write_all(b"x").unwrap();
        client
    };
    let mut clients: Vec<TcpStream> = (0..12).map(connect).collect();
    let served = clients.iter_mut().map_while(|client| client.read_exact(&mut [0]).ok()).count();
    fs::write(&authorized, keys).unwrap();
    assert_eq!(served, clients.len(), "{}", forward.log());
    drop(forward);
    wait(LONG_TIMEOUT, "the helper to remove itself", || helpers(lab, 3) == 0);
}

pub fn forward_follows_its_service_and_no_other(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let endpoint = lab.endpoint(1);
    let env = ssh.env();
    let start = |settings: &str, target: &str, ports: &[u16]| {
        let config = config(&ssh, lab, &format!("ssh = \"root@{{addr}}\"\n{settings}"), &[]);
        let options = ["--config", &config, "-H", &endpoint];
        ForwardProcess::start(&ssh.path(""), (&options, &env), target, ports)
    };
    lab.docker(1, &["network", "create", "--driver=overlay", "open"]);
    lab.docker(1, &["network", "create", "--driver=overlay", "--internal", "closed"]);
    create_server(lab, "store", 4, "open");
    create_server(lab, "vault", 3, "closed");
    lab.wait_for_replicas("store", "1");
    lab.wait_for_replicas("vault", "1");

    // Without a helper image, only the bridge address works.
    let direct = start("debug_image = \"missing\"", "store", &[7000, 7001]);
    wait_for_response(direct.ports[0], &[0; 3_000_000], "3000000 store@node4\n");
    assert_eq!(exchange(direct.ports[1], HTTP_GET).unwrap_or_default(), "");
    wait(LONG_TIMEOUT, "the missing image", || direct.log().contains("debug_image missing"));

    let internal = start("debug_image = \"lab/app:1.1\"", "vault", &[7000, 7001, 7002, 7003]);
    wait_for_response(internal.ports[0], &[0; 3_000_000], "3000000 vault@node3\n");
    wait_for_response(internal.ports[1], HTTP_GET, "private\n");
    wait_for_response(internal.ports[3], HTTP_GET, "private\n");
    assert_eq!(exchange(internal.ports[2], b"").unwrap_or_default(), "");
    wait(LONG_TIMEOUT, "the refusal", || internal.log().contains("port 7002"));
    assert_eq!(helpers(lab, 3), 1);
    drop(internal);
    wait(LONG_TIMEOUT, "the helper of a killed skep to remove itself", || helpers(lab, 3) == 0);

    clients_exceed_the_sessions_of_sshd(lab, &ssh);

    // Another service takes the lowest free address on the node, which `store` has just released.
    let address = bridge_address(lab, 4, "store");
    let mut pinned = start("", "store.1", &[7000]);
    lab.docker(1, &["service", "scale", "--detach", "store=0"]);
    wait(LONG_TIMEOUT, "the task to stop", || {
        lab.docker(4, &["ps", "-qf", "name=store"]).is_empty()
    });
    create_server(lab, "other", 4, "open");
    wait(LONG_TIMEOUT, "the other service to start", || {
        assert_eq!(exchange(direct.ports[0], b"x").unwrap_or_default(), "");
        !lab.docker(4, &["ps", "-qf", "name=other"]).is_empty()
    });
    lab.wait_for_replicas("other", "1");
    assert_eq!(bridge_address(lab, 4, "other"), address, "the address was not reused");
    assert_eq!(exchange(direct.ports[0], b"x").unwrap_or_default(), "");
    wait(LONG_TIMEOUT, "the forward to the stopped task to end", || pinned.exit_code() == Some(1));

    let update = "service update --detach --replicas 1 --constraint-rm node.hostname==node4 \
                  --constraint-add node.hostname==node5 store";
    lab.docker(1, &update.split_whitespace().collect::<Vec<_>>());
    wait_for_response(direct.ports[0], b"moved", "5 store@node5\n");
    assert_eq!(direct.interrupt(), Some(130));
    ssh.assert_no_leftovers();
}
