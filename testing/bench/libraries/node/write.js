// Writes a dataset with connect-redis or BullMQ, and prints the library's name and version.
//
// Usage: node write.js DATASET PORT COUNT INPUTS

import { randomBytes } from "node:crypto";
import { createReadStream, readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Queue } from "bullmq";
import { RedisStore } from "connect-redis";
import session from "express-session";
import { createClient } from "redis";

const DAY_MS = 86_400_000;
const [dataset, port, count, inputs] = process.argv.slice(2);
const address = { host: "127.0.0.1", port: Number(port) };
const { dependencies } = JSON.parse(readFileSync(new URL("package.json", import.meta.url)));

async function* records() {
  let left = Number(count);
  for await (const line of createInterface({ input: createReadStream(inputs) })) {
    if (left-- === 0) return;
    yield JSON.parse(line);
  }
}

async function writeLogins() {
  const client = await createClient({ socket: address }).connect();
  const store = new RedisStore({ client });
  for await (const { user, token } of records()) {
    await store.set(randomBytes(24).toString("base64url"), {
      cookie: new session.Cookie({ maxAge: DAY_MS, secure: true, sameSite: "lax" }),
      passport: { user: { id: user.id, name: user.name, email: user.email } },
      csrfSecret: Buffer.from(token, "hex").toString("base64url", 0, 18),
      locale: user.locale,
    });
  }
  await client.close();
  return `connect-redis ${dependencies["connect-redis"]}`;
}

async function writeJobs() {
  const queue = new Queue("mail", { connection: address });
  const options = { attempts: 3, backoff: { type: "exponential", delay: 1000 } };
  for await (const { user, order } of records()) {
    const data = { to: user.email, name: user.name, locale: user.locale, order: order.id, items: order.items };
    await queue.add(`order-${order.status}`, data, options);
  }
  await queue.close();
  return `BullMQ ${dependencies.bullmq}`;
}

console.log(await { express: writeLogins, bullmq: writeJobs }[dataset]());
