/** Membership changes on separate machines: nodes join, move, are wiped, stop and are lost. */

import {
  afterAll,
  beforeAll,
  beforeEach,
  describe,
  expect,
  setDefaultTimeout,
  test,
} from 'bun:test'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { seed } from '../../seed.ts'
import { until } from '../../until.ts'
import { Cluster, type Member } from '../chaos/member.ts'
import { healAll } from '../chaos/nemesis.ts'
import { shareSetup } from '../shared-setup.ts'

setDefaultTimeout(180_000)
async function put(member: Member, name: string): Promise<void> {
  await member.api('POST', '/v2/apps', { name })
}

async function names(member: Member, consistency = 'linear'): Promise<string[]> {
  const headers = { 'fnd-consistency': consistency }
  const result = await member.request('GET', '/v2/apps?per_page=100', { headers })
  if (result?.status !== 200) throw new Error(`${member.name}: ${JSON.stringify(result?.body)}`)
  return (result.body.items as { name: string }[]).map(({ name }) => name).sort()
}

async function nodes(member: Member): Promise<{ id: number }[]> {
  const { code, stdout, stderr } = await member.cli('nodes', '--json')
  if (code !== 0) throw new Error(`fnd nodes: ${stderr}`)
  return JSON.parse(stdout).items
}

async function idOf(member: Member): Promise<number> {
  return (await until(() => member.status(), `${member.name} has a status`)).node_id
}

const votersOf = async (member: Member) =>
  (await until(() => member.status(), `${member.name} has a status`)).cluster.voters

/** Deploys a function that echoes its body, and returns the path to call it. */
async function deploy(member: Member): Promise<string> {
  const file = join(member.machine.dir, 'echo.ts')
  const source = `export default { fetch: async request => new Response(await request.text()) }`
  writeFileSync(member.machine.outside(file), source)
  const { code, stdout, stderr } = await member.cli('deploy', file, '--app', 'known', '--json')
  if (code !== 0) throw new Error(`fnd deploy: ${stderr}`)
  return new URL(JSON.parse(stdout).invoke_url).pathname
}

async function call(member: Member, path: string): Promise<string> {
  const response = await fetch(member.url + path, { method: 'POST', body: 'echoed' })
  return `${response.status} ${await response.text()}`
}

describe('a cluster grows', () => {
  test('from one voter to three, five and seven, by --join alone', async () => {
    await using grown = await Cluster.prepare(7, seed, { FND_VOTERS: '7' })
    await grown.first.start()
    grown.first.login()
    for (const [at, member] of grown.members.entries()) {
      if (at > 0) await grown.join(member)
      await put(member, `app-${at}`)
      const isOdd = at % 2 === 0
      if (!isOdd) continue
      const voters = at + 1
      await until(
        async () => (await votersOf(member)).length === voters,
        `${voters} of ${voters} nodes vote`,
      )
    }
    await grown.waitUntilHealthy()
    for (const member of grown.members) {
      expect(await names(member)).toEqual(Array.from({ length: 7 }, (_, at) => `app-${at}`))
    }
    await grown.waitUntilConverged()
  })

  test('a fourth node is a learner that serves, and replaces a voter that stays down', async () => {
    await using grown = await Cluster.start(3, seed, { FND_VOTER_DEAD_AFTER: '3s' })
    const fourth = await grown.add()
    const path = await deploy(grown.first)
    await grown.join(fourth)
    const id = await idOf(fourth)
    const isLearner = async () => (await fourth.status())?.cluster.learners.includes(id) === true
    await until(isLearner, 'the fourth is a learner')
    expect(await call(fourth, path)).toBe('200 echoed')
    await put(fourth, 'through-a-learner')
    expect(await names(fourth)).toContain('through-a-learner')
    expect(await votersOf(grown.first)).not.toContain(id)

    const leader = await grown.waitForLeader()
    const victim = grown.members.find(member => member !== leader && member !== fourth)
    await victim?.kill()
    // A joint configuration lists both the old and the new voters.
    await until(async () => {
      const voters = await votersOf(leader)
      return voters.includes(id) && voters.length === 3
    }, 'the fourth node has replaced it as a voter')
    // The node comes back as a learner.
    await victim?.start()
    await until(async () => (await nodes(leader)).length === 4, 'all four are known')
    expect(await votersOf(leader)).toHaveLength(3)
  })
})

