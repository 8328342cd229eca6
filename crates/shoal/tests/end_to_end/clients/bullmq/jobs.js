// A producer or a worker of BullMQ. `jobs.rs` describes the arguments and the files.

import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Queue, Worker } from 'bullmq'

const [role, name, ...ports] = process.argv.slice(2)
const connection = {
  name,
  sentinels: ports.map(port => ({ host: '127.0.0.1', port: Number(port) })),
  // A suspended primary does not close its connections. So the client listens to the Sentinels.
  failoverDetector: true,
  // Commands wait for the next connection, as the guide "Going to production" advises for workers.
  maxRetriesPerRequest: null,
  retryStrategy: () => 200,
}
const report = error => console.log(error.message)

if (role === 'producer') {
  const queue = new Queue('jobs', { connection }).on('error', report)
  for (let number = 0; !existsSync('stop'); number++) {
    const accept = () => appendFileSync('accepted', `${number}\n`)
    // Every second job waits in the server for a while, so that a failover finds many of them there.
    const options = { delay: (number % 2) * 1000, attempts: 10, removeOnComplete: true }
    await queue.add('work', { number }, options).then(accept, report)
    await sleep(20)
  }
  process.exit()
} else {
  const work = async job => {
    await sleep(10)
    appendFileSync('done', `${job.data.number}\n`)
  }
  // A job stalls if the reply that delivers it is lost. Then it returns to the queue within seconds, any number of times.
  const recovery = { lockDuration: 4000, stalledInterval: 2000, maxStalledCount: 1000, runRetryDelay: 500 }
  new Worker('jobs', work, { connection, concurrency: 2, ...recovery }).on('error', report)
}
