//! The part of PostgreSQL's protocol that simple queries without a password need. Starting `psql`
//! for every row would take more CPU than the rest of the suite.

use std::{
    io::{self, BufReader, Read, Write},
    net::{SocketAddr, TcpStream},
};

use super::client::connect;

pub struct Connection(BufReader<TcpStream>);

impl Connection {
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        let mut connection = Self(BufReader::new(connect(address)?));
        connection.exchange(b"", b"\0\x03\0\0user\0app\0database\0postgres\0\0")?;
        Ok(connection)
    }

    /// Runs and commits a statement, and returns the numbers in its only column.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<u64>> {
        self.exchange(b"Q", format!("{sql}\0").as_bytes())
    }

    /// Sends a message, and reads the responses until the server is ready for the next.
    fn exchange(&mut self, kind: &[u8], body: &[u8]) -> io::Result<Vec<u64>> {
        let length = (body.len() as u32 + 4).to_be_bytes();
        self.0.get_mut().write_all(&[kind, &length, body].concat())?;
        let mut rows = Vec::new();
        loop {
            let mut header = [0; 5];
            self.0.read_exact(&mut header)?;
            let [kind, length @ ..] = header;
            let mut body = vec![0; u32::from_be_bytes(length) as usize - 4];
            self.0.read_exact(&mut body)?;
            match kind {
                b'Z' => return Ok(rows),
                b'E' => return Err(io::Error::other(String::from_utf8_lossy(&body))),
                // The value follows the number of columns and its own length.
                b'D' => rows.push(String::from_utf8_lossy(&body[6..]).parse().unwrap()),
                _ => {}
            }
        }
    }
}
