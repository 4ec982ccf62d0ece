//! Opens TCP connections from the remote host through a ControlMaster, as `ssh -W` does.
//!
//! skep sends the request itself (see `PROTOCOL.mux` in OpenSSH), because `ssh -W` doesn't report
//! when the connection is established, and costs a process per connection.

use std::{
    io::{self, IoSlice},
    mem::MaybeUninit,
    net::SocketAddr,
    os::{fd::AsFd, unix::net},
    path::Path,
};

use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, Interest},
    net::UnixStream,
};

use crate::connect::node_network::Tunnel;

const HELLO: u32 = 0x0000_0001;
const PROTOCOL_VERSION: u32 = 4;
const NEW_STDIO_FORWARD: u32 = 0x1000_0008;
const SESSION_OPENED: u32 = 0x8000_0006;
/// The maximum size of a message from the master.
const MAX_MESSAGE_BYTES: u32 = 64 << 10;

/// Connects to `address` through the master that listens on the socket `control`.
pub(in crate::connect) async fn open(control: &Path, address: SocketAddr) -> io::Result<Tunnel> {
    let mut master = UnixStream::connect(control).await?;
    send(&mut master, &[&HELLO.to_be_bytes(), &PROTOCOL_VERSION.to_be_bytes()]).await?;
    if receive_type(&mut master).await? != HELLO {
        return Err(io::Error::other("unexpected response from ssh"));
    }
    let host = address.ip().to_string();
    let request_id = 0_u32.to_be_bytes();
    let reserved = 0_u32.to_be_bytes();
    let host_len = host.len() as u32;
    let port = u32::from(address.port());
    let request: [&[u8]; 6] = [
        &NEW_STDIO_FORWARD.to_be_bytes(),
        &request_id,
        &reserved,
        &host_len.to_be_bytes(),
        host.as_bytes(),
        &port.to_be_bytes(),
    ];
    send(&mut master, &request).await?;
    // ssh ends a direction by closing its descriptor, so each direction needs its own socket.
    // The passed sockets stay open until ssh replies, because macOS can discard a socket in transit
    // that no process has open.
    let (writer, _passed_input) = pass_socket(&master).await?;
    let (reader, _passed_output) = pass_socket(&master).await?;
    if receive_type(&mut master).await? != SESSION_OPENED {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(Tunnel { reader: Box::new(reader), writer: Box::new(writer), lifeline: Some(master) })
}

async fn send(master: &mut UnixStream, fields: &[&[u8]]) -> io::Result<()> {
    let body = fields.concat();
    master.write_all(&[&(body.len() as u32).to_be_bytes()[..], &body].concat()).await
}

/// Reads one message and returns its type.
async fn receive_type(master: &mut UnixStream) -> io::Result<u32> {
    let len = master.read_u32().await?;
    if !(4..=MAX_MESSAGE_BYTES).contains(&len) {
        return Err(io::Error::other("unexpected response from ssh"));
    }
    let message_type = master.read_u32().await?;
    master.read_exact(&mut vec![0; len as usize - 4]).await?;
    Ok(message_type)
}

/// Creates a pair of sockets, and passes the second to the master.
async fn pass_socket(master: &UnixStream) -> io::Result<(UnixStream, net::UnixStream)> {
    let (ours, theirs) = net::UnixStream::pair()?;
    let send = || {
        let descriptors = [theirs.as_fd()];
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        ancillary.push(SendAncillaryMessage::ScmRights(&descriptors));
        Ok(sendmsg(master, &[IoSlice::new(&[0])], &mut ancillary, SendFlags::empty())?)
    };
    master.async_io(Interest::WRITABLE, send).await?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs))
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::{fs, io::IoSliceMut, os::fd::AsRawFd, path::PathBuf};

    use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

    use super::*;

    /// Receives a socket, closes it and returns its name in `/proc`.
    fn receive_socket(client: &UnixStream) -> io::Result<PathBuf> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut ancillary = RecvAncillaryBuffer::new(&mut space);
        recvmsg(client, &mut [IoSliceMut::new(&mut [0])], &mut ancillary, RecvFlags::empty())?;
        let Some(RecvAncillaryMessage::ScmRights(mut sockets)) = ancillary.drain().next() else {
            panic!("no socket was passed");
        };
        let socket = sockets.next().unwrap();
        fs::read_link(format!("/proc/self/fd/{}", socket.as_raw_fd()))
    }

    fn is_open(socket: &PathBuf) -> bool {
        let mut files = fs::read_dir("/proc/self/fd").unwrap().flatten();
        files.any(|file| fs::read_link(file.path()).is_ok_and(|name| name == *socket))
    }

    #[tokio::test]
    async fn passed_sockets_stay_open_until_ssh_replies() {
        let dir = tempfile::tempdir().unwrap();
        let control = dir.path().join("ctl");
        let listener = tokio::net::UnixListener::bind(&control).unwrap();
        let master = async {
            let (mut client, _) = listener.accept().await?;
            send(&mut client, &[&HELLO.to_be_bytes()]).await?;
            assert_eq!(receive_type(&mut client).await?, HELLO);
            assert_eq!(receive_type(&mut client).await?, NEW_STDIO_FORWARD);
            let receive = || client.async_io(Interest::READABLE, || receive_socket(&client));
            let sockets = [receive().await?, receive().await?];
            assert!(sockets.iter().all(is_open));
            send(&mut client, &[&SESSION_OPENED.to_be_bytes()]).await.map(|()| sockets)
        };
        let address = SocketAddr::from(([127, 0, 0, 1], 80));
        let (sockets, _tunnel) = tokio::try_join!(master, open(&control, address)).unwrap();
        assert!(!sockets.iter().any(is_open));
    }
}
