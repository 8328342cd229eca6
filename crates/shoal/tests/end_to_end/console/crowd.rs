//! A large cluster of threads that answer like nodes. A hundred real nodes would take the processors from all other tests.

use super::actions::empty_node;
use crate::support::cluster::share;
use crate::support::connection::text_of;
use shoal_protocol::value::Decoder;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

/// The threads end after the test, when this value is dropped and their clients have disconnected.
pub struct Crowd {
    addresses: Vec<SocketAddr>,
    /// The threads accept connections while this value exists.
    life: Arc<()>,
}

impl Crowd {
    /// Starts primaries that share all slots. Their INFO is that of a real node.
    pub fn start(count: usize) -> Self {
        let info = empty_node().call(&["INFO"]);
        let listeners: Vec<_> = (0..count).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
        let addresses: Vec<_> = listeners.iter().map(|listener| listener.local_addr().unwrap()).collect();
        let life = Arc::new(());
        for (own, listener) in listeners.into_iter().enumerate() {
            let line = |(index, address): (usize, &SocketAddr)| {
                let ((first, last), myself) =
                    (share(index, count), if index == own { "myself," } else { "" });
                format!("{index:040x} {address}@0 {myself}master - 0 0 {index} connected {first}-{last}\n")
            };
            let nodes: String = addresses.iter().enumerate().map(line).collect();
            let (info, life) = (info.clone(), Arc::downgrade(&life));
            std::thread::spawn(move || {
                for stream in listener.incoming().flatten().take_while(|_| life.strong_count() > 0) {
                    serve(stream, &info, &nodes);
                }
            });
        }
        Self { addresses, life }
    }

    pub fn address(&self) -> String {
        self.addresses[0].to_string()
    }
}

impl Drop for Crowd {
    fn drop(&mut self) {
        self.life = Arc::new(());
        self.addresses.iter().for_each(|address| drop(TcpStream::connect(address)));
    }
}

fn serve(mut stream: TcpStream, info: &str, nodes: &str) {
    let (mut decoder, mut buffer) = (Decoder::new(), [0; 1024]);
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        decoder.feed(&buffer[..count]);
        while let Some(request) = decoder.next_value().unwrap() {
            let text = match text_of(&request).as_str() {
                "INFO" => info,
                "CLUSTER\nNODES" => nodes,
                "CLUSTER\nINFO" => "cluster_state:ok\r\ncluster_slots_assigned:16384\r\n",
                _ => "",
            };
            let _ = stream.write_all(format!("${}\r\n{text}\r\n", text.len()).as_bytes());
        }
    }
}
