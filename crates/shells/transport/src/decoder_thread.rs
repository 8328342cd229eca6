//! The thread that decodes and checks a snapshot, while the executor inserts its keys.

use crate::process_stats;
use shoal_store::snapshot::{Decoded, Decoder, DecoderThread, Piece};
use shoal_system::processors::{Work, run_as};
use std::sync::mpsc::{Receiver, Sender, channel};

/// Each thread reports its share of the used memory when it allocates or frees at least this many bytes at
/// once.
const REPORTED_BYTES: usize = 4096;

/// The executor's side of the thread. The thread is never joined.
/// After the drop, it ends with its current piece.
#[derive(Debug)]
struct Channels {
    pieces: Sender<Piece>,
    results: Receiver<Decoded>,
}

/// Moves a decoder to a new thread. Returns the decoder if the executor has only one core, or if no thread
/// starts.
pub fn start(decoder: Box<Decoder>) -> Result<Box<dyn DecoderThread>, Box<Decoder>> {
    if !std::thread::available_parallelism().is_ok_and(|cores| cores.get() > 1) {
        return Err(decoder);
    }
    let (hand_over, handed_over) = channel::<Box<Decoder>>();
    let arena = process_stats::arena();
    let (pieces, queue) = channel();
    let (done, results) = channel();
    let work = move || {
        run_as(Work::Requests);
        // In another arena, later writes could not reuse the places of deleted keys.
        arena.into_iter().for_each(process_stats::use_arena);
        if let Ok(mut decoder) = handed_over.recv() {
            let _ = queue.iter().try_for_each(|piece| done.send(decoder.decode(&piece)));
        }
        drop((handed_over, queue, done));
        drop(std::hint::black_box(Vec::<u8>::with_capacity(REPORTED_BYTES)));
    };
    if std::thread::Builder::new().name("decoder".to_owned()).spawn(work).is_err() {
        return Err(decoder);
    }
    hand_over.send(decoder).map_err(|unsent| unsent.0)?;
    Ok(Box::new(Channels { pieces, results }))
}

impl DecoderThread for Channels {
    fn send(&mut self, piece: Piece) {
        // If the thread has ended, `receive` reports it.
        let _ = self.pieces.send(piece);
    }

    fn receive(&mut self) -> Option<Decoded> {
        self.results.recv().ok()
    }
}

#[cfg(test)]
mod tests {
    use shoal_state_machine::{Monotonic, Now};
    use shoal_store::snapshot::{BuildOptions, LoadOptions, Loader};
    use shoal_store::{Hasher, Keyspace, Layout, StoreOptions};

    #[test]
    fn all_keys_arrive() {
        let mut file = b"REDIS0011".to_vec();
        for number in 0..40_000 {
            file.extend(format!("\0\x05{number:05}\x3c{number:060}").bytes());
        }
        file.extend(b"\xff\0\0\0\0\0\0\0\0");
        let mut keyspace = Keyspace::new(1, Layout::Single, Hasher::new(1, 2));
        let build = BuildOptions::new(&StoreOptions::default(), keyspace.hasher());
        let options = LoadOptions::new(Now::new(Monotonic(0), 0), build);
        let mut loader = Loader::new(LoadOptions { start_decoder: Some(super::start), ..options });
        for piece in file.chunks(100_000).chain([&[][..]]) {
            loader.feed(&mut keyspace, piece).unwrap();
        }
        assert_eq!((loader.is_done(), keyspace.len()), (true, 40_000));
    }
}
