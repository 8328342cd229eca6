//! Messages from one producer to clients that wait for them: Pub/Sub, blocking queues and consumer groups.
//!
//! The figure is the CPU time per message, with all requests of the producer and the consumers.

use super::{Spent, check_reply, connect};
use crate::server::Server;
use shoal_client::Client;
use shoal_harness::Outcome;
use shoal_protocol::value::Value;

/// The sizes of a message.
pub const MESSAGE_BYTES: [usize; 2] = [64, 4096];

pub struct Pattern {
    /// Begins with the name of a command, for `--commands`.
    pub name: &'static str,
    consumers: usize,
    /// The message is the last word of this request.
    produce: &'static str,
    delivery: Delivery,
}

#[derive(Clone, Copy)]
enum Delivery {
    /// Each consumer subscribes once with this request, and gets all messages.
    Broadcast(&'static str),
    /// Each consumer blocks in this request, and gets one message.
    Queue(&'static str),
    /// Each consumer reads one message as a member of a group, and acknowledges it.
    Group,
}

pub const PATTERNS: [Pattern; 4] = [
    Pattern {
        name: "PUBLISH to 100 subscribers",
        consumers: 100,
        produce: "PUBLISH news",
        delivery: Delivery::Broadcast("SUBSCRIBE news"),
    },
    Pattern {
        name: "SPUBLISH to 100 subscribers",
        consumers: 100,
        produce: "SPUBLISH news",
        delivery: Delivery::Broadcast("SSUBSCRIBE news"),
    },
    Pattern {
        name: "BLPOP of 50 waiting clients, with RPUSH",
        consumers: 50,
        produce: "RPUSH jobs",
        delivery: Delivery::Queue("BLPOP jobs 0"),
    },
    Pattern {
        name: "XREADGROUP of 50 waiting clients, with XADD and XACK",
        consumers: 50,
        produce: "XADD events MAXLEN ~ 1000 * field",
        delivery: Delivery::Group,
    },
];

/// The messages of a wave for subscribers. They are one pipeline.
const PUBLICATIONS: usize = 16;

/// One pattern on one server.
pub struct Exchange<'a> {
    server: &'a Server,
    pattern: &'a Pattern,
    message: String,
    producer: Client,
    consumers: Vec<Client>,
}

impl<'a> Exchange<'a> {
    pub fn prepare(server: &'a Server, pattern: &'a Pattern, bytes: usize) -> Outcome<Self> {
        let mut producer = connect(server)?;
        producer.run(&["FLUSHALL", "SYNC"])?;
        producer.run(&words("XGROUP CREATE events group $ MKSTREAM"))?;
        let consumer = |_| {
            let mut client = connect(server)?;
            client.run(&words(if let Delivery::Broadcast(request) = pattern.delivery {
                request
            } else {
                "PING"
            }))?;
            Ok(client)
        };
        let consumers = (0..pattern.consumers).map(consumer).collect::<Outcome<_>>()?;
        Ok(Self { server, pattern, message: "x".repeat(bytes), producer, consumers })
    }

    /// Runs one wave.
    pub fn run(&mut self) -> Outcome<Spent> {
        let before = self.server.cpu_at_rest()?;
        let delivery = self.pattern.delivery;
        for (number, consumer) in self.consumers.iter_mut().enumerate() {
            match delivery {
                Delivery::Broadcast(_) => {}
                Delivery::Queue(request) => consumer.send(&words(request))?,
                Delivery::Group => consumer.send(&words(&format!(
                    "XREADGROUP GROUP group c{number} COUNT 1 BLOCK 0 STREAMS events >"
                )))?,
            }
        }
        // When the server rests, all consumers are blocked. Asking the server would cost CPU time.
        self.server.cpu_at_rest()?;
        let (messages, each) = match delivery {
            Delivery::Broadcast(_) => (PUBLICATIONS, PUBLICATIONS),
            _ => (self.consumers.len(), 1),
        };
        let request = [words(self.pattern.produce), vec![&self.message]].concat();
        (0..messages).for_each(|_| self.producer.queue(&request));
        for _ in 0..messages {
            check_reply(&self.producer.receive()?, false)?;
        }
        for consumer in &mut self.consumers {
            for _ in 0..each {
                let reply = consumer.receive()?;
                check_reply(&reply, false)?;
                if let Delivery::Group = delivery {
                    let id = first_id(&reply).ok_or("XREADGROUP has returned no entry")?;
                    consumer.queue(&[b"XACK".as_slice(), b"events", b"group", id]);
                }
            }
        }
        if let Delivery::Group = delivery {
            self.consumers.iter_mut().try_for_each(Client::flush)?;
            self.consumers.iter_mut().try_for_each(|consumer| check_reply(&consumer.receive()?, false))?;
        }
        Ok(Spent { cpu: self.server.cpu_at_rest()?.saturating_sub(before), requests: messages as u64 })
    }
}

fn words(request: &str) -> Vec<&str> {
    request.split(' ').collect()
}

/// The ID of the first entry in a reply of XREADGROUP.
fn first_id(reply: &Value) -> Option<&[u8]> {
    [0, 1, 0, 0].into_iter().try_fold(reply, |value, index| value.as_elements()?.get(index))?.as_bytes()
}
