/** Rotation with crashes, absent nodes, joins and backups. */
import { Database } from 'bun:sqlite'
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { mkdirSync, readFileSync, rmdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { binary, type Deployed, Fnd } from '../../e2e/fnd.ts'
import { reservePeerPort } from '../../launcher.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'

setDefaultTimeout(180_000)

const env = { FND_SPARE_WORKERS: '0', FND_LOG_LEVEL: 'debug' }
let cluster: LocalCluster
let n1: Fnd
let n2: Fnd
let n3: Fnd
let work: Workspace
let fn: Deployed

const source = `const instance = crypto.randomUUID()
export default () => [process.env.A, process.env.REDIS_URL !== undefined, instance].join(' ')`
const keyOf = (node: Fnd) => readFileSync(join(node.dataDir, 'secrets.key'), 'utf8')
const call = async (node: Fnd, name = 'f') => (await fetch(`${node.url}/t/e2e/${name}`)).text()
const setSecrets = (node: Fnd, appId: string, set: object) =>
  node.api('PUT', `/fnd/v1/apps/${appId}/secrets`, { set })
const secretsOf = (count: number, value: string) =>
  Object.fromEntries(Array.from({ length: count }, (_, at) => [`K${at}`, value]))

function query(node: Fnd, sql: string): unknown[] {
  using db = new Database(join(node.dataDir, 'store/state.db'), { readonly: true })
  return db.query(sql).values().flat()
}

/** The generations of the keys that a node's values are encrypted with. */
function prefixesAt(node: Fnd): string {
  const tables = ['secrets', 'registries', 'redis_apps']
  const sql = tables.map(table => `SELECT substr(sealed, 1, 2) FROM ${table}`).join(' UNION ')
  return query(node, sql).join()
}

async function expectNewInstance(node: Fnd, name: string): Promise<void> {
  await node.deploy(name, { source })
  expect(await call(node, name)).toStartWith('value true ')
}

beforeAll(async () => {
  cluster = await LocalCluster.start(3, env)
  ;[n1, n2, n3] = cluster.nodes as [Fnd, Fnd, Fnd]
  work = new Workspace(n1)
  fn = await n1.deploy('f', { source }, { idle_timeout: 300 })
  await setSecrets(n1, fn.appId, { A: 'value' })
  await n1.api('PUT', `/fnd/v1/apps/${fn.appId}/redis`)
  const login = { username: 'u', password: 'p' }
  await n1.api('PUT', `/fnd/v1/apps/${fn.appId}/registries/registry.invalid`, login)
  await work.ok('backup before.backup')
})
afterAll(async () => {
  work[Symbol.dispose]()
  await cluster[Symbol.asyncDispose]()
})

/** Instances and URLs outlast a rotation, and an absent node follows by the log. */
async function rotateWithAbsentNode(): Promise<void> {
  await n3.stop('SIGKILL')
  const before = await call(n1)
  const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
  const queued = await fetch(fn.invokeUrl, { method: 'POST', headers })
  const versions = () => n1.api('GET', `/fnd/v1/fns/${fn.id}/versions`)
  const [urls, oldKey] = [await versions(), keyOf(n1)]
  expect(await work.run('rotate secrets-key')).toMatchObject({
    stdout: 're-encrypted 3 values with a new key\n',
    stderr: expect.stringMatching(/node 3 \(.+\) did not confirm/),
  })
  expect(await work.json('rotate admin-token')).toMatchObject({ pending_nodes: [3], tokens: [] })
  // This change builds the function's spec anew, from the re-encrypted rows.
  await n1.api('PUT', `/v2/fns/${fn.id}`, { annotations: { note: 'changed' } })
  // With busy cores, a call may start another instance on the other node.
  const isServing = async () => [await call(n1), await call(n2)].includes(before)
  await until(isServing, 'the instance from before responds')
  expect(await versions()).toEqual(urls)
  expect((await fetch(queued.headers.get('location') ?? '')).status).toBe(200)

  await n3.start()
  await until(() => n3.token === n1.token && keyOf(n3) === keyOf(n1), 'the files are rewritten')
  expect(keyOf(n1)).not.toBe(oldKey)
  await expectNewInstance(n3, 'by-log')
  await until(isServing, 'it has not been replaced meanwhile')
  const newKey = keyOf(n1).split('\n')[1]?.split(' ')[0] ?? ''
  for (const node of cluster.nodes) {
    const where = [join(node.dataDir, 'store'), node.logPath]
    expect(Bun.spawnSync(['grep', '-rlF', '-e', n1.token, '-e', newKey, ...where]).exitCode).toBe(1)
  }
}

/** 3,000 secrets are re-encrypted although the node dies and a secret is set. */
async function crashDuringRotation(): Promise<void> {
  await cluster.waitUntilHealthy()
  const ids = await Promise.all(Array.from({ length: 30 }, (_, at) => n1.appId(`app${at}`)))
  await Promise.all(ids.map(id => setSecrets(n1, id, secretsOf(100, 'x'))))
  const old = keyOf(n2)
  const rotating = n2.request('POST', '/fnd/v1/rotate/secrets-key', {}).catch(() => undefined)
  for (let count = 0; keyOf(n1) === old; count++) await setSecrets(n1, fn.appId, { B: `${count}` })
  await n2.stop('SIGKILL')
  await rotating
  await n2.start()
  for (const node of cluster.nodes) await until(() => prefixesAt(node) === 'k2', 'all is new')
  await expectNewInstance(n2, 'after-crash')
}

/** A node that was down follows by a snapshot. */
async function followBySnapshot(): Promise<void> {
  await n3.stop()
  await work.ok('rotate secrets-key')
  await work.ok('rotate admin-token')
  const filler = await n1.appId('filler')
  for (let count = 0; count < 180; count++) {
    await setSecrets(n1, filler, secretsOf(5, 'x'.repeat(65_000)))
  }
  await n3.start()
  await until(() => n3.token === n1.token && keyOf(n3) === keyOf(n1), 'the files are rewritten')
  await until(() => n3.logText().includes('installed a snapshot'), 'it has needed a snapshot')
  await expectNewInstance(n3, 'by-snapshot')
}

/** A node joins afterwards, but not with a revoked token. */
async function joinAfterRotation(): Promise<void> {
  const [revoked, valid] = [await work.json('token'), await work.json('token')]
  await work.ok(`token revoke ${revoked.token}`)
  const peerPort = await reservePeerPort()
  const nodeWith = ({ token }: { token: string }) =>
    new Fnd({
      ...env,
      ...peerPort,
      FND_JOIN: n3.environment.FND_ADVERTISE ?? '',
      FND_JOIN_TOKEN: token,
    })
  await using refused = nodeWith(revoked)
  await expect(refused.start()).rejects.toThrow('was revoked')
  await using joined = nodeWith(valid)
  await joined.start()
  expect(joined.token).toBe(n1.token)
  await until(async () => (await fetch(`${joined.url}/readyz`)).ok, 'it has caught up')
  await expectNewInstance(joined, 'joined')
  expect(await work.json('token list')).toMatchObject([{ id: valid.id, uses: 1 }])
}

/** The command prints the new token although the response is lost. */
async function loseResponse(): Promise<void> {
  using proxy = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const response = await fetch(n1.url + new URL(request.url).pathname, request)
      return request.method === 'POST' ? new Response('', { status: 504 }) : response
    },
  })
  const old = n1.token
  const { stdout, stderr, code } = await work.run(`rotate admin-token --url ${proxy.url}`)
  expect([code, stdout]).toEqual([0, `${n1.token}\n`])
  expect(n1.token).not.toBe(old)
  expect(stderr).toContain('the response was lost')
}

