//! Records the messages of a run, and checks their order and delivery.
//!
//! A message is the number of its request. A script or a transaction also appends that number to the *ledger*, a list that
//! all publishers of a round share. The ledger shows which of them were applied, and in which order.

use super::calm::Calm;
use super::pipeliner::Fate;
use std::collections::BTreeSet;

/// Without faults, a message arrives within this time after the reply to its request, also at a slow replica.
pub(super) const DELIVERY_US: u64 = 150_000;

#[derive(Clone, Debug)]
pub(super) struct Publication {
    /// The commands, for the text of a failure.
    pub text: String,
    pub connection: usize,
    pub begin_us: u64,
    pub fate: Fate,
    pub entry: Entry,
}

/// The entry of a request in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    /// The request does not write, or a takeover may have lost its write.
    None,
    /// The ledger was not read yet.
    Expected,
    At {
        round: usize,
        position: usize,
    },
    /// The request was not applied until this time.
    Absent {
        until_us: u64,
    },
}

/// One connection of a subscriber, from the reply to SUBSCRIBE on.
#[derive(Clone, Debug)]
pub(super) struct Subscription {
    pub node: usize,
    pub begin_us: u64,
    pub end_us: u64,
    /// The messages and the times of their arrival.
    pub received: Vec<(usize, u64)>,
}

#[derive(Debug, Default)]
pub(super) struct Messages {
    /// The index of a publication is its number.
    pub publications: Vec<Publication>,
    pub subscriptions: Vec<Subscription>,
}

impl Messages {
    /// Records the ledger of a round. It was read at `now_us` or later.
    pub fn record_ledger(&mut self, round: usize, ledger: &[u64], now_us: u64, may_lose_writes: bool) {
        for (number, publication) in (0..).zip(&mut self.publications) {
            if publication.entry == Entry::Expected {
                publication.entry = match ledger.iter().position(|&entry| entry == number) {
                    Some(position) => Entry::At { round, position },
                    None if may_lose_writes => Entry::None,
                    None => Entry::Absent { until_us: now_us },
                };
            }
        }
    }

    /// Checks that no message arrives twice, or without an applied request. No fault excuses that.
    pub fn check_once(&self) -> Result<(), String> {
        for Subscription { node, received, .. } in &self.subscriptions {
            let mut seen = BTreeSet::new();
            for &(number, at_us) in received {
                let Some(publication) = self.publications.get(number) else {
                    return Err(format!("n{node} delivers #{number}, which no client has sent"));
                };
                if !seen.insert(number) {
                    return Err(format!("n{node} delivers {} twice", self.show(number)));
                }
                let is_absent = matches!(publication.entry, Entry::Absent { until_us } if at_us <= until_us);
                if is_absent || publication.fate == Fate::Refused {
                    return Err(format!("n{node} delivers {}, which was not applied", self.show(number)));
                }
            }
        }
        Ok(())
    }

    /// Checks that each subscriber gets the messages of calm times. Returns the number of these deliveries.
    pub fn check_delivery(&self, calm: &Calm) -> Result<u64, String> {
        let mut count = 0;
        for subscription in &self.subscriptions {
            let received: BTreeSet<usize> = subscription.received.iter().map(|&(number, _)| number).collect();
            for (number, publication) in self.publications.iter().enumerate() {
                let Some(end_us) = publication.calm_end_us(calm) else { continue };
                if subscription.begin_us < publication.begin_us && end_us + DELIVERY_US <= subscription.end_us
                {
                    if !received.contains(&number) {
                        return Err(format!("n{} does not deliver {}", subscription.node, self.show(number)));
                    }
                    count += 1;
                }
            }
        }
        Ok(count)
    }

    /// Checks the order of the messages of calm times.
    pub fn check_order(&self, calm: &Calm) -> Result<(), String> {
        for Subscription { node, received, .. } in &self.subscriptions {
            let is_calm = |&number: &usize| {
                self.publications.get(number).is_some_and(|sent| sent.calm_end_us(calm).is_some())
            };
            let numbers: Vec<usize> = received.iter().map(|&(number, _)| number).filter(is_calm).collect();
            for (index, &second) in numbers.iter().enumerate() {
                for &first in &numbers[..index] {
                    if let Some(reason) = self.reason_to_precede(second, first) {
                        let [first, second] = [first, second].map(|number| self.show(number));
                        return Err(format!("n{node} delivers {first} before {second} ({reason})"));
                    }
                }
            }
        }
        Ok(())
    }

    fn reason_to_precede(&self, number: usize, other_number: usize) -> Option<&'static str> {
        let (one, other) = (&self.publications[number], &self.publications[other_number]);
        if matches!(one.fate, Fate::Applied { end_us } if end_us < other.begin_us) {
            return Some("answered earlier");
        }
        if one.connection == other.connection && number < other_number {
            return Some("same connection");
        }
        match (one.entry, other.entry) {
            (Entry::At { round, position }, Entry::At { round: other_round, position: other_position }) => {
                (round == other_round && position < other_position).then_some("shared key")
            }
            _ => None,
        }
    }

    fn show(&self, number: usize) -> String {
        let Publication { text, begin_us, .. } = &self.publications[number];
        format!("#{number} {text:?} at {:.6}", *begin_us as f64 / 1e6)
    }
}

impl Publication {
    /// The time of the confirmation, unless a fault may have disturbed the request or its message.
    fn calm_end_us(&self, calm: &Calm) -> Option<u64> {
        let Fate::Applied { end_us } = self.fate else { return None };
        calm.covers(self.begin_us, end_us + DELIVERY_US).then_some(end_us)
    }
}
