//! The tests of functions. They change the functions of the server, so they run only if `-t` names them.

use super::Benchmark;
use super::server::open;
use shoal_protocol::value::encode_request;
use shoal_terminal::exit::{Outcome, fail};

/// The names for `-t`.
pub(super) const NAMES: [&str; 2] = ["function_load", "fcall"];

impl Benchmark {
    /// Runs those tests that are chosen.
    pub(super) fn run_function_tests(&self) -> Outcome {
        let options = &self.options;
        let is_chosen =
            |name| options.tests.as_ref().is_some_and(|names| names.iter().any(|other| other == name));
        let load =
            |count| vec!["FUNCTION".to_owned(), "LOAD".to_owned(), "REPLACE".to_owned(), library(count)];
        if is_chosen("function_load") {
            self.run_words("FUNCTION LOAD", &load(options.function_count))?;
        }
        if is_chosen("fcall") {
            for address in self.addresses() {
                let Some(mut connection) = open(&address, options)? else {
                    fail!("The function cannot be loaded");
                };
                match connection.call(&load(1)) {
                    Ok(reply) if !reply.is_error() => {}
                    Ok(reply) => fail!("Error from server: {}", reply.as_error().unwrap_or_default()),
                    Err(error) => fail!("Error: {error}"),
                }
            }
            let tag = if options.cluster { ":{tag}" } else { "" };
            let keys = (1..=options.function_keys).map(|number| format!("key{number}{tag}"));
            let words = ["FCALL".to_owned(), "function1".to_owned(), options.function_keys.to_string()];
            self.run_words("FCALL", &words.into_iter().chain(keys).collect::<Vec<_>>())?;
        }
        Ok(())
    }

    fn run_words(&self, title: &str, words: &[String]) -> Outcome {
        let mut request = Vec::new();
        encode_request(words, &mut request);
        self.run_test(title, &request, 1, self.options.data_length)
    }
}

/// A library with this number of functions, which do nothing.
fn library(count: u64) -> String {
    let functions = (1..=count)
        .map(|number| format!("redis.register_function('function{number}', function() return 0 end)\n"));
    format!("#!lua name=benchmark\n{}", functions.collect::<String>())
}
