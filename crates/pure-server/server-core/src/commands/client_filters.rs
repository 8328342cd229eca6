//! The filters of CLIENT LIST and CLIENT KILL. Source of the filters: Valkey 9.1.
//! The errors for ids differ between the two commands, as in Redis.

use crate::client_line::ClientType;
use crate::{ClientCore, ClientKind, Session};
use shoal_acl::UserId;
use shoal_protocol::number::parse_i64;
use shoal_protocol::{Arguments, ErrorReply, errors};
use shoal_state_machine::Now;

/// The letters of [`Session::flag_letters`].
const FLAG_LETTERS: &[u8] = b"SOMPxbtRBdcAUreTIN";

/// A property of a client.
enum Property {
    Ids(Vec<i64>),
    Type(ClientType),
    Address(Vec<u8>),
    LocalAddress(Vec<u8>),
    /// The address without the port.
    Host(Vec<u8>),
    User(UserId),
    Name(Vec<u8>),
    LibraryName(Vec<u8>),
    LibraryVersion(Vec<u8>),
    /// All these letters.
    Flags(Vec<u8>),
    /// All these letters of capabilities. `r` is the only one.
    Capabilities(Vec<u8>),
    Database(usize),
    /// At least this number of seconds.
    IdleSeconds(u64),
    /// At least this number of seconds.
    AgeSeconds(u64),
}

impl Property {
    /// Reads the value of an option. Returns `None` for an unknown option.
    fn take(
        option: &[u8],
        arguments: &mut Arguments<'_>,
        invalid_id: ErrorReply,
        core: &ClientCore,
    ) -> Result<Option<Self>, ErrorReply> {
        Ok(Some(match option {
            b"id" => Self::Ids(take_ids(arguments, invalid_id)?),
            b"type" => {
                let word = arguments.take()?;
                let found = ClientType::parse(word);
                Self::Type(
                    found.ok_or_else(|| ErrorReply::with_words("ERR Unknown client type '{}'", &[word]))?,
                )
            }
            b"addr" => Self::Address(arguments.take()?.to_vec()),
            b"laddr" => Self::LocalAddress(arguments.take()?.to_vec()),
            b"ip" => Self::Host(arguments.take()?.to_vec()),
            b"user" => {
                let name = arguments.take()?;
                let user = core.users.find(name);
                Self::User(user.ok_or_else(|| ErrorReply::with_words("ERR No such user '{}'", &[name]))?)
            }
            b"name" => Self::Name(arguments.take()?.to_vec()),
            b"lib-name" => Self::LibraryName(arguments.take()?.to_vec()),
            b"lib-ver" => Self::LibraryVersion(arguments.take()?.to_vec()),
            b"flags" => {
                let flags = arguments.take()?;
                if !flags.iter().all(|letter| FLAG_LETTERS.contains(letter)) {
                    let text = "ERR Unknown flags found in the provided filter: {}";
                    return Err(ErrorReply::with_words(text, &[flags]));
                }
                Self::Flags(flags.to_vec())
            }
            b"capa" => {
                let letters = arguments.take()?;
                if letters.iter().any(|letter| *letter != b'r') {
                    let text = "ERR Unknown capa found in the provided filter: {}";
                    return Err(ErrorReply::with_words(text, &[letters]));
                }
                Self::Capabilities(letters.to_vec())
            }
            b"db" => {
                let databases = core.config.databases.max(core.config.database_count());
                let database = u32::try_from(take_number(arguments, "DB")?).ok();
                let text = || format!("ERR DB number should be between 0 and {}", databases - 1);
                let database = database.filter(|database| *database < databases);
                Self::Database(database.ok_or_else(|| ErrorReply::from(text()))? as usize)
            }
            b"idle" => Self::IdleSeconds(take_positive(arguments, "idle")?),
            b"maxage" => Self::AgeSeconds(take_positive(arguments, "maxage")?),
            _ => return Ok(None),
        }))
    }

