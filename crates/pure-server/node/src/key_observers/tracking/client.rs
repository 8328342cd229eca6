//! The tracking settings of one client, as `CLIENT TRACKING` sets them.

use shoal_protocol::{ErrorReply, errors};
use shoal_server_core::{Handle, TrackingSummary};
use std::collections::BTreeSet;

/// The client that receives the messages instead of the client that tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Redirect {
    pub id: u64,
    /// The position of the client in the table of clients when tracking began.
    pub handle: Handle,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TrackingOptions {
    pub redirect: Option<Redirect>,
    pub prefixes: Vec<Vec<u8>>,
    /// `BCAST`
    pub broadcast: bool,
    /// `OPTIN`
    pub opt_in: bool,
    /// `OPTOUT`
    pub opt_out: bool,
    /// `NOLOOP`
    pub no_loop: bool,
}

/// The keys that a client tracks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Reads,
    /// The keys that it reads after `CLIENT CACHING YES`.
    OptIn,
    /// The keys that it reads, except after `CLIENT CACHING NO`.
    OptOut,
    /// All keys with the prefixes of the client.
    Broadcast,
}

#[derive(Clone, Debug)]
pub(crate) struct TrackingClient {
    pub(super) id: u64,
    pub(super) redirect: Option<Redirect>,
    pub(super) no_loop: bool,
    pub(super) is_redirect_broken: bool,
    prefixes: BTreeSet<Vec<u8>>,
    mode: Mode,
    /// `CLIENT CACHING` was called. It applies to the next command or transaction.
    has_caching_word: bool,
}

impl TrackingClient {
    /// The settings of a client after `CLIENT TRACKING ON`.
    /// `current` has the previous settings, if the client already tracks keys.
    ///
    /// # Errors
    /// The options contradict each other or the current settings.
    pub(super) fn new(id: u64, options: TrackingOptions, current: Option<&Self>) -> Result<Self, ErrorReply> {
        check_modes(&options, current.map(|current| current.mode))?;
        let mut prefixes = current.map(|current| current.prefixes.clone()).unwrap_or_default();
        if options.broadcast {
            check_prefixes(&options.prefixes, &prefixes)?;
            let is_for_all = options.prefixes.is_empty();
            prefixes.extend(options.prefixes);
            prefixes.extend(is_for_all.then(Vec::new));
        }
        let mode = match (options.broadcast, options.opt_in, options.opt_out) {
            (true, ..) => Mode::Broadcast,
            (_, true, _) => Mode::OptIn,
            (_, _, true) => Mode::OptOut,
            _ => Mode::Reads,
        };
        Ok(Self {
            id,
            redirect: options.redirect,
            no_loop: options.no_loop,
            is_redirect_broken: false,
            prefixes,
            mode,
            has_caching_word: current.is_some_and(|current| current.has_caching_word),
        })
    }

    /// Whether the client tracks prefixes instead of the keys that it reads.
    pub(super) fn is_broadcast(&self) -> bool {
        self.mode == Mode::Broadcast
    }

    /// Whether the keys of a read that runs now are remembered.
    pub(super) fn tracks_reads(&self) -> bool {
        match self.mode {
            Mode::Reads => true,
            Mode::OptIn => self.has_caching_word,
            Mode::OptOut => !self.has_caching_word,
            Mode::Broadcast => false,
        }
    }

    /// `CLIENT CACHING YES` or `NO`.
    ///
    /// # Errors
    /// The word does not fit the mode.
    pub(super) fn take_caching_word(&mut self, word: &[u8]) -> Result<(), ErrorReply> {
        let is = |other: &str| word.eq_ignore_ascii_case(other.as_bytes());
        self.has_caching_word = match self.mode {
            Mode::OptIn if is("yes") => true,
            Mode::OptOut if is("no") => true,
            _ if is("yes") => return Err(YES_WITHOUT_OPT_IN),
            _ if is("no") => return Err(NO_WITHOUT_OPT_OUT),
            _ => return Err(errors::SYNTAX),
        };
        Ok(())
    }

