//! Wrong replies that the check must find.

use super::*;
use shoal_protocol::value::NullKind;

const TAGS: [&str; 3] = ["a", "b", "c"];

/// A bank, and the contents that its audit will find.
struct Case {
    bank: Bank,
    rng: Rng,
    now: u64,
    cells: Vec<i64>,
    tokens: Vec<i64>,
    jobs: Vec<i64>,
    receipts: Vec<(usize, i64)>,
}

fn list(numbers: &[i64]) -> Value {
    Value::Array(numbers.iter().map(|&number| Value::Integer(number)).collect())
}

fn error(text: &str) -> Value {
    Value::Error(text.as_bytes().to_vec())
}

impl Case {
    fn new() -> Self {
        let bank = Bank::new(0, TAGS.map(str::to_owned).to_vec(), 1);
        let cells = vec![0; bank.keys.cells().len()];
        Self {
            bank,
            rng: Rng::new(1),
            now: 0,
            cells,
            tokens: Vec::new(),
            jobs: Vec::new(),
            receipts: Vec::new(),
        }
    }

    fn request(&mut self, kind: Kind, reply: Value) -> Result<Next, String> {
        self.now += 2;
        let request = self.bank.begin(kind, Port::Forwarding, &mut self.rng, self.now);
        self.bank.end(&request, &[reply], &mut self.rng, self.now + 1)
    }

    /// Applies the first steps of the last transfer to the contents.
    fn apply(mut self, step_count: usize) -> Self {
        for &step in &self.bank.entries.last().unwrap().steps[..step_count] {
            let Step::Add(account, amount) = step else { panic!("{step:?} is not part of a transfer") };
            self.cells[account] += amount;
            self.receipts.push((account, self.bank.entries.len() as i64));
        }
        self
    }

    fn after(mut self, kind: Kind, reply: Value) -> Self {
        self.request(kind, reply).unwrap();
        self
    }

    fn verdict(&self) -> String {
        let mut lists = vec![list(&self.cells)];
        for elements in [&self.tokens, &self.jobs] {
            lists.extend([list(elements), list(&[]), list(&[])]);
        }
        for account in self.bank.keys.accounts() {
            let own = self.receipts.iter().filter(|(other, _)| *other == account);
            lists.push(list(&own.map(|(_, number)| *number).collect::<Vec<_>>()));
        }
        self.bank.judge(&Value::Array(lists), self.now + 2).err().unwrap_or_else(|| "accepted".to_owned())
    }

    #[track_caller]
    fn expect(&self, text: &str) {
        assert!(self.verdict().contains(text), "{}", self.verdict());
    }
}

#[test]
fn a_transfer_must_match_its_reply() {
    for (reply, step_count, verdict) in [
        (DOUBTS[0], 0, "accepted"),
        (DOUBTS[0], 1, "has receipts for"),
        (DOUBTS[0], 2, "accepted"),
        ("TRYAGAIN", 0, "accepted"),
        ("TRYAGAIN", 2, "was refused, but has taken effect"),
        (APPLIED, 0, "is lost"),
        (APPLIED, 2, "accepted"),
    ] {
        Case::new().after(Kind::Transfer, error(reply)).apply(step_count).expect(verdict);
    }
}

#[test]
fn the_sum_must_stay() {
    let mut case = Case::new();
    case.cells[0] = 1;
    case.expect("the sum");
}

#[test]
fn reads_must_fit_a_serial_order() {
    let transferred = || Case::new().after(Kind::Transfer, error(APPLIED)).apply(2);
    transferred().after(Kind::ReadByMget, list(&transferred().cells)).expect("accepted");
    transferred().after(Kind::ReadByMget, list(&Case::new().cells)).expect("not strictly serializable");
}

#[test]
fn an_unanswered_mset_must_be_whole() {
    let mut case = Case::new().after(Kind::SetMany, error(DOUBTS[0]));
    case.expect("accepted");
    for (place, verdict) in ["not strictly", "not strictly", "accepted"].into_iter().enumerate() {
        case.cells[keys::register_of(place)] = 1;
        case.expect(verdict);
    }
}

#[test]
fn a_token_is_always_in_one_list() {
    for (found, verdict) in [(&[1][..], "accepted"), (&[], "misses the token"), (&[1, 1], "twice")] {
        let case = Case::new().after(Kind::PushToken, Value::Integer(1));
        Case { tokens: vec![1], ..case }
            .after(Kind::ReadTokens, Value::Array(vec![list(found)]))
            .expect(verdict);
    }
}

#[test]
fn a_job_is_delivered_once() {
    for (reply, left, verdict) in [
        (list(&[0, 1]), vec![], "accepted"),
        (list(&[0, 1]), vec![1], "twice"),
        (error(DOUBTS[0]), vec![], "accepted"),
        (error("TRYAGAIN"), vec![], "are lost"),
        (Value::Null(NullKind::Array), vec![1], "has not found"),
    ] {
        let case = Case::new().after(Kind::PushJob, Value::Integer(1)).after(Kind::PopJob, reply);
        Case { jobs: left, ..case }.expect(verdict);
    }
}

#[test]
fn other_errors_are_unexpected() {
    for reply in [error("ERR syntax error"), error("MOVED 1 10.0.0.1:6379"), Value::Array(vec![error("OOM")])]
    {
        assert!(Case::new().request(Kind::SetMany, reply).is_err());
    }
}
