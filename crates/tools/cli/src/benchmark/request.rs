//! The requests of the benchmark. These are the tests of the default suite, and templates with parts that
//! change for every request.

use shoal_protocol::value::encode_request;
use shoal_terminal::exit::{Outcome, fail};
use shoal_terminal::output::err;

/// A random number with the same length replaces this text.
const RANDOM_PLACEHOLDER: &[u8] = b"__rand_int__";
/// All texts that random numbers replace. Except for the first one, each text gets one number for a whole
/// request.
pub(super) const RANDOM_PLACEHOLDERS: [&[u8]; 10] = [
    RANDOM_PLACEHOLDER,
    b"__rand_1st__",
    b"__rand_2nd__",
    b"__rand_3rd__",
    b"__rand_4th__",
    b"__rand_5th__",
    b"__rand_6th__",
    b"__rand_7th__",
    b"__rand_8th__",
    b"__rand_9th__",
];
/// The tests that Redis 7.0 does not have. They run only if `-t` names them.
const OPTIONAL: [&str; 2] = ["mget", "xadd"];
/// In cluster mode, the hash tag of one of the node's slots replaces this text.
const HASH_TAG_PLACEHOLDER: &[u8] = b"{tag}";

/// A test of the default suite.
pub(super) struct Test {
    pub title: &'static str,
    /// The names of `-t` that select it.
    names: &'static [&'static str],
    /// The command. `TAG`, `DATA` and `SCORE` are replaced by the hash tag, the payload and a score.
    command: &'static str,
}

const fn test(title: &'static str, names: &'static [&'static str], command: &'static str) -> Test {
    Test { title, names, command }
}

/// The default suite, in its order. The first test is sent as an inline command.
pub(super) const SUITE: &[Test] = &[
    test("PING_INLINE", &["ping_inline", "ping"], ""),
    test("PING_MBULK", &["ping_mbulk", "ping"], "PING"),
    test("SET", &["set"], "SET keyTAG:__rand_int__ DATA"),
    test("GET", &["get"], "GET keyTAG:__rand_int__"),
    test("INCR", &["incr"], "INCR counterTAG:__rand_int__"),
    test("LPUSH", &["lpush"], "LPUSH mylistTAG DATA"),
    test("RPUSH", &["rpush"], "RPUSH mylistTAG DATA"),
    test("LPOP", &["lpop"], "LPOP mylistTAG"),
    test("RPOP", &["rpop"], "RPOP mylistTAG"),
    test("SADD", &["sadd"], "SADD mysetTAG element:__rand_int__"),
    test("HSET", &["hset"], "HSET myhashTAG element:__rand_int__ DATA"),
    test("SPOP", &["spop"], "SPOP mysetTAG"),
    test("ZADD", &["zadd"], "ZADD myzsetTAG SCORE element:__rand_int__"),
    test("ZPOPMIN", &["zpopmin"], "ZPOPMIN myzsetTAG"),
    test(
        "LPUSH (needed to benchmark LRANGE)",
        &["lrange", "lrange_100", "lrange_300", "lrange_500", "lrange_600"],
        "LPUSH mylistTAG DATA",
    ),
    test("LRANGE_100 (first 100 elements)", &["lrange", "lrange_100"], "LRANGE mylistTAG 0 99"),
    test("LRANGE_300 (first 300 elements)", &["lrange", "lrange_300"], "LRANGE mylistTAG 0 299"),
    test("LRANGE_500 (first 500 elements)", &["lrange", "lrange_500"], "LRANGE mylistTAG 0 499"),
    test("LRANGE_600 (first 600 elements)", &["lrange", "lrange_600"], "LRANGE mylistTAG 0 599"),
    test(
        "MSET (10 keys)",
        &["mset"],
        "MSET keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA \
         keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA \
         keyTAG:__rand_int__ DATA keyTAG:__rand_int__ DATA",
    ),
    test(
        "MGET (10 keys)",
        &["mget"],
        "MGET keyTAG:__rand_int__ keyTAG:__rand_int__ keyTAG:__rand_int__ keyTAG:__rand_int__ \
         keyTAG:__rand_int__ keyTAG:__rand_int__ keyTAG:__rand_int__ keyTAG:__rand_int__ \
         keyTAG:__rand_int__ keyTAG:__rand_int__",
    ),
    test("XADD", &["xadd"], "XADD mystreamTAG * myfield DATA"),
];

/// The names that `-t` accepts.
fn test_names() -> Vec<&'static str> {
    let mut names: Vec<&str> =
        SUITE.iter().flat_map(|test| test.names).chain(&super::functions::NAMES).copied().collect();
    names.sort_unstable();
    names.dedup();
    names
}

