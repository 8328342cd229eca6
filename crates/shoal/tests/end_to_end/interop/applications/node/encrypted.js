// Logs in over TLS with ioredis. Arguments: port, authority, certificate, key.
const { readFileSync } = require('fs')
const Redis = require('ioredis')

async function main () {
  const [port, ca, cert, key] = process.argv.slice(2)
  const tls = { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) }
  const client = new Redis({ host: 'localhost', port, username: 'app', password: 'secret', tls, maxRetriesPerRequest: 1 })
  await client.set('language', 'javascript')
  console.log(await client.get('language'), await client.call('ACL', 'WHOAMI'))
  await client.quit()
}

main().catch(error => {
  console.error(error)
  process.exit(1)
})
