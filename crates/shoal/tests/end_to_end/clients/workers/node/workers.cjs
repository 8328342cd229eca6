// Long-running programs with JavaScript libraries that were written for one Redis, for `cargo xtask chaos --libraries`.
//
// Usage: workers.cjs LIBRARY, with the server in REDIS_URL. One process is both producer and worker, and follows the rules
// of workers.py. It listens for the event `error`, as the manuals of all these libraries demand.

const { once } = require('node:events');
const { appendFileSync } = require('node:fs');
const { createServer } = require('node:http');
const { setTimeout: sleep } = require('node:timers/promises');

const url = process.env.REDIS_URL;
const PAUSE_MS = 2000;
// Some libraries never settle the promise of a request whose connection was lost.
const REQUEST_LIMIT_MS = 20_000;

const finish = (createdMs) => appendFileSync('done', `${createdMs}\n`);
const log = (error) => console.log(String(error));
const isErrorReply = (error) => ['ReplyError', 'SimpleError', 'BlobError'].includes(error?.constructor?.name);

async function repeat(send) {
  for (;;) {
    try {
      await Promise.race([send(Date.now()), sleep(REQUEST_LIMIT_MS)]);
    } catch (error) {
      if (isErrorReply(error)) throw error;
      log(error);
    }
    await sleep(PAUSE_MS);
  }
}

function connect() {
  return require('redis').createClient({ url }).on('error', log).connect();
}

async function socketServer() {
  const { createAdapter } = require('@socket.io/redis-adapter');
  const { Server } = require('socket.io');
  const http = createServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  return new Server(http, { adapter: createAdapter(await connect(), await connect()) });
}

const programs = {
  async bullmq() {
    const { Queue, Worker } = require('bullmq');
    const options = { connection: { url } };
    new Worker('mail', async (job) => finish(job.data.nowMs), options).on('error', log);
    const queue = new Queue('mail', options).on('error', log);
    await repeat((nowMs) => queue.add('finish', { nowMs }));
  },

  async bull() {
    const queue = new (require('bull'))('letters', url).on('error', log);
    queue.process(async (job) => finish(job.data.nowMs));
    await repeat((nowMs) => queue.add({ nowMs }));
  },

  async bee_queue() {
    const queue = new (require('bee-queue'))('mail', { redis: { url } }).on('error', log);
    queue.process(async (job) => finish(job.data.nowMs));
    await repeat((nowMs) => queue.createJob({ nowMs }).save());
  },

  async connect_redis() {
    const { RedisStore } = await import('connect-redis');
    const store = new RedisStore({ client: await connect() });
    await repeat(async (nowMs) => {
      await store.set(`id${nowMs % 12}`, { cookie: {}, nowMs });
      await store.all();
      finish((await store.get(`id${nowMs % 12}`)).nowMs);
    });
  },

  async socket_io() {
    const [first, second] = [await socketServer(), await socketServer()];
    require('socket.io-client').io(`http://127.0.0.1:${first.httpServer.address().port}`).on('news', finish);
    await repeat(async (nowMs) => second.emit('news', nowMs));
  },
};

programs[process.argv[2]]();
