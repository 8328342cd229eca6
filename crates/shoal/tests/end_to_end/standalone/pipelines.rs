//! Clients that send faster than their commands run.

use crate::support::Server;

#[test]
fn a_long_pipeline_waits_in_the_socket() {
    let server = Server::shoal("");
    let mut connection = server.connect();
    let request = format!("EVAL \"for i = 1, 50000 do end return 'done'\" 0 {}\r\n", "x".repeat(1000));
    connection.send_raw(format!("{0}CLIENT INFO\r\n{0}", request.repeat(1000)).as_bytes());
    for _ in 0..1000 {
        connection.read();
    }
    let line = connection.read().as_text().unwrap().into_owned();
    let waiting: usize =
        line.split(' ').find_map(|word| word.strip_prefix("qbuf=")).unwrap().parse().unwrap();
    assert!(waiting < 200_000, "{line}");
}
