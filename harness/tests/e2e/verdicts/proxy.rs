//! A TCP proxy between a built-in client and its server, in which a test can delay requests and replace answers.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Starts a proxy in front of the server on this port, and returns the proxy's port. It runs until the process exits.
///
/// `before` sees each request before the server does, and says whether its answer is to be spoiled. `spoil` returns
/// the replacement for that answer; with `None` the connection is cut.
pub(super) fn start(
    server: u16,
    before: impl Fn(&[u8]) -> bool + Send + Sync + 'static,
    spoil: impl Fn(&[u8]) -> Option<Vec<u8>> + Send + Sync + 'static,
) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, hooks) = (listener.local_addr().unwrap().port(), Arc::new((before, spoil)));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let (hooks, server) = (hooks.clone(), TcpStream::connect(("127.0.0.1", server)).unwrap());
            thread::spawn(move || serve(&client, &server, &hooks.0, &hooks.1));
        }
    });
    port
}

fn serve(
    client: &TcpStream,
    server: &TcpStream,
    before: &(impl Fn(&[u8]) -> bool + Sync),
    spoil: &impl Fn(&[u8]) -> Option<Vec<u8>>,
) {
    let is_spoiled = AtomicBool::new(false);
    let pass = |mut from: &TcpStream, each: &dyn Fn(&[u8]) -> bool| {
        let mut bytes = [0; 1 << 16];
        from.set_nodelay(true).unwrap();
        while matches!(from.read(&mut bytes), Ok(length @ 1..) if each(&bytes[..length])) {}
        [client, server].iter().for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
    };
    let send = |mut to: &TcpStream, bytes: &[u8]| to.write_all(bytes).is_ok();
    thread::scope(|scope| {
        scope.spawn(|| {
            pass(client, &|request| {
                is_spoiled.fetch_or(before(request), Ordering::SeqCst);
                send(server, request)
            });
        });
        pass(server, &|answer| match is_spoiled.swap(false, Ordering::SeqCst) {
            true => spoil(answer).is_some_and(|error| send(client, &error)),
            false => send(client, answer),
        });
    });
}

pub(super) fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
