//! Fuzz targets for the rules of users, and for clients that have not logged in.

use shoal_acl::Users;
use shoal_node::ClientService;
use shoal_node::testing::Fixture;
use shoal_protocol::request::{Limits, RequestReader};
use shoal_server_core::Close;

/// The memory that a client may use before it logs in, in bytes.
const BYTES_BEFORE_LOGIN_MAX: usize = 64 * 1024;

/// Reads the input as an ACL file, and then each line as the rules of one user.
pub fn acl_rules(data: &[u8]) {
    let mut users = Users::default();
    let before = lines(&users);
    match users.load("file", data) {
        Ok(_) => check_description(&users),
        Err(_) => assert_eq!(lines(&users), before, "an invalid file changes nothing"),
    }
    let mut users = Users::default();
    for line in data.split(|&byte| byte == b'\n') {
        let rules: Vec<&[u8]> = line.split(|&byte| byte == b' ').collect();
        let before = lines(&users);
        if users.set(b"user", &rules).is_err() {
            assert_eq!(lines(&users), before, "invalid rules change nothing");
        }
    }
    check_description(&users);
}

fn lines(users: &Users) -> Vec<Vec<u8>> {
    users.lines().collect()
}

/// The lines of an ACL file must give the same users again.
fn check_description(users: &Users) {
    let mut loaded = Users::default();
    let text = lines(users).join(&b'\n');
    assert_eq!(loaded.load("file", &text), Ok(Vec::new()), "{}", String::from_utf8_lossy(&text));
    assert!(users.iter().eq(loaded.iter()), "{}", String::from_utf8_lossy(&text));
}

/// The number of bytes that the client sends. It repeats the input.
const BYTES_SENT: usize = 96 * 1024;

/// Sends the input repeatedly to a node that needs a password. The first byte is the length of the pieces.
pub fn first_bytes(data: &[u8]) {
    let Some((&first, data)) = data.split_first() else { return };
    let mut sent = data.repeat(BYTES_SENT.div_ceil(data.len().max(1)));
    sent.truncate(BYTES_SENT);
    let mut fixture = Fixture::with_configuration(&[("requirepass", "secret")]);
    let client = fixture.first();
    let mut reader = RequestReader::new();
    // The largest pieces are as long as one read from a socket.
    let piece = if first == 0 { 16 * 1024 } else { usize::from(first) };
    for bytes in sent.chunks(piece) {
        reader.feed(bytes);
        loop {
            let core = fixture.node.core();
            let authenticated = core.is_authenticated(client);
            if authenticated || core.close_of(client) != Close::No {
                return;
            }
            match reader.next(&Limits { authenticated, ..Limits::default() }) {
                // The client does not read its replies.
                Ok(Some(request)) => {
                    fixture.node.execute(fixture.host.clock, &mut fixture.host, client, request);
                }
                Ok(None) => break,
                Err(_) => return,
            }
        }
        let session = fixture.node.core().clients.session(client);
        let output = session.map_or(0, |session| session.output.capacity_bytes());
        let used = reader.capacity_bytes() + output;
        assert!(used <= BYTES_BEFORE_LOGIN_MAX, "the client uses {used} bytes");
    }
}
