//! XADD and XTRIM.

use super::delete;
use super::idempotence::{self, Sender};
use super::ids::{self, WantedId};
use crate::commands::{reply_null, reply_zero};
use crate::context::{Change, Editor, EventClass, KeyContext};
use crate::database::Found;
use crate::types::stream::{AppendError, References, Stream, StreamId, Trim, TrimTo};
use shoal_protocol::request::Request;
use shoal_protocol::{Arguments, ErrorReply, Outcome, OwnedRequest, errors, number};

const TWO_STRATEGIES: ErrorReply =
    ErrorReply::new("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
const NEGATIVE_LENGTH: ErrorReply = ErrorReply::new("ERR The MAXLEN argument must be >= 0.");
const NEGATIVE_LIMIT: ErrorReply = ErrorReply::new("ERR The LIMIT argument must be >= 0.");
const LIMIT_WITHOUT_STRATEGY: ErrorReply =
    ErrorReply::new("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
const LIMIT_OF_EXACT: ErrorReply =
    ErrorReply::new("ERR syntax error, LIMIT cannot be used without the special ~ option");
const NO_STRATEGY: ErrorReply =
    ErrorReply::new("ERR syntax error, XTRIM must be called with a trimming strategy");
const ID_ZERO: ErrorReply = ErrorReply::new("ERR The ID specified in XADD must be greater than 0-0");
const ID_TOO_SMALL: ErrorReply =
    ErrorReply::new("ERR The ID specified in XADD is equal or smaller than the target stream top item");
const IDS_EXHAUSTED: ErrorReply =
    ErrorReply::new("ERR The stream has exhausted the last possible ID, unable to add more items");
const TWO_SENDERS: ErrorReply = ErrorReply::new("ERR syntax error, IDMP/IDMPAUTO specified multiple times");
const SENDER_WITH_ID: ErrorReply =
    ErrorReply::new("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
const TOO_LARGE: ErrorReply = ErrorReply::new("ERR Elements are too large to be stored");

/// The number of fields and values that need no allocation.
const FEW_WORDS: usize = 16;
/// The position of the first option in XADD and XTRIM.
const FIRST_OPTION: usize = 2;

/// The trimming option of a command.
#[derive(Clone, Copy, Debug)]
struct TrimOption {
    trim: Trim,
    references: References,
    /// The position of the word with the length or id.
    position: usize,
}

/// The options after the key.
#[derive(Debug, Default)]
struct Options<'q> {
    sender: Option<Sender<'q>>,
    no_create: bool,
    trim: Option<TrimOption>,
    limit: Option<u64>,
    references: Option<References>,
    id: Option<IdArgument>,
}

/// The id that XADD requests for its entry.
#[derive(Clone, Copy, Debug)]
struct IdArgument {
    wanted: WantedId,
    /// The position of the id in the request.
    position: usize,
}

impl<'q> Options<'q> {
    fn parse(context: &KeyContext<'_, '_>, request: Request<'q>, adds: bool) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        let mut position = FIRST_OPTION;
        while position < request.len() {
            let word = request.argument(position);
            let has_more = position + 1 < request.len();
            let is = |name: &str| word.eq_ignore_ascii_case(name.as_bytes());
            // Ids begin with `*` or a digit. No option does.
            if adds && matches!(word.first(), Some(b'*' | b'0'..=b'9')) {
                options.id = Some(IdArgument { wanted: WantedId::parse(word)?, position });
                break;
            } else if has_more && (is("MAXLEN") || is("MINID")) {
                position = options.take_strategy(request, position, is("MAXLEN"))?;
            } else if has_more && is("LIMIT") {
                position += 1;
                let limit = number::parse_i64(request.argument(position)).ok_or(errors::NOT_AN_INTEGER)?;
                options.limit = Some(u64::try_from(limit).map_err(|_| NEGATIVE_LIMIT)?);
            } else if adds && is("NOMKSTREAM") {
                options.no_create = true;
            } else if adds && (has_more && is("IDMPAUTO") || position + 2 < request.len() && is("IDMP")) {
                if options.sender.is_some() {
                    return Err(TWO_SENDERS);
                }
                let message = is("IDMP").then(|| request.argument(position + 2));
                options.sender = Some(Sender::new(request.argument(position + 1), message)?);
                position += 1 + usize::from(message.is_some());
            } else if options.references.is_none() && delete::references(word).is_some() {
                options.references = delete::references(word);
            } else if adds {
                options.id = Some(IdArgument { wanted: WantedId::parse(word)?, position });
                break;
            } else {
                return Err(errors::SYNTAX);
            }
            position += 1;
        }
        // The primary sends the id that it has chosen.
        if options.sender.is_some()
            && !context.access.from_primary
            && options.id.is_some_and(|id| id.wanted != WantedId::Any)
        {
            return Err(SENDER_WITH_ID);
        }
        options.settle_limit(context, adds)?;
        Ok(options)
    }

    /// Reads MAXLEN or MINID. Returns the position of its last word.
    fn take_strategy(
        &mut self,
        request: Request<'_>,
        position: usize,
        by_length: bool,
    ) -> Result<usize, ErrorReply> {
        if self.trim.is_some() {
            return Err(TWO_STRATEGIES);
        }
        let mut position = position + 1;
        let mut by_node = false;
        if position + 1 < request.len() && matches!(request.argument(position), b"~" | b"=") {
            by_node = request.argument(position) == b"~";
            position += 1;
        }
        let word = request.argument(position);
        let to = if by_length {
            let length = number::parse_i64(word).ok_or(errors::NOT_AN_INTEGER)?;
            TrimTo::Length(u64::try_from(length).map_err(|_| NEGATIVE_LENGTH)?)
        } else {
            TrimTo::Id(ids::strict(word)?)
        };
        let trim = Trim { to, by_node, limit: 0 };
        self.trim = Some(TrimOption { trim, references: References::default(), position });
        Ok(position)
    }

    fn settle_limit(&mut self, context: &KeyContext<'_, '_>, adds: bool) -> Result<(), ErrorReply> {
        /// The default limit for one trimming, as a number of nodes.
        const NODES: u64 = 100;
        /// The default limit for one trimming in entries, if nodes have no size limit.
        /// `MAX` is the limit if nodes are large.
        const UNLIMITED_NODES: u64 = 10_000;
        const MAX: u64 = 1_000_000;
        let Some(option) = &mut self.trim else {
            return match self.limit {
                Some(limit) if limit > 0 => Err(LIMIT_WITHOUT_STRATEGY),
                _ if !adds => Err(NO_STRATEGY),
                Some(_) if !context.access.from_primary => Err(LIMIT_OF_EXACT),
                _ => Ok(()),
            };
        };
        option.references = self.references.unwrap_or_default();
        if context.access.from_primary {
            // The primary sends exact trimming, so no limit applies.
            return Ok(());
        }
        option.trim.limit = match self.limit {
            Some(_) if !option.trim.by_node => return Err(LIMIT_OF_EXACT),
            Some(limit) => limit,
            None if !option.trim.by_node => 0,
            None => match context.options.limits.stream_node_max_entries as u64 {
                0 => UNLIMITED_NODES,
                entries => entries.saturating_mul(NODES).min(MAX),
            },
        };
        Ok(())
    }
}

pub(crate) fn xadd(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let request = arguments.request();
    let options = Options::parse(context, request, true)?;
    let id = options.id.ok_or_else(|| errors::wrong_arity("xadd"))?;
    let mut few;
    let many: Vec<&[u8]>;
    let all = (id.position + 1..request.len()).map(|position| request.argument(position));
    let words = if all.len() <= FEW_WORDS {
        let count = all.len();
        few = [&[][..]; FEW_WORDS];
        few.iter_mut().zip(all).for_each(|(slot, word)| *slot = word);
        &few[..count]
    } else {
        many = all.collect();
        &many[..]
    };
    if words.is_empty() || !words.len().is_multiple_of(2) {
        return Err(errors::wrong_arity("xadd"));
    }
    if id.wanted == WantedId::Exactly(StreamId::MIN) {
        return Err(ID_ZERO);
    }
    let key = request.argument(1);
    let found = context.find_collection_for_write::<Stream>(key)?;
    if found.is_none() && options.no_create {
        return reply_null(context);
    }
    let digest;
    let record = match options.sender {
        None => None,
        Some(Sender { producer, message: Some(message) }) => Some((producer, message)),
        Some(Sender { producer, message: None }) => {
            digest = idempotence::content_digest(words);
            Some((producer, &digest[..]))
        }
    };
    if let Some(found) = found
        && let Some((producer, message)) = record
        && id.wanted == WantedId::Any
    {
        let known = idempotence::recognise(context, found, key, producer, message)?;
        // A primary of Redis sends `*` only for a message that it has recognised.
        if known.is_some() || context.access.from_primary {
            context.reply.or_null(known, |reply, id| reply.bulk(&id.text()));
            return Ok(());
        }
    }
    add(context, found, request, id, words, options.trim, record)
}

/// Adds an entry, records its message, trims the stream, and replies with the id.
fn add(
    context: &mut KeyContext<'_, '_>,
    found: Option<Found>,
    request: Request<'_>,
    id_argument: IdArgument,
    words: &[&[u8]],
    trim: Option<TrimOption>,
    record: Option<(&[u8], &[u8])>,
) -> Outcome {
    let IdArgument { wanted, position: id_position } = id_argument;
    let key = request.argument(1);
    let is_new_key = found.is_none();
    let now_ms = context.now.unix_ms();
    let store_options = context.options;
    let change = Change::new(EventClass::Stream, "xadd");
    let mut id = StreamId::MIN;
    let found = match found {
        Some(found) => {
            context.edit(found, key, |stream, _| {
                id = append(stream, wanted, words, now_ms, store_options)?;
                Ok(change)
            })?;
            found
        }
        None => {
            let mut stream = Stream::default();
            id = append(&mut stream, wanted, words, now_ms, store_options)?;
            context.store(None, key, stream.into(), None, change)
        }
    };
    if let Some((producer, message)) = record
        && idempotence::remember(context, found, key, producer, message, id)?
    {
        idempotence::propagate_window(context, key, is_new_key);
    }
    let id_text = id.text();
    context.reply.bulk(&id_text);
    let mut kept = None;
    if let Some(option) = trim {
        let mut removed = None;
        context.edit(found, key, |stream: &mut Stream, _| {
            let trimmed;
            (trimmed, removed) = stream.trim(option.trim, option.references);
            kept = what_is_kept(stream, option, request);
            // The addition has already counted, and has informed the observers.
            Ok(Change::new(EventClass::Stream, "xtrim").times(trimmed as usize).counted_as(0).unobserved())
        })?;
        context.discard_removed(removed);
    }
    let is_made = !matches!(wanted, WantedId::Exactly(_));
    if !context.effects.skip_propagation && (is_made || kept.is_some() || record.is_some()) {
        let id = is_made.then_some((id_position, &*id_text));
        propagate_rewritten(context, request, kept.as_ref(), id);
    }
    Ok(())
}

fn append(
    stream: &mut Stream,
    wanted: WantedId,
    words: &[&[u8]],
    now_ms: u64,
    options: &crate::StoreOptions,
) -> Result<StreamId, ErrorReply> {
    let last_id = stream.log().last_id();
    if last_id == StreamId::MAX {
        return Err(IDS_EXHAUSTED);
    }
    let id = match wanted {
        WantedId::Any if now_ms > last_id.ms => StreamId::new(now_ms, 0),
        WantedId::Any => last_id.next().ok_or(ID_TOO_SMALL)?,
        WantedId::At(ms) if ms == last_id.ms => {
            StreamId::new(ms, last_id.sequence.checked_add(1).ok_or(ID_TOO_SMALL)?)
        }
        WantedId::At(ms) => StreamId::new(ms, 0),
        WantedId::Exactly(id) => id,
    };
    match stream.log_mut().append(id, words, &options.limits) {
        Ok(()) => Ok(id),
        Err(AppendError::IdTooSmall) => Err(ID_TOO_SMALL),
        Err(AppendError::TooLarge) => Err(TOO_LARGE),
    }
}

pub(crate) fn xtrim(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    let request = arguments.request();
    let options = Options::parse(context, request, false)?;
    let key = request.argument(1);
    let found = context.find_collection_for_write::<Stream>(key)?;
    let Some(found) = found else { return reply_zero(context) };
    let Some(option) = options.trim else { return reply_zero(context) };
    let mut kept = None;
    let mut removed = None;
    context.edit(found, key, |stream: &mut Stream, Editor { reply, .. }| {
        let trimmed;
        (trimmed, removed) = stream.trim(option.trim, option.references);
        if trimmed > 0 {
            kept = what_is_kept(stream, option, request);
        }
        reply.integer(trimmed as i64);
        Ok(Change::new(EventClass::Stream, "xtrim").times(trimmed as usize))
    })?;
    context.discard_removed(removed);
    if kept.is_some() && !context.effects.skip_propagation {
        propagate_rewritten(context, request, kept.as_ref(), None);
    }
    Ok(())
}

/// The position of a word, and its replacement.
type Rewritten = (usize, Vec<u8>);

/// Returns the threshold with which exact trimming gives the same result.
/// `None` if the request has exact trimming.
fn what_is_kept(stream: &Stream, option: TrimOption, request: Request<'_>) -> Option<Rewritten> {
    let kept = match option.trim.to {
        _ if !option.trim.by_node => return None,
        // The trimming was exact, because every entry was checked.
        _ if option.references != References::Keep => request.argument(option.position).to_vec(),
        TrimTo::Length(_) => stream.log().len().to_string().into_bytes(),
        TrimTo::Id(_) => stream.log().first_kept_id().text().to_vec(),
    };
    Some((option.position, kept))
}

/// Propagates the request with exact trimming and the actual id of the entry.
fn propagate_rewritten(
    context: &mut KeyContext<'_, '_>,
    request: Request<'_>,
    kept: Option<&Rewritten>,
    id: Option<(usize, &[u8])>,
) {
    /// The room for an ID and a limit, which can be longer than the words that they replace.
    const NEW_WORDS_BYTES: usize = 84;
    let copied = (0..request.len()).filter(|position| request.shared(*position).is_none());
    let copied_bytes: usize = copied.map(|position| request.argument(position).len()).sum();
    let mut rewritten = OwnedRequest::with_capacity(request.len(), copied_bytes + NEW_WORDS_BYTES);
    for position in 0..request.len() {
        match (kept, id) {
            (Some((at, word)), _) if *at == position => rewritten.push(word),
            (Some((at, _)), _) if *at == position + 1 => rewritten.push(b"="),
            (_, Some((at, word))) if at == position => rewritten.push(word),
            _ => rewritten.push_from(request, position),
        }
    }
    context.propagate_request_instead(rewritten);
}
