//! Commands that combine sets of several shards. The sizes of the operands decide how these travel, so the test
//! compares each combination of sizes with one server.

use super::forwarding::{Nodes, keys};
use crate::support::{Connection, Server};

/// The numbers of members. With [`LARGE_BYTES`], the last two are large, and the last one is much larger.
const SIZES: [usize; 4] = [0, 2, 40, 400];
const LARGE_BYTES: &str = "200";
const STORES: [&str; 8] = [
    "SINTERSTORE $D $A $B",
    "SUNIONSTORE $D $A $B",
    "SDIFFSTORE $D $A $B",
    "ZINTERSTORE $D 2 $A $B",
    "ZINTERSTORE $D 2 $A $B WEIGHTS 2 3 AGGREGATE MAX",
    "ZUNIONSTORE $D 2 $A $B",
    "ZDIFFSTORE $D 2 $A $B",
    "ZRANGESTORE $D $A 1 -2",
];
const READS: [&str; 4] =
    ["SINTERCARD 2 $A $B", "SDIFFCARD 2 $A $B", "ZINTER 2 $A $B WITHSCORES", "ZDIFF 2 $A $B WITHSCORES"];
/// The commands that give the destination its earlier value.
const EARLIER_VALUES: [&str; 3] = ["DEL $D", "SADD $D m1 other", "SET $D text"];
/// These show a set, its expiries and a sorted set.
const CONTENTS: [&str; 3] =
    ["SORT_RO $D ALPHA", "SPEXPIRETIME $D MEMBERS 3 m0 m1 m2", "ZRANGE $D 0 -1 WITHSCORES"];

/// One server and a forwarding port, which get the same requests.
struct Pair {
    clients: [Connection; 2],
    /// The keys for `$A`, `$B` and `$D`.
    keys: [String; 3],
}

impl Pair {
    fn check(&mut self, line: &str, case: &str) {
        let [first, second, destination] = &self.keys;
        let line = line.replace("$A", first).replace("$B", second).replace("$D", destination);
        let words = Vec::from_iter(line.split(' '));
        let [expected, found] = self.clients.each_mut().map(|client| client.call(&words));
        assert_eq!(found, expected, "{line} in: {case}");
    }

    /// The members of the second operand begin with the second member of the first one.
    fn fill(&mut self, is_sorted: bool, sizes: [usize; 2]) {
        self.check("DEL $A $B $D", "");
        for (index, key) in ["$A", "$B"].into_iter().enumerate().filter(|(index, _)| sizes[*index] > 0) {
            let numbers = index..index + sizes[index];
            if is_sorted {
                let members = String::from_iter(numbers.map(|number| format!(" {number} m{number}")));
                self.check(&format!("ZADD {key}{members}"), "");
            } else {
                let members = String::from_iter(numbers.map(|number| format!(" m{number}")));
                self.check(&format!("SADD {key}{members}"), "");
                self.check(&format!("SEXPIREAT {key} 400000000{index} MEMBERS 1 m1"), "");
            }
        }
    }
}

#[test]
fn operands_of_each_size_give_the_result_of_one_server() {
    let nodes = Nodes::start(3, &format!("reply-slice-size {LARGE_BYTES}"));
    let server = Server::shoal("");
    let [first, second, third] = keys();
    let mut pair = Pair {
        clients: [server.connect(), nodes.connect(0)],
        keys: [first.clone(), second.clone(), third.clone()],
    };
    let size_pairs = SIZES.into_iter().flat_map(|one| SIZES.map(|other| [one, other]));
    for (is_sorted, sizes) in size_pairs.flat_map(|sizes| [(false, sizes), (true, sizes)]) {
        pair.fill(is_sorted, sizes);
        let case = format!("operands with {sizes:?} members");
        READS.iter().for_each(|line| pair.check(line, &case));
        for store in STORES {
            for earlier in EARLIER_VALUES {
                let case = format!("{earlier}; {store}, {case}");
                let lines = ["DEL $D", earlier, store].into_iter().chain(CONTENTS);
                lines.for_each(|line| pair.check(line, &case));
            }
            for operand in [&first, &second] {
                let case = format!("{store} into the operand {operand}, {case}");
                pair.keys[2].clone_from(operand);
                [store].into_iter().chain(CONTENTS).for_each(|line| pair.check(line, &case));
                pair.keys[2].clone_from(&third);
                pair.fill(is_sorted, sizes);
            }
        }
    }
}

#[test]
fn scores_are_added_in_the_order_of_one_server() {
    let nodes = Nodes::start(3, &format!("reply-slice-size {LARGE_BYTES}"));
    let server = Server::shoal("");
    let mut pair = Pair { clients: [server.connect(), nodes.connect(0)], keys: keys() };
    for scores in [["0.2", "0.3", "0.1"], ["1e16", "-1e16", "1"], ["inf", "-inf", "inf"]] {
        for sizes in [[40, 400, 800], [400, 40, 800], [800, 400, 40], [40, 800, 400]] {
            let case = format!("the scores {scores:?} in sets of {sizes:?}");
            pair.check("DEL $A $B $D", &case);
            for (index, key) in ["$A", "$B", "$D"].into_iter().enumerate() {
                let others =
                    String::from_iter((1..sizes[index]).map(|number| format!(" 1 m{index}:{number}")));
                pair.check(&format!("ZADD {key} {} common{others}", scores[index]), &case);
            }
            pair.check("ZINTER 3 $A $B $D WITHSCORES", &case);
            pair.check("ZINTER 2 $A $B WEIGHTS 0 1 WITHSCORES", &case);
        }
    }
}