/// Warns of names in `-t` that belong to no test. It is an error if no test is left.
pub(super) fn check_tests(chosen: &[String]) -> Outcome {
    let known = test_names();
    if !chosen.iter().any(|name| known.contains(&name.as_str())) {
        fail!("Unknown test '{}'. The tests are: {}", chosen.join(","), known.join(", "));
    }
    for name in chosen.iter().filter(|name| !name.is_empty() && !known.contains(&name.as_str())) {
        err!("WARNING: The unknown test '{name}' is left out. The tests are: {}", known.join(", "));
    }
    Ok(())
}

impl Test {
    /// Whether the names of `-t` include this test. `None` selects the default suite.
    /// The names are in lower case.
    pub(super) fn is_selected(&self, names: Option<&[String]>) -> bool {
        self.names.iter().any(|name| {
            names.map_or(!OPTIONAL.contains(name), |names| names.iter().any(|other| other == name))
        })
    }

    /// The request in bytes.
    pub(super) fn request(&self, data: &[u8], in_cluster: bool, random_keys: bool) -> Vec<u8> {
        if self.command.is_empty() {
            return b"PING\r\n".to_vec();
        }
        let words: Vec<Vec<u8>> = self
            .command
            .split(' ')
            .map(|word| match word {
                "DATA" => data.to_vec(),
                "SCORE" => if random_keys { RANDOM_PLACEHOLDER } else { b"0".as_slice() }.to_vec(),
                word => word.replace("TAG", if in_cluster { ":{tag}" } else { "" }).into_bytes(),
            })
            .collect();
        let mut request = Vec::new();
        encode_request(&words, &mut request);
        request
    }
}

/// A batch of requests and the places in it that change.
#[derive(Clone, Debug)]
pub(super) struct Template {
    /// The commands that a new connection sends first, such as AUTH and SELECT.
    /// `prefix_replies` is the number of their replies.
    pub prefix: Vec<u8>,
    pub prefix_replies: u32,
    /// The requests of the batch.
    pub body: Vec<u8>,
    /// The offsets of the random numbers. With the index of its placeholder, a number is new.
    /// Otherwise it repeats the last one.
    random_offsets: Vec<(usize, Option<usize>)>,
    /// The offsets of the three-byte hash tags in the body.
    hash_tag_offsets: Vec<usize>,
}

impl Template {
    /// Creates a batch with `pipeline` copies of the request.
    pub(super) fn new(request: &[u8], pipeline: u32, random_keys: bool, in_cluster: bool) -> Self {
        let body = request.repeat(pipeline as usize);
        let find = |wanted: bool, placeholder: &[u8]| -> Vec<usize> {
            if wanted { memchr::memmem::find_iter(&body, placeholder).collect() } else { Vec::new() }
        };
        let mut random_offsets = Vec::new();
        for (index, placeholder) in RANDOM_PLACEHOLDERS.into_iter().enumerate() {
            let mut last_copy = None;
            for offset in find(random_keys, placeholder) {
                let copy = offset / request.len();
                let is_new = last_copy.replace(copy) != Some(copy) || placeholder == RANDOM_PLACEHOLDER;
                random_offsets.push((offset, is_new.then_some(index)));
            }
        }
        let hash_tag_offsets: Vec<usize> =
            find(in_cluster, HASH_TAG_PLACEHOLDER).iter().map(|offset| offset + 1).collect();
        Self { prefix: Vec::new(), prefix_replies: 0, body, random_offsets, hash_tag_offsets }
    }

