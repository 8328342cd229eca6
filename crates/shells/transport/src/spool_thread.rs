//! The thread that writes and reads the file of [`Spool`]. It lives as long as the file.

use mio::Waker;
use shoal_node::{Spool, SpoolRequest};
use shoal_system::processors::{Work, run_as};
use shoal_system::spool::SpoolFile;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

type Answer = io::Result<Vec<u8>>;

/// The executor's side of the thread. The node limits the number of open requests.
#[derive(Debug)]
pub struct SpoolThread {
    channels: Option<(Sender<SpoolRequest>, Receiver<Answer>)>,
    waker: Arc<Waker>,
}

impl SpoolThread {
    pub fn new(waker: Arc<Waker>) -> Self {
        Self { channels: None, waker }
    }
}

impl Spool for SpoolThread {
    fn submit(&mut self, request: SpoolRequest) {
        let (sender, _) = self.channels.get_or_insert_with(|| {
            let (sender, requests) = channel();
            let (answers, receiver) = channel();
            let waker = Arc::clone(&self.waker);
            // Without a thread, the channels are closed, and each request fails.
            let _ = std::thread::Builder::new()
                .name("spool".to_owned())
                .spawn(move || serve(&requests, &answers, &waker));
            (sender, receiver)
        });
        let _ = sender.send(request);
    }

    fn next_answer(&mut self) -> Option<Result<Vec<u8>, String>> {
        match self.channels.as_ref()?.1.try_recv() {
            Ok(answer) => Some(answer.map_err(|error| error.to_string())),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => Some(Err("no thread can be started".to_owned())),
        }
    }

    fn close(&mut self) {
        self.channels = None;
    }
}

fn serve(requests: &Receiver<SpoolRequest>, answers: &Sender<Answer>, waker: &Waker) {
    run_as(Work::Background);
    let mut file = SpoolFile::create();
    let mut has_failed = false;
    for request in requests {
        let answer = match (&mut file, request) {
            (Err(error), _) => Err(io::Error::other(error.to_string())),
            // A later write could extend a file that a failed sync has emptied.
            (Ok(_), SpoolRequest::Write { .. }) if has_failed => {
                Err(io::Error::other("an earlier write has failed"))
            }
            (Ok(file), SpoolRequest::Write { position, bytes }) => {
                file.write_at(position, &bytes).map(|()| Vec::new()).inspect_err(|_| has_failed = true)
            }
            (Ok(file), SpoolRequest::Read { position, count }) => {
                let mut bytes = vec![0; count];
                file.read_at(position, &mut bytes).map(|()| bytes)
            }
        };
        if answers.send(answer).is_err() {
            return;
        }
        // Without the signal, the executor continues at its next tick.
        let _ = waker.wake();
    }
}
