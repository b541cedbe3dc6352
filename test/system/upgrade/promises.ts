/**
 * The two promises: the programs of the last release keep working, and the data of every release
 * opens whole. The released binary writes the data and gives the expected results.
 */
import { describe, expect, setDefaultTimeout, test } from 'bun:test'
import { join } from 'node:path'
import { RedisClient } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { enqueue, stateOf, waitForResult } from '../../e2e/queued.ts'
import { ledgerFiles } from '../../volumes/ledger.ts'
import { commandsOf, routesOf } from './interface.ts'
import { binaryOf, lastRelease, type Release } from './releases.ts'
import { startOldCluster } from './stopped-cluster.ts'

const env = { FND_SPARE_WORKERS: '0' }
const files = {
  'greet.ts': "export default () => [process.env.WORD, process.env.KEY ?? 'no secret'].join()",
  'service/server.js': `require('http').createServer((_, response) => response.end('service'))
    .listen(process.env.PORT)`,
  'service/Procfile': 'web: node server.js\n',
  'ledger/server.js': ledgerFiles['server.js'],
  'ledger/Procfile': ledgerFiles.Procfile,
  'site/index.html': 'home',
}

/** Runs a line of a user's script with some binary, against a server. */
function run(program: string, server: Fnd, line: string) {
  return server.runBeside([
    program,
    ...line.split(' '),
    '--url',
    server.url,
    '--token',
    server.token,
  ])
}

async function runOk(program: string, server: Fnd, line: string): Promise<string> {
  const { code, stdout, stderr } = await run(program, server, line)
  expect(code, `${line}: ${stdout}${stderr}`).toBe(0)
  return stdout
}

async function get(server: Fnd, path: string): Promise<string> {
  return (await fetch(server.url + path)).text()
}

async function redis(program: string, server: Fnd, command: string, ...args: string[]) {
  const client = new RedisClient((await runOk(program, server, 'redis url shop')).trim())
  try {
    return await client.send(command, args)
  } finally {
    client.close()
  }
}

type Check = (server: Fnd) => Promise<void>

/** Stores everything that the release knows, and returns the checks that it is still there. */
async function fill(server: Fnd, release: Release): Promise<Check[]> {
  const old = await binaryOf(release)
  using work = new Workspace(server, files)
  const fnd = (line: string) => runOk(old, server, line)
  const deploy = (path: string, name: string, flags = '') =>
    fnd(`deploy ${join(work.dir, path)} --app shop --name ${name} ${flags}`.trim())
  const checks: Check[] = []
  const serves = (path: string, text: string) =>
    checks.push(async later => expect(await get(later, path)).toBe(text))

  await deploy('greet.ts', 'greet', '--memory 256')
  await fnd('config set shop WORD=hello')
  serves('/t/shop/greet', release.commandVersion >= 5 ? 'hello,hidden' : 'hello,no secret')
  if (release.commandVersion >= 5) {
    await fnd('secrets set shop KEY=hidden')
    const url = `${server.url}/t/shop/greet`
    const [done, delayed] = [await enqueue(url), await enqueue(url, 'body', { 'fnd-delay': '1h' })]
    await waitForResult(server, done)
    checks.push(async later => {
      expect((await stateOf(later, done)).state).toBe('done')
      expect((await stateOf(later, delayed)).state).toBe('delayed')
      const request = await later.request('GET', `/fnd/v1/calls/${delayed.id}/request`)
      expect(await request.text()).toBe('body')
    })
  }
  if (release.commandVersion >= 6) {
    await fnd('redis enable shop')
    await redis(old, server, 'HSET', 'cart', 'apples', '3')
    await deploy('service', 'service')
    const { token } = await server.api('POST', '/fnd/v1/tokens', { name: 'ci', role: 'deploy' })
    serves('/t/shop/service/', 'service')
    checks.push(async later => {
      expect(await redis(binary, later, 'HGET', 'cart', 'apples')).toBe('3')
      const headers = { authorization: `Bearer ${token}` }
      expect((await fetch(`${later.url}/v2/apps`, { headers })).status).toBe(200)
    })
  }
  if (release.commandVersion >= 7) {
    await deploy('site', 'site')
    await deploy('ledger', 'ledger', '--volume data')
    expect((await fetch(`${server.url}/t/shop/ledger/7`, { method: 'POST' })).status).toBe(200)
    serves('/t/shop/site/', 'home')
    serves('/t/shop/ledger/', '[7]')
  }
  return [...checks, await checkOfObjects(server)]
}

