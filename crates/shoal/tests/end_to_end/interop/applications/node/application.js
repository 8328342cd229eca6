// An application with ioredis. Arguments: the port of a server with no keys, and the parts to run.
// Every part that succeeds prints its name. The first failure ends the program.
'use strict';

const assert = require('node:assert/strict');
const { randomUUID } = require('node:crypto');
const { once } = require('node:events');
const Redis = require('ioredis');

// The limit for everything that waits.
const DEADLINE_MS = 20_000;

const [port, ...names] = process.argv.slice(2);
const client = new Redis({
  port: Number(port),
  scripts: {
    // Takes items from the stock only if there are enough.
    takeFromStock: {
      numberOfKeys: 1,
      lua: `
        local stock = tonumber(redis.call('HGET', KEYS[1], ARGV[1]) or '0')
        if stock < tonumber(ARGV[2]) then
          return {0, stock}
        end
        return {1, redis.call('HINCRBY', KEYS[1], ARGV[1], -ARGV[2])}`,
    },
    // Releases a lock only for its owner.
    unlock: {
      numberOfKeys: 1,
      lua: `
        if redis.call('GET', KEYS[1]) == ARGV[1] then
          return redis.call('DEL', KEYS[1])
        end
        return 0`,
    },
  },
});

const parts = {
  // ioredis sends EVALSHA, and EVAL after the error NOSCRIPT.
  async script() {
    await client.hset('stock', 'pen', 5);
    assert.deepEqual(await client.takeFromStock('stock', 'pen', 2), [1, 3]);
    const both = [client.takeFromStock('stock', 'pen', 2), client.takeFromStock('stock', 'pen', 2)];
    assert.deepEqual(await Promise.all(both), [[1, 1], [0, 1]]);
    const replies = await client.pipeline().takeFromStock('stock', 'pen', 1).hget('stock', 'pen').exec();
    assert.deepEqual(replies, [[null, [1, 0]], [null, '0']]);
  },

  // A lock by SET NX with a time limit. Tasks that hold it change a value one after another.
  async lock() {
    await client.set('counter', 0);
    const increment = async () => {
      const token = randomUUID();
      await until(async () => (await client.set('lock', token, 'PX', DEADLINE_MS, 'NX')) === 'OK');
      const value = Number(await client.get('counter'));
      assert.equal(await client.unlock('lock', 'another owner'), 0);
      await client.set('counter', value + 1);
      assert.equal(await client.unlock('lock', token), 1);
    };
    await Promise.all(Array.from({ length: 20 }, increment));
    assert.equal(await client.get('counter'), '20');
  },

  // A stream as queue: two workers of a group share the jobs, and take over those of a worker that never finished.
  async queue() {
    await client.xgroup('CREATE', 'jobs', 'workers', '$', 'MKSTREAM');
    const done = [];
    const finish = async (connection, [id, [, job]]) => {
      done.push(Number(job));
      assert.equal(await connection.xack('jobs', 'workers', id), 1);
    };
    const work = async (name) => {
      const connection = client.duplicate();
      while (done.length < 99) {
        const read = ['GROUP', 'workers', name, 'COUNT', 5, 'BLOCK', 100, 'STREAMS', 'jobs', '>'];
        for (const [, entries] of (await connection.xreadgroup(...read)) ?? []) {
          for (const entry of entries) await finish(connection, entry);
        }
      }
      connection.disconnect();
    };
    await client.xadd('jobs', '*', 'job', 0);
    await client.xreadgroup('GROUP', 'workers', 'crashed', 'COUNT', 1, 'STREAMS', 'jobs', '>');
    const workers = [work('one'), work('two')];
    for (let job = 1; job < 100; job++) await client.xadd('jobs', '*', 'job', job);
    await Promise.all(workers);
    const [, [abandoned]] = await client.xautoclaim('jobs', 'workers', 'one', 0, '0');
    await finish(client, abandoned);
    assert.deepEqual(done.sort((one, other) => one - other), Array.from({ length: 100 }, (_, job) => job));
    assert.equal((await client.xpending('jobs', 'workers'))[0], 0);
  },

  // SCAN as a stream of batches, with a pattern and a type.
  async scan() {
    const pipeline = client.pipeline();
    for (let number = 0; number < 2500; number++) {
      pipeline.set(`page:${number}`, number).rpush(`visits:${number}`, number);
    }
    for (const [error] of await pipeline.exec()) assert.equal(error, null);
    const found = new Set();
    for await (const keys of client.scanStream({ match: 'page:*', count: 200 })) {
      for (const key of keys) found.add(key);
    }
    assert.equal(found.size, 2500);
    const lists = new Set();
    for await (const keys of client.scanStream({ type: 'list', count: 1000 })) {
      for (const key of keys) lists.add(key);
    }
    assert.equal(lists.size, 2500);
  },

  // A second connection receives messages while the first sends them.
  async publish() {
    const subscriber = client.duplicate();
    assert.equal(await subscriber.subscribe('chat:1', 'chat:2'), 2);
    const messages = [];
    subscriber.on('message', (channel, text) => messages.push([channel, text]));
    assert.equal(await client.publish('chat:1', 'hello'), 1);
    assert.equal(await client.publish('chat:2', Buffer.from('à bientôt')), 1);
    await until(() => messages.length === 2);
    assert.deepEqual(messages, [['chat:1', 'hello'], ['chat:2', 'à bientôt']]);
    await subscriber.unsubscribe();
    assert.equal(await client.publish('chat:1', 'too late'), 0);
    assert.equal(await subscriber.ping(), 'PONG');
    subscriber.disconnect();
  },

  // A pipeline with MULTI. An error in the queue cancels the whole transaction.
  async transaction() {
    const replies = await client.multi().set('order:1', 'new').incr('orders').lpush('log', 'a', 'b').exec();
    assert.deepEqual(replies, [[null, 'OK'], [null, 1], [null, 2]]);
    await assert.rejects(client.multi().incr('orders').call('get').exec(), /EXECABORT/);
    assert.equal(await client.get('orders'), '1');
    await client.watch('orders');
    const other = client.duplicate();
    await other.incr('orders');
    other.disconnect();
    assert.equal(await client.multi().set('orders', 0).exec(), null);
    assert.equal(await client.get('orders'), '2');
  },
};

async function until(condition) {
  const end = Date.now() + DEADLINE_MS;
  while (!(await condition())) {
    assert(Date.now() < end, 'the condition did not become true');
    await new Promise((resolve) => setTimeout(resolve, 2));
  }
}

async function main() {
  await once(client, 'ready');
  for (const name of names) {
    await parts[name]();
    console.log(name);
  }
  await client.quit();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