    fn fits(&self, session: &Session, now: Now) -> bool {
        let identity = &session.identity;
        let seconds = |since| now.monotonic.ms_since(since) / 1000;
        match self {
            Self::Ids(ids) => ids.contains(&session.id.cast_signed()),
            Self::Type(wanted) => ClientType::of(session) == *wanted,
            Self::Address(address) => identity.address.as_bytes() == address,
            Self::LocalAddress(address) => identity.local_address.as_bytes() == address,
            Self::Host(host) => {
                let own = identity.address.rsplit_once(':').map_or("", |(host, _)| host);
                own.trim_matches(['[', ']']).as_bytes() == host
            }
            Self::User(user) => session.kind != ClientKind::Primary && session.user == *user,
            Self::Name(name) => session.name == *name,
            Self::LibraryName(name) => session.library.name == *name,
            Self::LibraryVersion(version) => session.library.version == *version,
            Self::Flags(wanted) => {
                let flags = session.flag_letters();
                wanted.iter().all(|letter| flags.as_bytes().contains(letter))
            }
            Self::Capabilities(letters) => letters.is_empty() || session.choices.follows_redirects,
            Self::Database(database) => session.database == *database,
            Self::IdleSeconds(least) => seconds(session.last_input_at) >= *least,
            Self::AgeSeconds(least) => seconds(session.created_at.monotonic) >= *least,
        }
    }
}

/// Reads ids up to the next option, and at least one.
fn take_ids(arguments: &mut Arguments<'_>, invalid_id: ErrorReply) -> Result<Vec<i64>, ErrorReply> {
    let mut ids = Vec::new();
    while let Some(id) = arguments.peek().and_then(parse_i64) {
        ids.push(id);
        arguments.take()?;
    }
    if ids.is_empty() { Err(invalid_id) } else { Ok(ids) }
}

fn take_number(arguments: &mut Arguments<'_>, name: &str) -> Result<i64, ErrorReply> {
    let text = || ErrorReply::from(format!("ERR {name} is not an integer or out of range"));
    parse_i64(arguments.take()?).ok_or_else(text)
}

fn take_positive(arguments: &mut Arguments<'_>, name: &str) -> Result<u64, ErrorReply> {
    let number = u64::try_from(take_number(arguments, name)?).ok().filter(|number| *number > 0);
    number.ok_or_else(|| ErrorReply::from(format!("ERR {name} should be greater than 0")))
}

/// The filters of one command. A client must match all of them.
#[derive(Default)]
pub(super) struct Filters {
    /// The properties, and whether a client must have them. It must not have those of options with `NOT-`.
    properties: Vec<(Property, bool)>,
    /// `SKIPME`: whether the client that sent the command is left out.
    pub skip_me: Option<bool>,
}

impl Filters {
    /// Reads all options.
    ///
    /// # Errors
    /// An option is unknown, or its value is invalid. `invalid_id` is the error for a word after `ID` that is
    /// not a number, and `word_after_ids` for one after the numbers that is not an option, if `ID` is the
    /// first option.
    pub fn parse(
        mut arguments: Arguments<'_>,
        invalid_id: &ErrorReply,
        word_after_ids: &ErrorReply,
        core: &ClientCore,
    ) -> Result<Self, ErrorReply> {
        let mut filters = Self::default();
        while let Some(option) = arguments.take_optional() {
            let is_after_ids = matches!(filters.properties.as_slice(), [(Property::Ids(_), true)]);
            let not_an_option = if is_after_ids { word_after_ids.clone() } else { errors::SYNTAX };
            if arguments.is_empty() {
                return Err(not_an_option);
            }
            let option = option.to_ascii_lowercase();
            if option == b"skipme" {
                filters.skip_me =
                    Some(arguments.take_choice([("YES", true), ("NO", false)]).ok_or(errors::SYNTAX)?);
                continue;
            }
            let (name, is_wanted) = match option.strip_prefix(b"not-") {
                Some(b"idle" | b"maxage") => return Err(errors::SYNTAX),
                Some(name) => (name, false),
                None => (option.as_slice(), true),
            };
            let property = Property::take(name, &mut arguments, invalid_id.clone(), core)?;
            filters.properties.push((property.ok_or(not_an_option)?, is_wanted));
        }
        Ok(filters)
    }

    /// A filter for clients from this address.
    pub fn of_address(address: &[u8]) -> Self {
        Self { properties: vec![(Property::Address(address.to_vec()), true)], skip_me: Some(false) }
    }

    /// Whether a filter has an id that is not positive.
    pub fn has_invalid_id(&self) -> bool {
        self.properties
            .iter()
            .any(|(property, _)| matches!(property, Property::Ids(ids) if ids.iter().any(|id| *id <= 0)))
    }

    pub fn fit(&self, session: &Session, now: Now) -> bool {
        self.properties.iter().all(|(property, is_wanted)| property.fits(session, now) == *is_wanted)
    }
}
