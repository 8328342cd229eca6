//! The commands that predixy 1.0.5 accepts, and those that its configuration file adds.

use super::{ListedRules, Route, Rule};
use crate::config::Access;
use crate::config::predixy::CustomCommand;
use shoal_protocol::join::JoinKind;
use shoal_protocol::{ErrorReply, Request};

const ANY: usize = usize::MAX;

/// The rules for pools of `predixy.conf`.
pub fn rules(custom: &[CustomCommand]) -> ListedRules {
    let mut rules = ListedRules::new(|_, request| {
        ErrorReply::with_words("ERR unknown command '{}'", &[&request.argument(0).to_ascii_lowercase()])
    });
    add_reads(&mut rules);
    add_writes(&mut rules);
    rules.add(Access::Admin, "config", 2..=4, Route::Here);
    rules.custom = custom
        .iter()
        .map(|command| {
            let CustomCommand { name, access, words_min, words_max, key_at } = command.clone();
            (name, Rule { words_min, words_max, access, route: Route::Key(key_at) })
        })
        .collect();
    rules
}

fn add_reads(rules: &mut ListedRules) {
    let key = Route::Key(1);
    let mut add = |names: &str, words, route| rules.add(Access::Read, names, words, route);
    add("command", 1..=1, Route::Here);
    add("randomkey", 1..=1, Route::Any);
    add("echo auth select", 2..=2, Route::Here);
    add("quit", 1..=ANY, Route::Here);
    add("ping", 1..=2, Route::Here);
    add("info", 1..=4, Route::Here);
    add("scan", 2..=6, Route::Scan);
    add("dump pttl ttl type get strlen hgetall hkeys hlen hvals llen scard smembers zcard", 2..=2, key);
    add("getbit hexists hget hstrlen lindex sismember zrank zrevrank zscore", 3..=3, key);
    add("getrange lrange zcount zlexcount", 4..=4, key);
    add("exists", 2..=ANY, Route::Split(JoinKind::Sum));
    add("mget", 2..=ANY, Route::Split(JoinKind::Values));
    add("sdiff sinter sunion pfcount", 2..=ANY, key);
    add("pubsub", 2..=ANY, Route::Channels);
    add("srandmember", 2..=3, key);
    add("bitcount", 2..=4, key);
    add("hmget geohash geopos", 3..=ANY, key);
    add("bitpos", 3..=5, key);
    add("hscan sscan zscan", 3..=7, key);
    add("zrange zrevrange geodist", 4..=5, key);
    add("zrangebylex zrevrangebylex", 4..=7, key);
    add("zrangebyscore zrevrangebyscore", 4..=8, key);
}

fn add_writes(rules: &mut ListedRules) {
    let key = Route::Key(1);
    let mut add = |names: &str, words, route| rules.add(Access::Write, names, words, route);
    add("unwatch multi exec discard", 1..=1, Route::Own);
    add("watch", 2..=ANY, Route::Own);
    add("persist decr incr lpop rpop", 2..=2, key);
    add(
        "expire expireat move pexpire pexpireat rename renamenx append decrby getset incrby incrbyfloat setnx lpushx \
         rpoplpush rpushx",
        3..=3,
        key,
    );
    add("publish", 3..=3, Route::Channels);
    add("brpoplpush", 4..=4, Route::Waiting);
    add(
        "psetex setbit setex setrange hincrby hincrbyfloat hsetnx lrem lset ltrim smove zincrby zremrangebylex \
         zremrangebyrank zremrangebyscore",
        4..=4,
        key,
    );
    add("punsubscribe unsubscribe", 1..=ANY, Route::Subscription);
    add("psubscribe subscribe", 2..=ANY, Route::Subscription);
    add("script", 2..=ANY, Route::All(JoinKind::Any));
    add("del touch unlink", 2..=ANY, Route::Split(JoinKind::Sum));
    add("sort bitfield", 2..=ANY, key);
    add("spop zpopmax zpopmin", 2..=3, key);
    add("eval evalsha", 3..=ANY, Route::Key(3));
    add("mset", 3..=ANY, Route::Split(JoinKind::Status));
    add("msetnx", 3..=ANY, Route::Split(JoinKind::Lowest));
    add("blpop brpop", 3..=ANY, Route::Waiting);
    add("hdel lpush rpush sadd sdiffstore sinterstore srem sunionstore zrem pfadd pfmerge", 3..=ANY, key);
    add("set", 3..=8, key);
    add("bitop", 4..=ANY, Route::Key(2));
    add("hmset hset zadd zinterstore zunionstore", 4..=ANY, key);
    add("restore", 4..=5, key);
    add("linsert", 5..=5, key);
    add("geoadd", 5..=ANY, key);
    add("georadiusbymember", 5..=15, key);
    add("georadius", 6..=16, key);
}

/// Of the subcommands of SCRIPT, predixy has only LOAD.
pub fn check_script(request: &Request<'_>) -> Result<(), ErrorReply> {
    if request.argument(1).eq_ignore_ascii_case(b"load") {
        Ok(())
    } else {
        Err(ErrorReply::new("ERR unknown command"))
    }
}
