// Writes to the primary that the Sentinels name, before and after a failover. The arguments are the ports of the Sentinels.
import Redis from "ioredis";

const sentinels = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const client = new Redis({ sentinels, name: "mymaster", maxRetriesPerRequest: null, sentinelRetryStrategy: () => 100 });
client.on("error", () => {});
const port = async () => (await client.info("server")).match(/tcp_port:(\d+)/)[1];

await client.set("before", 1);
const first = await port();
console.log("before", first);
for (let attempt = 0; attempt < 600; attempt += 1) {
  await new Promise((done) => setTimeout(done, 100));
  try {
    if ((await client.set("after", 1)) === "OK" && (await port()) !== first) {
      console.log("after", await port());
      break;
    }
  } catch {
    // The primary has just ended.
  }
}
client.disconnect();
