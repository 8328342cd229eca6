//! The commands that twemproxy 0.5 accepts.
//!
//! A request goes to the server of its first argument, also if it has more keys or if that argument is not a
//! key. So programs find the data where they were written before.

use super::{ListedRules, Route};
use crate::config::Access;
use shoal_protocol::join::JoinKind;
use shoal_protocol::{Command, ErrorReply, Request, errors};

const ANY: usize = usize::MAX;

/// The rules for pools of `nutcracker.yml`.
pub fn rules() -> ListedRules {
    let mut rules = ListedRules::new(refusal);
    let key = Route::Key(1);
    // twemproxy has no permissions for single commands.
    let mut add = |names: &str, words, route| rules.add(Access::Write, names, words, route);
    add("ping quit", 1..=1, Route::Here);
    add("auth", 2..=2, Route::Here);
    add("command", 1..=1, Route::Any);
    add("lolwut", 1..=ANY, Route::Any);
    add(
        "decr dump get getdel hgetall hkeys hlen hvals incr llen persist pttl scard smembers strlen ttl type zcard",
        2..=2,
        key,
    );
    add(
        "append decrby expire expireat getbit getset hexists hget hstrlen incrby incrbyfloat lindex pexpire pexpireat \
         rpoplpush setnx sismember zrank zrevrank zscore",
        3..=3,
        key,
    );
    add(
        "getrange hincrby hincrbyfloat hsetnx lrange lrem lset ltrim psetex setbit setex setrange smove zcount zincrby \
         zlexcount zremrangebylex zremrangebyrank zremrangebyscore",
        4..=4,
        key,
    );
    add("linsert lmove", 5..=5, key);
    add(
        "bitcount bitfield bitpos copy exists geoadd geodist geohash geopos georadius georadiusbymember geosearch \
         geosearchstore getex hdel hmget hmset hrandfield hscan hset lpop lpos lpush lpushx pfadd pfcount pfmerge restore rpop \
         rpush rpushx sadd sdiff sdiffstore set sinter sinterstore smismember sort spop srandmember srem sscan sunion \
         sunionstore zadd zdiff zdiffstore zinter zinterstore zmscore zpopmax zpopmin zrandmember zrange zrangebylex \
         zrangebyscore zrangestore zrem zrevrange zrevrangebylex zrevrangebyscore zscan zunion zunionstore",
        2..=ANY,
        key,
    );
    add("eval evalsha", 4..=ANY, Route::Key(3));
    add("del touch unlink", 2..=ANY, Route::Split(JoinKind::Sum));
    add("mget", 2..=ANY, Route::Split(JoinKind::Values));
    add("mset", 3..=ANY, Route::Split(JoinKind::Status));
    rules
}

fn refusal(command: Option<&Command>, request: &Request<'_>) -> ErrorReply {
    let Some(Command { name, .. }) = command else {
        let arguments: Vec<&[u8]> = request.iter().skip(1).collect();
        return errors::unknown_command(request.argument(0), &arguments);
    };
    format!("ERR unsupported command '{name}'. Pools of nutcracker.yml accept the commands of twemproxy")
        .into()
}