/** Backups from before and after restore, and a wrong key stops a rotation. */
async function restoreBackups(): Promise<void> {
  await work.ok('backup after.backup')
  for (const name of ['after', 'before']) {
    await using node = new Fnd(env)
    await work.ok(`restore ${name}.backup --data ${node.dataDir}`)
    await node.start()
    expect(node.token === n1.token).toBe(name === 'after')
    expect(await call(node)).toStartWith('value true ')
    await node.api('POST', '/fnd/v1/rotate/admin-token', {})
    await expectNewInstance(node, 'restored')
    if (name === 'after') continue
    await node.stop()
    rmSync(join(node.dataDir, 'secrets.key'))
    await node.start()
    const refusal = await work.fails('rotate secrets-key', { server: node })
    expect(refusal).toContain('cannot decrypt 3 values, such as the secret A of e2e')
    expect(await work.json('rotate secrets-key --force', { server: node })).toMatchObject({
      unreadable: 3,
    })
  }
}

/** A file that cannot be written is reported, and a recovery writes it. */
async function recoverUnwritableFile(): Promise<void> {
  const obstacle = join(n2.dataDir, 'admin.token.partial')
  mkdirSync(obstacle)
  const token = (await work.ok('rotate admin-token')).trim()
  expect(n2.token).not.toBe(token)
  const { stdout } = await work.run('status', { server: { url: n2.url, token } })
  expect(stdout).toContain('admin.token cannot be rewritten')
  await Promise.all(cluster.nodes.map(node => node.stop('SIGKILL')))
  rmdirSync(obstacle)
  await work.ok(`recover --data ${n2.dataDir} --yes`)
  expect(n2.token).toBe(token)
  await n2.start('env', ['-u', 'FND_JOIN', binary])
  await expectNewInstance(n2, 'recovered')
}

test(
  'keys are rotated through crashes, a join, backups and a recovery',
  async () => {
    await runSteps([
      rotateWithAbsentNode,
      crashDuringRotation,
      followBySnapshot,
      joinAfterRotation,
      loseResponse,
      restoreBackups,
      recoverUnwritableFile,
    ])
  },
  storyMs,
)