describe('join authorization', () => {
  let prepared: Cluster
  let first: Member
  let second: Member

  const setup = shareSetup(async resources => {
    prepared = resources.use(await Cluster.prepare(2, seed))
    ;[first, second] = prepared.members as [Member, Member]
    await first.start()
    first.login()
  })
  beforeEach(() => second.wipe())

  test('a token of another cluster is refused with an explanation', async () => {
    await using there = await Cluster.prepare(1, seed + 1)
    await there.first.start()
    there.first.login()
    second.spawn(['--join', first.peerAddress, '--join-token', await there.joinToken()])
    expect(await second.exited).not.toBe(0)
    expect(second.logText()).toMatch(/token/)
    expect(second.logText()).toMatch(/different cluster/)
    expect(await nodes(first)).toHaveLength(1)
  })

  test('a remote node that advertises a loopback address is refused', async () => {
    const token = await prepared.joinToken()
    const flags = ['--join', first.peerAddress, '--join-token', token]
    second.spawn([...flags, '--advertise', '127.0.0.1'])
    expect(await second.exited).not.toBe(0)
    expect(second.logText()).toMatch(/--advertise/)
    expect(await nodes(first)).toHaveLength(1)
  })

  test('without a token, a remote node waits until it is approved', async () => {
    setup.discardAfterTest()
    second.spawn(['--join', first.peerAddress])
    const fingerprint = await until(
      () => /fnd nodes approve (\S+?)["\\\s]/.exec(second.logText())?.[1],
      'the waiting node says what to do',
    )
    await Bun.sleep(500)
    expect(await nodes(first)).toHaveLength(1)
    const { code, stderr } = await first.cli('nodes', 'approve', fingerprint)
    expect({ code, stderr }).toEqual({ code: 0, stderr: '' })
    await until(async () => (await nodes(first)).length === 2, 'the node is admitted')
    await until(
      async () => (await second.request('GET', '/healthz'))?.status === 200,
      'the node responds',
    )
    second.login()
    await prepared.waitUntilLeaderKnown(second)
    await put(second, 'approved')
    expect(await names(first)).toEqual(['approved'])
  })
})

describe('in a cluster of three', () => {
  let three: Cluster

  beforeAll(async () => {
    three = await Cluster.start(3, seed)
  })
  beforeEach(async () => {
    await healAll(three)
    const { items } = await three.first.api('GET', '/v2/apps')
    for (const { id } of items) await three.first.api('DELETE', `/v2/apps/${id}`)
  })
  afterAll(() => three[Symbol.asyncDispose]())

  test('leadership goes to another voter when the first choice is frozen', async () => {
    const leader = await three.waitForLeader()
    const followers = three.members.filter(member => member !== leader)
    const ids = await Promise.all(followers.map(idOf))
    // With equal logs the smaller id is tried first, and it is not yet known to be frozen.
    const frozen = followers[ids.indexOf(Math.min(...ids))] as Member
    frozen.signal('SIGSTOP')
    const result = await leader.request('POST', '/fnd/v1/nodes/transfer', { body: {} })
    frozen.signal('SIGCONT')
    expect({ status: result?.status, leader: result?.body.leader_id }).toEqual({
      status: 200,
      leader: Math.max(...ids),
    })
  })

  test('without a quorum, changes get 503 with a reason; known functions still run', async () => {
    const path = await deploy(three.first)
    const [survivor, ...rest] = three.members as [Member, Member, Member]
    expect(await call(survivor, path)).toBe('200 echoed')
    for (const member of rest) await member.kill()
    let tries = 0
    const refused = await until(async () => {
      // A leader that has not noticed yet accepts the change, and its outcome is unknown.
      const body = { name: `lonely-${++tries}` }
      const result = await survivor.request('POST', '/v2/apps', { body })
      return result?.code === 'no-quorum' && result
    }, 'a change is refused with no-quorum')
    expect(refused.status).toBe(503)
    expect(Number(refused.headers.get('retry-after'))).toBeGreaterThan(0)
    expect(refused.body.message).toMatch(/1 of 3/)
    for (let i = 0; i < 5; i += 1) expect(await call(survivor, path)).toBe('200 echoed')
    expect(await names(survivor, 'local')).toEqual(['known'])
    const linear = await survivor.request('GET', '/v2/apps')
    expect(linear?.status).toBe(503)
    // A restart alone does not lose the function either.
    await survivor.kill()
    await survivor.start()
    expect(await call(survivor, path)).toBe('200 echoed')
    for (const member of rest) member.spawn()
    await three.waitUntilHealthy()
    expect(await names(survivor)).not.toContain(`lonely-${tries}`)
  })

  test('a node returns at another address, without editing anything', async () => {
    const leader = await three.waitForLeader()
    const mover = three.members.find(member => member !== leader)
    if (mover === undefined) throw new Error('the cluster has no follower')
    const id = await idOf(mover)
    await mover.stop()
    const network = mover.machine.address.split('.').slice(0, 3).join('.')
    mover.machine.readdress(`${network}.${100 + mover.machine.index}`)
    await mover.start()
    await three.waitUntilHealthy()
    expect(await idOf(mover)).toBe(id)
    await put(mover, 'moved')
    for (const member of three.members) expect(await names(member)).toEqual(['moved'])
    // This also works when all other nodes must be rediscovered at once.
    for (const member of three.members) await member.kill()
    for (const member of three.members) member.spawn()
    await three.waitUntilHealthy()
    await three.waitUntilConverged()
  })

  test('a wiped node returns as a new node, and its old entry is removed', async () => {
    await put(three.first, 'kept')
    const leader = await three.waitForLeader()
    const victim = three.members.find(member => member !== leader)
    if (victim === undefined) throw new Error('the cluster has no follower')
    const old = await idOf(victim)
    await victim.kill()
    victim.wipe()
    await three.join(victim)
    await three.waitUntilHealthy()
    expect(await idOf(victim)).not.toBe(old)
    expect(await names(victim)).toEqual(['kept'])
    await until(
      async () => (await nodes(leader)).every(({ id }) => id !== old),
      'the old node is removed',
    )
    expect(await nodes(leader)).toHaveLength(3)
    await three.waitUntilConverged()
  })
})

test('a stopping leader transfers leadership, so no election timeout passes', async () => {
  const electionMs = 4000
  await using three = await Cluster.start(3, seed, { FND_ELECTION_TIMEOUT: `${electionMs}ms` })
  const leader = await three.waitForLeader()
  expect(await leader.stop()).toBe(0)
  // Not polled: without a handover there would be no leader until the election timeout.
  const next = await three.leader()
  expect(next).toBeDefined()
  await put(next as Member, 'after')
})
