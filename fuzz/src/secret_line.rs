//! The fuzz target for the opening line of a link with `cluster-secret`, and for the handshake after it.

use shoal_tls::{Demand, SecretStream, Secrets, SharedTls, Traffic};
use std::io::{self, Read, Write};
use std::sync::LazyLock;

/// The corpus has the id of this secret. Its derivation is too slow for each input.
static SECURITY: LazyLock<SharedTls> = LazyLock::new(|| {
    let security = SharedTls::default();
    security.replace_secrets(Secrets::new(&[b"right"], Demand::Always, None).expect("each text gives a key"));
    security
});

/// Gives the input to both sides of a link. The first byte is the length of the pieces.
pub fn secret_line(data: &[u8]) {
    let Some((&first, data)) = data.split_first() else { return };
    let socket = || Pieces { rest: data, piece_bytes: usize::from(first).max(1) };
    for traffic in [Traffic::Bus, Traffic::Commands] {
        let mut server = SecretStream::accept(socket(), &SECURITY, traffic);
        let count = server.read(&mut [0; 512]).unwrap_or(0);
        let is_client = traffic == Traffic::Commands && data.first().is_some_and(|&byte| byte != 1);
        assert_eq!(count > 0, is_client, "only the bytes of a client pass without the secret");
        assert!(server.proven().is_none(), "fixed bytes prove no secret");

        let mut client = SecretStream::connect(socket(), &SECURITY, traffic);
        assert!(!client.handshake().unwrap_or(false), "fixed bytes prove no secret");
        assert!(client.write(b"AUTH").is_err(), "a link sends no data before the proof");
    }
}

/// A socket that delivers its input in pieces, and discards its output.
struct Pieces<'a> {
    rest: &'a [u8],
    piece_bytes: usize,
}

impl Read for Pieces<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = buffer.len().min(self.piece_bytes);
        self.rest.read(&mut buffer[..count])
    }
}

impl Write for Pieces<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
