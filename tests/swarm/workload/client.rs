//! The clients that use a service while skep operates on it.
//!
//! The lab's kernel may lack IPVS, and with it the routing mesh. The clients therefore act as their
//! own load balancer, and connect to the host ports of the tasks that Swarm reports as running.
//! With a virtual machine in the lab, they connect only to the mesh, and never retry a request.

use std::{
    collections::BTreeSet,
    io::{self, Read, Write},
    net::{SocketAddr, TcpStream},
    thread,
    time::{Duration, Instant},
};

use super::{postgres::Connection, stack::Stack};

const REQUEST_INTERVAL: Duration = Duration::from_millis(100);
/// How long a running PostgreSQL task may take to accept connections.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the virtual machine may take to set up a published port.
const MESH_TIMEOUT: Duration = Duration::from_secs(180);

pub fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let timeout = Duration::from_secs(20);
    let stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
    stream.set_read_timeout(Some(timeout))?;
    Ok(stream)
}

/// Sends HTTP requests to nginx, or commits numbered rows to PostgreSQL.
pub struct Client<'s> {
    stack: &'s Stack<'s>,
    /// The task that answered last, and for PostgreSQL the connection to it.
    server: Option<(SocketAddr, Option<Connection>)>,
    /// The number of the last request.
    sent: u64,
    /// The numbers of the requests that succeeded.
    pub acknowledged: Vec<u64>,
    /// The number of requests that no running task answered.
    pub failed: u64,
}

impl<'s> Client<'s> {
    /// Returns a client once its first request has succeeded.
    pub fn start(stack: &'s Stack<'s>) -> Self {
        let mut client = Self { stack, server: None, sent: 0, acknowledged: Vec::new(), failed: 0 };
        let started_at = Instant::now();
        let timeout = stack.mesh_address().map_or(STARTUP_TIMEOUT, |_| MESH_TIMEOUT);
        client
            .run_until(|client| !client.acknowledged.is_empty() || started_at.elapsed() > timeout);
        assert!(!client.acknowledged.is_empty(), "{} does not respond", stack.cell.name);
        Self { failed: 0, ..client }
    }

    pub fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            self.sent += 1;
            let mesh = self.stack.mesh_address();
            let others = std::iter::once_with(|| match mesh {
                Some(address) => vec![address],
                None => self.stack.running().iter().map(|task| task.address).collect(),
            });
            let last = self.server.take().filter(|_| mesh.is_none());
            let mut servers =
                last.into_iter().chain(others.flatten().map(|address| (address, None)));
            self.server = servers.find_map(|(address, connection)| {
                Some((address, self.send(address, connection).ok()?))
            });
            match self.server {
                Some(_) => self.acknowledged.push(self.sent),
                None => self.failed += 1,
            }
            thread::sleep(REQUEST_INTERVAL * if self.server.is_some() { 1 } else { 3 });
        }
    }

    fn send(
        &self,
        address: SocketAddr,
        open: Option<Connection>,
    ) -> io::Result<Option<Connection>> {
        if self.stack.cell.shape.storage.is_some() {
            let mut connection = open.map_or_else(|| Connection::open(address), Ok)?;
            connection.query(&format!("INSERT INTO rows VALUES ({})", self.sent))?;
            return Ok(Some(connection));
        }
        let mut stream = connect(address)?;
        let mut response = String::new();
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut response)?;
        if response.starts_with("HTTP/1.1 200") {
            Ok(None)
        } else {
            Err(io::Error::other(response))
        }
    }

    /// Counts the acknowledged rows that no running server has. Returns `None` if no task runs.
    pub fn missing_rows(&self) -> Option<usize> {
        self.stack.cell.shape.storage?;
        let read = |address| Connection::open(address)?.query("SELECT n FROM rows");
        let started_at = Instant::now();
        loop {
            let results: Vec<_> = self.stack.running().iter().map(|t| read(t.address)).collect();
            if results.is_empty() {
                return None;
            }
            if results.iter().all(Result::is_ok) || started_at.elapsed() > STARTUP_TIMEOUT {
                let stored: BTreeSet<u64> = results.into_iter().flatten().flatten().collect();
                return Some(self.acknowledged.iter().filter(|row| !stored.contains(row)).count());
            }
            thread::sleep(REQUEST_INTERVAL * 3);
        }
    }
}