    /// The command or transaction that `CLIENT CACHING` applied to has ended.
    pub(super) fn end_client_caching(&mut self) {
        self.has_caching_word = false;
    }

    /// The words of the field `flags` of `CLIENT TRACKINGINFO`.
    pub(crate) fn flags(&self) -> Vec<&'static str> {
        let words = [
            (true, "on"),
            (self.mode == Mode::Broadcast, "bcast"),
            (self.mode == Mode::OptIn, "optin"),
            (self.mode == Mode::OptIn && self.has_caching_word, "caching-yes"),
            (self.mode == Mode::OptOut, "optout"),
            (self.mode == Mode::OptOut && self.has_caching_word, "caching-no"),
            (self.no_loop, "noloop"),
            (self.is_redirect_broken, "broken_redirect"),
        ];
        words.into_iter().filter(|(is_set, _)| *is_set).map(|(_, word)| word).collect()
    }

    /// The settings as `CLIENT LIST` shows them.
    pub(super) fn summary(&self) -> TrackingSummary {
        let letters = match (self.is_redirect_broken, self.is_broadcast()) {
            (false, false) => "t",
            (true, false) => "tR",
            (false, true) => "tB",
            (true, true) => "tRB",
        };
        TrackingSummary { letters, redirect_id: self.redirect_id().cast_signed() }
    }

    /// The id of the client that receives the messages instead of this one, or 0.
    pub(crate) fn redirect_id(&self) -> u64 {
        self.redirect.map_or(0, |redirect| redirect.id)
    }

    /// The prefixes of a client in broadcast mode, in order.
    pub(crate) fn prefixes(&self) -> &BTreeSet<Vec<u8>> {
        &self.prefixes
    }
}

const YES_WITHOUT_OPT_IN: ErrorReply =
    ErrorReply::new("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
const NO_WITHOUT_OPT_OUT: ErrorReply =
    ErrorReply::new("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");

/// Checks that the modes do not contradict each other. The order of the checks is the same as in Redis.
fn check_modes(options: &TrackingOptions, current: Option<Mode>) -> Result<(), ErrorReply> {
    let TrackingOptions { broadcast, opt_in, opt_out, .. } = *options;
    let switches_broadcast = current.is_some_and(|mode| (mode == Mode::Broadcast) != broadcast);
    let switches_option = opt_in && current == Some(Mode::OptOut) || opt_out && current == Some(Mode::OptIn);
    let text = if !broadcast && !options.prefixes.is_empty() {
        "ERR PREFIX option requires BCAST mode to be enabled"
    } else if switches_broadcast {
        "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it \
         with a different mode."
    } else if broadcast && (opt_in || opt_out) {
        "ERR OPTIN and OPTOUT are not compatible with BCAST"
    } else if opt_in && opt_out {
        "ERR You can't specify both OPTIN mode and OPTOUT mode"
    } else if switches_option {
        "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it \
         with a different mode."
    } else {
        return Ok(());
    };
    Err(ErrorReply::new(text))
}

/// Checks that no prefix of a client begins with another one. Otherwise the client would receive a key twice.
fn check_prefixes(new: &[Vec<u8>], existing: &BTreeSet<Vec<u8>>) -> Result<(), ErrorReply> {
    let overlap = |prefix: &[u8], kind: &str, other: &[u8]| {
        ErrorReply::with_words(
            "ERR Prefix '{}' overlaps with {} prefix '{}'. Prefixes for a single client must not overlap.",
            &[prefix, kind.as_bytes(), other],
        )
    };
    for (index, prefix) in new.iter().enumerate() {
        let overlaps = |other: &&Vec<u8>| other.starts_with(prefix) || prefix.starts_with(other);
        if let Some(other) = existing.iter().find(overlaps) {
            return Err(overlap(prefix, "an existing", other));
        }
        if let Some(other) = new[index + 1..].iter().find(overlaps) {
            return Err(overlap(prefix, "another provided", other));
        }
    }
    Ok(())
}
