//! The cost of commands for each slot, for CLUSTER SLOT-STATS.
//! The node counts it only with `cluster-slot-stats-enabled yes`.

use shoal_protocol::Request;
use shoal_protocol::slot::SLOT_COUNT;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SlotCost {
    /// The CPU time of commands, in microseconds.
    pub cpu_us: u64,
    /// The size of the requests in bytes, encoded as arrays of bulk strings.
    pub received_bytes: u64,
    /// The size of the replies in bytes.
    pub sent_bytes: u64,
}

#[derive(Debug)]
pub(crate) struct SlotStats {
    costs: Box<[SlotCost]>,
}

impl SlotCost {
    pub fn of(request: &Request<'_>, sent_bytes: usize, cpu_us: u64) -> Self {
        Self { cpu_us, received_bytes: request.encoded_bytes() as u64, sent_bytes: sent_bytes as u64 }
    }
}

impl Default for SlotStats {
    fn default() -> Self {
        Self { costs: vec![SlotCost::default(); usize::from(SLOT_COUNT)].into() }
    }
}

impl SlotStats {
    pub fn of(&self, slot: u16) -> SlotCost {
        self.costs.get(usize::from(slot)).copied().unwrap_or_default()
    }

    /// Adds the cost of a finished command to a slot.
    pub fn count(&mut self, slot: u16, cost: SlotCost) {
        if let Some(sum) = self.costs.get_mut(usize::from(slot)) {
            sum.cpu_us += cost.cpu_us;
            sum.received_bytes += cost.received_bytes;
            sum.sent_bytes += cost.sent_bytes;
        }
    }

    /// Resets the costs of the selected slots: of all slots for CONFIG RESETSTAT, or of slots that have moved
    /// to another node.
    pub fn reset(&mut self, is_reset: impl Fn(u16) -> bool) {
        let slots = (0..SLOT_COUNT).zip(&mut self.costs);
        slots.filter(|(slot, _)| is_reset(*slot)).for_each(|(_, cost)| *cost = SlotCost::default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::request::OwnedRequest;

    #[test]
    fn requests_are_measured_as_they_are_sent() {
        let request = OwnedRequest::new([b"SET".as_slice(), b"key", &[b'x'; 1000]]);
        let sent = format!("*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$1000\r\n{}\r\n", "x".repeat(1000));
        assert_eq!(request.as_request().encoded_bytes() as u64, sent.len() as u64);
    }

    #[test]
    fn costs_are_added_and_reset() {
        let mut stats = SlotStats::default();
        let cost = SlotCost { cpu_us: 1, received_bytes: 2, sent_bytes: 3 };
        stats.count(7, cost);
        stats.count(7, cost);
        stats.count(8, cost);
        assert_eq!(stats.of(7), SlotCost { cpu_us: 2, received_bytes: 4, sent_bytes: 6 });
        stats.reset(|slot| slot == 7);
        assert_eq!((stats.of(7), stats.of(8)), (SlotCost::default(), cost));
    }
}
