//! The commands of the command line. A `;` separates them, and a number before a command repeats it.

use crate::text::lossy;
use shoal_protocol::value::encode_request;
use shoal_terminal::exit::{Outcome, fail};

/// The value of `-d` replaces this text.
const DATA_PLACEHOLDER: &[u8] = b"__data__";
/// The maximum number of commands in a sequence.
const COMMANDS_MAX: u32 = 100_000;

/// Returns the requests and their number. `last` is one more argument of the last command, and is taken as it
/// is.
///
/// # Errors
/// The words have no command, or too many. The error has been printed.
pub(super) fn encode(words: &[Vec<u8>], data: &[u8], mut last: Option<Vec<u8>>) -> Outcome<(Vec<u8>, u32)> {
    let mut requests = Vec::new();
    let mut count = 0_u32;
    let mut commands = words.split(|word| word == b";").filter(|words| !words.is_empty()).peekable();
    while let Some(words) = commands.next() {
        let (repeat, words) =
            lossy(&words[0]).parse().map_or((1, words), |repeat: u32| (repeat, &words[1..]));
        if words.is_empty() {
            fail!("A command must follow the number {repeat}. The option -n sets the number of requests.");
        }
        count = count.saturating_add(repeat);
        if count > COMMANDS_MAX {
            fail!(
                "A sequence can have at most {COMMANDS_MAX} commands. The option -n sets the number of requests."
            );
        }
        let mut words: Vec<Vec<u8>> = words.iter().map(|word| with_data(word, data)).collect();
        words.extend(last.take_if(|_| commands.peek().is_none()));
        (0..repeat).for_each(|_| encode_request(&words, &mut requests));
    }
    if count == 0 {
        fail!("The command line has no command to send.");
    }
    Ok((requests, count))
}

fn with_data(mut word: &[u8], data: &[u8]) -> Vec<u8> {
    let mut filled = Vec::new();
    while let Some(at) = memchr::memmem::find(word, DATA_PLACEHOLDER) {
        filled.extend_from_slice(&word[..at]);
        filled.extend_from_slice(data);
        word = &word[at + DATA_PLACEHOLDER.len()..];
    }
    filled.extend_from_slice(word);
    filled
}