    /// Adds a command to what a new connection sends first.
    pub(super) fn push_prefix(&mut self, words: &[&[u8]]) {
        encode_request(words, &mut self.prefix);
        self.prefix_replies += 1;
    }

    /// Whether requests name a slot.
    pub(super) fn has_hash_tags(&self) -> bool {
        !self.hash_tag_offsets.is_empty()
    }

    /// Puts the next numbers into a copy of the body.
    pub(super) fn randomize(&self, body: &mut [u8], mut next: impl FnMut(usize) -> u64) {
        let mut last = 0;
        for &(offset, placeholder) in &self.random_offsets {
            last = placeholder.map_or(last, &mut next);
            let mut number = last;
            for digit in body[offset..offset + RANDOM_PLACEHOLDER.len()].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
    }

    /// Puts a hash tag into a copy of the body.
    pub(super) fn set_hash_tag(&self, body: &mut [u8], hash_tag: [u8; 3]) {
        for &offset in &self.hash_tag_offsets {
            body[offset..offset + hash_tag.len()].copy_from_slice(&hash_tag);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find(title: &str) -> &'static Test {
        SUITE.iter().find(|test| test.title == title).unwrap()
    }

    #[test]
    fn names_select_tests() {
        let names = ["ping".to_owned(), "lrange_300".to_owned()];
        let selected: Vec<_> =
            SUITE.iter().filter(|test| test.is_selected(Some(&names))).map(|test| test.title).collect();
        assert_eq!(
            selected,
            [
                "PING_INLINE",
                "PING_MBULK",
                "LPUSH (needed to benchmark LRANGE)",
                "LRANGE_300 (first 300 elements)"
            ]
        );
        let left_out = SUITE.iter().filter(|test| !test.is_selected(None));
        assert_eq!(left_out.map(|test| test.title).collect::<Vec<_>>(), ["MGET (10 keys)", "XADD"]);
        assert_eq!(check_tests(&names), Ok(()));
        assert_eq!(check_tests(&["get", "gett", ""].map(str::to_owned)), Ok(()));
        assert!(check_tests(&["gett", ""].map(str::to_owned)).is_err());
    }

    #[test]
    fn places_are_filled_in() {
        let request = find("SET").request(b"xyz", true, true);
        let template = Template::new(&request, 2, true, true);
        let mut body = template.body.clone();
        template.randomize(&mut body, |_| 0);
        template.set_hash_tag(&mut body, *b"abc");
        let one = b"*3\r\n$3\r\nSET\r\n$22\r\nkey:{abc}:000000000000\r\n$3\r\nxyz\r\n";
        assert_eq!(body, one.repeat(2));
        let mut body = template.body.clone();
        let mut random = fastrand::Rng::with_seed(1);
        template.randomize(&mut body, |_| random.u64(..1_000_000));
        let digits = &body[template.random_offsets[0].0..][..12];
        assert!(digits.starts_with(b"000000") && digits.iter().all(u8::is_ascii_digit));
    }

    #[test]
    fn without_random_keys_the_placeholder_stays() {
        let template = Template::new(&find("GET").request(b"", false, false), 1, false, false);
        assert!(template.random_offsets.is_empty() && !template.has_hash_tags());
        assert!(String::from_utf8_lossy(&template.body).contains("key:__rand_int__"));
        assert!(String::from_utf8_lossy(&find("ZADD").request(b"", false, false)).contains("\r\n0\r\n"));
    }
}
