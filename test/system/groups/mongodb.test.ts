/** MongoDB's replica set on three nodes, configured as it would be under Docker Compose. */
import { expect, test } from 'bun:test'
import type { WireVolume } from '../../../src/wire/volumes.ts'
import { until } from '../../until.ts'
import { MountingStack } from '../compose/mounting-stack.ts'
import { startDaemons, startDockerCluster } from '../docker/cluster.ts'
import { importImage } from '../recipes/images.ts'

const waitMs = 180_000
const members = ['mongo1', 'mongo2', 'mongo3']
const hosts = members.map(name => `${name}:27017`)

/** Prints the result of the action that its argument names. */
const client = `const { MongoClient } = require('mongodb')
const hosts = ${JSON.stringify(hosts)}
const set = 'mongodb://' + hosts + '/shop?replicaSet=rs0&w=majority'
const actions = {
  initiate: ['mongodb://mongo1/?directConnection=true', async db => {
    const members = hosts.map((host, _id) => ({ _id, host }))
    return (await db.admin().command({ replSetInitiate: { _id: 'rs0', members } })).ok
  }],
  states: [set, async db =>
    (await db.admin().replSetGetStatus()).members.map(one => one.stateStr).sort().join()],
  primary: [set, async db => (await db.admin().command({ hello: 1 })).primary.split(':')[0]],
  write: [set, async db => (await db.collection('orders').insertOne({})).acknowledged],
  count: [set, db => db.collection('orders').countDocuments()],
}
const [url, action] = actions[process.argv[2]]
MongoClient.connect(url).then(one => action(one.db()))
  .then(String).then(console.log).then(() => process.exit())`

function servicesOf(LEVEL: string): object {
  const image = { image: 'mongo:8', pull_policy: 'never', stop_grace_period: '30s' }
  const memberOf = (name: string) => ({
    ...image,
    command: 'mongod --replSet rs0 --bind_ip_all --quiet --wiredTigerCacheSizeGB 0.25',
    environment: { LEVEL },
    volumes: [`${name}:/data/db`],
    'x-fnd': { replica_group: 'db' },
  })
  return {
    ...Object.fromEntries(members.map(name => [name, memberOf(name)])),
    app: { ...image, command: 'sleep 9999', init: true, volumes: ['./client.js:/client.js:ro'] },
  }
}

test('the members form a set, which keeps its writes through a deploy and a drain', async () => {
  await using resources = new AsyncDisposableStack()
  const daemons = await startDaemons(resources, 3)
  for (const daemon of daemons) await importImage(daemon, 'mongo:8')
  const cluster = await startDockerCluster(resources, daemons, { FND_ELECTION_TIMEOUT: '5s' })
  using stack = new MountingStack(cluster.node(0), 'shop', { 'client.js': client })
  const top = { volumes: Object.fromEntries(members.map(name => [name, null])) }
  await stack.deploy(servicesOf('1'), { top })
  const volumes: WireVolume[] = await stack.json('volumes')
  expect(new Set(volumes.map(({ node }) => node)).size).toBe(3)

  const run = async (action: string) => {
    const { stdout, stderr } = await stack.run(`exec shop/app -- node /client.js ${action}`)
    return stdout.trim() || stderr
  }
  const isComplete = async () => (await run('states')) === 'PRIMARY,SECONDARY,SECONDARY'
  expect(await run('initiate')).toBe('1')
  await until(isComplete, 'the set has formed', waitMs)
  expect(await run('write')).toBe('true')

  // A member that restarts finds itself in the stored configuration.
  await stack.deploy(servicesOf('2'), { top })
  await until(isComplete, 'the set is complete after the deploy', waitMs)
  expect(await run('write')).toBe('true')

  const primary = await run('primary')
  const node = volumes.find(one => one.function === `shop/${primary}`)?.node
  await stack.ok(`nodes drain ${node}`)
  const hasSuccessor = async () =>
    members.filter(one => one !== primary).includes(await run('primary'))
  await until(hasSuccessor, 'another member is the primary', waitMs)
  expect(await run('write')).toBe('true')
  await stack.ok(`nodes undrain ${node}`)
  await until(isComplete, 'the set is complete after the drain', waitMs)
  expect(await run('count')).toBe('3')
}, 900_000)
