//! Servers that squall did not start, on this machine's loopback.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use super::squall::{Folder, until};
use squall_testkit::ports;

/// However busy the machine is, an answer begins within this time.
const ANSWERS_MAX: Duration = Duration::from_secs(20);

/// A reply counts as complete after this long without more data.
const SILENCE: Duration = Duration::from_millis(300);

/// A server on this machine, which is killed on drop.
pub(crate) struct Server {
    child: Child,
    pub(crate) port: u16,
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Server {
    /// Starts a server. `PORT` and `PEERS` in `command` are replaced by reserved ports.
    pub(crate) fn start(folder: &Folder, command: &str) -> Server {
        let (program, arguments) = command.split_once(' ').unwrap();
        Server::start_as(folder.command(program), arguments)
    }

    /// Like [`start`](Server::start), with a prepared command, such as one that runs as another user.
    pub(crate) fn start_as(mut server: Command, arguments: &str) -> Server {
        let (port, peers) = (ports::reserve(), ports::reserve());
        let arguments = arguments.replace("PORT", &port.to_string()).replace("PEERS", &peers.to_string());
        Server::start_on(server.args(arguments.split(' ')), port)
    }

    /// Starts a command that has been told to listen on this port.
    pub(crate) fn start_on(server: &mut Command, port: u16) -> Server {
        let child = server.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let server = Server { child, port };
        until("a server", || TcpStream::connect(("127.0.0.1", port)).ok());
        server
    }

    /// Sends a request, and reads the reply until the connection closes or is briefly idle.
    pub(crate) fn says(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(("127.0.0.1", self.port)).unwrap();
        stream.set_read_timeout(Some(ANSWERS_MAX)).unwrap();
        stream.write_all(request.as_bytes()).unwrap();
        let (mut answer, mut part) = (Vec::new(), [0; 4096]);
        while let Ok(length @ 1..) = stream.read(&mut part) {
            answer.extend(&part[..length]);
            stream.set_read_timeout(Some(SILENCE)).unwrap();
        }
        String::from_utf8_lossy(&answer).into_owned()
    }
}
