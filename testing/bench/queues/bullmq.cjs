// Empty jobs of BullMQ. `../src/queues.rs` describes the arguments, the input and the output.

const { createInterface } = require('node:readline')
const { Queue, Worker } = require('bullmq')

const PRODUCERS = 20
const CONCURRENCY = 20

const [port, name] = process.argv.slice(2)
const connection = { host: '127.0.0.1', port: Number(port) }
const fail = error => {
  console.error(error)
  process.exit(1)
}
const queue = new Queue(name, { connection }).on('error', fail)
const worker = new Worker(name, async () => {}, { connection, concurrency: CONCURRENCY }).on('error', fail)

async function run(count) {
  let [added, completed] = [0, 0]
  const done = new Promise(resolve => worker.on('completed', () => ++completed === count && resolve()))
  const produce = async () => {
    while (added++ < count) await queue.add('work', {}, { removeOnComplete: true })
  }
  await Promise.all([done, ...Array.from({ length: PRODUCERS }, produce)])
  worker.removeAllListeners('completed')
}

async function main() {
  await run(1)
  for await (const line of createInterface({ input: process.stdin })) {
    const began = performance.now()
    await run(Number(line))
    console.log(Math.round((line * 1000) / (performance.now() - began)))
  }
  process.exit()
}

main().catch(fail)
