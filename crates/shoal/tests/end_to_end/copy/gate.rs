//! A relay that holds back a chosen request, so that a test can act between two requests of the copy.

use crate::support::{LATER, Server, wait_for};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex};

/// Its threads end with the tests.
pub struct Gate {
    pub address: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    opened: Condvar,
}

#[derive(Default)]
struct State {
    /// A request with this text waits.
    barred: Option<&'static str>,
    is_holding: bool,
}

impl Gate {
    pub fn before(server: &Server) -> Self {
        let (listener, target) = (TcpListener::bind("127.0.0.1:0").unwrap(), server.address());
        let gate = Self { address: listener.local_addr().unwrap().to_string(), shared: Arc::default() };
        let shared = Arc::clone(&gate.shared);
        std::thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(&target) else { continue };
                let (mut replies, mut client) = (far.try_clone().unwrap(), near.try_clone().unwrap());
                std::thread::spawn(move || {
                    _ = std::io::copy(&mut replies, &mut client);
                    _ = client.shutdown(Shutdown::Both);
                });
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || shared.pass_requests(near, far));
            }
        });
        gate
    }

    pub fn bar(&self, text: &'static str) {
        self.shared.state.lock().unwrap().barred = Some(text);
    }

    /// Waits for a barred request, and opens after `meanwhile`.
    #[track_caller]
    pub fn open_after(&self, meanwhile: impl FnOnce()) {
        wait_for("a request at the gate", LATER, || self.shared.state.lock().unwrap().is_holding);
        meanwhile();
        *self.shared.state.lock().unwrap() = State::default();
        self.shared.opened.notify_all();
    }
}

impl Shared {
    fn pass_requests(&self, mut near: TcpStream, mut far: TcpStream) {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = near.read(&mut buffer) {
            let request = String::from_utf8_lossy(&buffer[..count]);
            let is_barred = |state: &mut State| {
                let is_barred = state.barred.is_some_and(|text| request.contains(text));
                state.is_holding |= is_barred;
                is_barred
            };
            drop(self.opened.wait_while(self.state.lock().unwrap(), is_barred));
            if far.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        _ = far.shutdown(Shutdown::Both);
    }
}
