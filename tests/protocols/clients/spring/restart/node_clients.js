// An application with one of the clients for Node.js. The protocol has no subscription, so it reads again and again.
const fs = require('node:fs')

const endpoint = `http://${process.env.AGENT}:8888`

const readers = {
  'cloud-config-client' () {
    const client = require('cloud-config-client')
    return async () => (await client.load({ endpoint, name: 'shop' })).get('round')
  },
  'spring-cloud-config' () {
    const { Config } = require('spring-cloud-config')
    const config = { enabled: true, 'fail-fast': true, name: 'shop', endpoint }
    fs.writeFileSync('bootstrap.yml', JSON.stringify({ spring: { cloud: { config } } }))
    fs.writeFileSync('application.yml', 'round: 0\n')
    return async () => (await Config.load({ configPath: process.cwd(), activeProfiles: ['dev'], level: 'error' })).round
  }
}

const read = readers[process.env.NAME]()
setInterval(() => read().then(round => console.log(`file ${round}`), error => console.log(error.message)), 500)