/** Apps, functions and triggers keep their fields. Only their URLs follow the server's address. */
async function checkOfObjects(server: Fnd): Promise<Check> {
  const appId = await server.appId('shop')
  const paths = ['/v2/apps', `/v2/fns?app_id=${appId}`, `/v2/triggers?app_id=${appId}`]
  const read = async (from: Fnd) => {
    const lists = await Promise.all(paths.map(path => from.api('GET', path)))
    return JSON.parse(JSON.stringify(lists).replaceAll(`:${from.port}`, ''))
  }
  const stored = await read(server)
  return async later => expect(await read(later)).toMatchObject(stored)
}

/** What has gone since the last release. Each has an upgrade step in the changelog. */
const announcedRemovals = [
  'POST /fnd/v1/deploys 200.start.node',
  'POST /fnd/v1/projects 200.functions[].start.node',
  'GET /fnd/v1/apps/{}/rollouts 200.items[].failure.node_version',
  'GET /fnd/v1/fns/{}/rollouts 200.items[].failure.node_version',
  'POST /fnd/v1/trials 200.node',
]

async function checkInterface(release: Release): Promise<void> {
  await using later = await Fnd.start(env)
  const current = new Set([...(await commandsOf(binary)), ...(await routesOf(later.url))])
  const old = await binaryOf(release)
  await using server = new Fnd(env)
  await server.start(old)
  const promised = [...(await commandsOf(old)), ...(await routesOf(server.url))]
  expect(promised).toContain('fnd deploy --memory')
  expect(promised).toContain('GET /v2/apps 200.items[].name')
  expect(promised.filter(line => !current.has(line))).toEqual(announcedRemovals)
}

async function checkData(release: Release): Promise<void> {
  const old = await binaryOf(release)
  await using server = new Fnd(env)
  await server.start(old)
  const checks = await fill(server, release)
  const backup = join(server.dir, 'fnd.backup')
  await runOk(old, server, `backup ${backup}`)
  const script = [
    'fns show shop/greet',
    'fns show shop/none',
    'apps list --none',
    'call shop/greet',
  ]
  const codesOf = async (program: string) => {
    const results = await Promise.all(script.map(line => run(program, server, line)))
    return results.map(({ code }) => code)
  }
  const codes = await codesOf(old)
  expect(codes).toEqual([0, 5, 2, 0])

  await server.stop('SIGKILL')
  await server.start()
  for (const check of checks) await check(server)
  expect(await codesOf(binary)).toEqual(codes)
  if (release === lastRelease) expect(await codesOf(old)).toEqual(codes)
  await server.stop()

  await using restored = new Fnd(env)
  const restore = await restored.runBeside([binary, 'restore', backup, '--data', restored.dataDir])
  expect(restore.code, restore.stderr).toBe(0)
  await restored.start()
  for (const check of checks) await check(restored)
}

/**
 * All nodes die at once. Two of them have applied none of the entries, so their state hashes show
 * whether this fnd replays them with the results that the release had on the first node.
 */
async function checkStoppedCluster(release: Release): Promise<void> {
  await using old = await startOldCluster(release)
  const { cluster } = old
  const checks = await fill(cluster.node(0), release)
  await old.crash()
  await Promise.all(cluster.nodes.map(node => node.start()))
  await old.waitUntilUpgraded(cluster.nodes)
  await cluster.waitUntilConverged()
  for (const node of cluster.nodes) {
    for (const check of checks) await check(node)
    expect(node.logText()).not.toMatch(/damaged|repaired|"level":(50|60|"error"|"fatal")/)
  }
}

/** Several files share the releases, because building all of them takes too long for one job. */
export function testPromisesOf(releases: readonly Release[]): void {
  setDefaultTimeout(600_000)
  describe.each([...releases])('$commit', release => {
    if (release === lastRelease) {
      test('its commands, options, routes and fields still exist', () => checkInterface(release))
    }

    test('its data directory and its backup open whole, and its scripts still work', () =>
      checkData(release))

    test('its stopped cluster opens whole, with unapplied entries and queued calls', () =>
      checkStoppedCluster(release))
  })
}
