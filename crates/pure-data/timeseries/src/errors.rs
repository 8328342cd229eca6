//! The error texts. Those of queries are in `shoal_protocol::join::series`.

use shoal_protocol::ErrorReply;

macro_rules! errors {
    ($($name:ident = $text:literal;)*) => {
        $(pub(crate) const $name: ErrorReply = ErrorReply::new($text);)*
    };
}

// The texts of Redis.
errors! {
    NO_KEY = "ERR TSDB: the key does not exist";
    KEY_EXISTS = "ERR TSDB: key already exists";
    NOT_A_SERIES = "ERR TSDB: the key is not a TSDB key";
    WRONG_TYPE = "ERR WRONGTYPE Operation against a key holding the wrong kind of value";
    BAD_TIME = "ERR TSDB: invalid timestamp";
    NEGATIVE_TIME = "ERR TSDB: invalid timestamp, must be a nonnegative integer";
    BAD_VALUE = "ERR TSDB: invalid value";
    BAD_INCREMENT = "ERR TSDB: invalid increase/decrease value";
    INCREMENT_OF_NAN = "ERR TSDB: cannot increment/decrement NaN value";
    LATE_INCREMENT = "TSDB: timestamp must be equal to or higher than the maximum existing timestamp";
    TOO_OLD = "ERR TSDB: Timestamp is older than retention";
    DUPLICATE = "ERR TSDB: Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK \
        mode, or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM";
    EXPIRED_BUCKET = "ERR TSDB: When a series has compactions, deleting samples or compaction buckets beyond \
        the series retention period is not possible";
    PARTLY_EXPIRED = "ERR TSDB: A compaction rule cannot correct the bucket of this late sample, because it \
        lacks other samples of that bucket. Choose a retention above the bucket's duration, or delete its aggregate";
    BAD_RETENTION = "ERR TSDB: Couldn't parse RETENTION";
    NEGATIVE_RETENTION = "TSDB: Couldn't parse RETENTION";
    BAD_ENCODING = "ERR TSDB: unknown ENCODING parameter";
    BAD_CHUNK_SIZE = "ERR TSDB: Couldn't parse CHUNK_SIZE";
    WRONG_CHUNK_SIZE = "ERR TSDB: CHUNK_SIZE value must be a multiple of 8 in the range [48 .. 1048576]";
    NO_POLICY = "ERR TSDB: Couldn't parse DUPLICATE_POLICY";
    UNKNOWN_POLICY = "ERR TSDB: Unknown DUPLICATE_POLICY";
    BAD_IGNORE = "ERR TSDB: Couldn't parse IGNORE";
    NEGATIVE_IGNORE = "ERR TSDB: IGNORE arguments cannot be negative";
    BAD_LABELS = "ERR TSDB: Couldn't parse LABELS";
    BAD_ALIGNMENT = "ERR TSDB: Couldn't parse alignTimestamp";
    UNKNOWN_AGGREGATOR = "ERR TSDB: Unknown aggregation type";
    NOT_LATEST = "ERR TSDB: wrong 3rd argument";
    SAME_KEY = "ERR TSDB: the source key and destination key should be different";
    SOURCE_HAS_SOURCE = "ERR TSDB: the source key already has a source rule";
    DESTINATION_HAS_SOURCE = "ERR TSDB: the destination key already has a src rule";
    DESTINATION_HAS_RULE = "ERR TSDB: the destination key already has a dst rule";
    NO_RULE = "ERR TSDB: compaction rule does not exist";
}

// The texts for cases that Redis does not refuse.
errors! {}
