/** The cluster commands, against the real API over a mock cluster of three nodes. */
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'bun:test'
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { scaleApi } from '../../src/api/cluster/scale.ts'
import { jsonResponse } from '../../src/api/objects/json.ts'
import { FndError } from '../../src/base/errors.ts'
import type { ScaleReport } from '../../src/status/scale.ts'
import { ClusterFixture } from '../api/cluster-fixture.ts'
import { type Harness, openApi, serveApi, token } from '../api/harness.ts'
import { scratchDir } from '../files.ts'
import { runInProcess } from './in-process.ts'

const cluster = new ClusterFixture()
let api: Harness
let listener: Bun.Server<unknown>
const dir = scratchDir()
let isBackupCut = false
let hasLeader = true
const steady: ScaleReport = {
  hint: 'steady',
  wanted: 3,
  there: 3,
  nodes: [],
  reasons: [{ code: 'missing', message: 'n3 could not be asked' }],
  missing: [{ id: 3, name: 'n3' }],
}
let scale = steady

async function* backup() {
  yield new TextEncoder().encode('first ')
  await Bun.sleep(1)
  if (isBackupCut) throw new Error('the disk broke')
  yield new TextEncoder().encode('second')
}

const backups = {
  open: async () => ({ body: backup(), index: 77, fileName: 'fnd-c-1-77.backup', missing: [] }),
}

beforeAll(async () => {
  const readBarrier = {
    linearize: async () => {
      if (!hasLeader) throw new FndError('no-quorum', { detail: '1 of 3' })
    },
    atLeast: async () => undefined,
    appliedIndex: 7,
  }
  const none = () => jsonResponse({ items: [] })
  const nothingToMove = { 'GET /fnd/v1/volumes': none, 'GET /fnd/v1/services': none }
  const features = [scaleApi(async () => scale), nothingToMove]
  api = await openApi({ cluster, backups, readBarrier, features })
  await api.call('POST', '/v2/apps', { name: 'shop' })
  listener = serveApi(api)
})
afterAll(async () => {
  await listener.stop(true)
  await api[Symbol.asyncDispose]()
})
beforeEach(() => {
  cluster.asked.length = 0
  cluster.states.clear()
  cluster.gone.clear()
  cluster.failure = undefined
  cluster.leaderId = 1
  cluster.warnings = []
  cluster.health = 'healthy'
  isBackupCut = false
  hasLeader = true
  scale = steady
})

const run = (args: string[]) =>
  runInProcess(args, { server: { url: `http://127.0.0.1:${listener.port}`, token }, cwd: dir })

describe('nodes', () => {
  test('without a subcommand, lists the nodes in a table', async () => {
    const { stdout, exitCode } = await run(['nodes'])
    expect(exitCode).toBe(0)
    expect(stdout).toBe(
      [
        'ID  NAME  ROLE     STATE   HEALTH  LAG    RTT     VERSION  COMMIT  ADDRESS        FILES',
        '1   n1    leader   active  up      0      -       0.1.0    -       10.0.0.1:8081  -',
        '2   n2    voter    active  down    -      1.3 ms  0.1.0    -       10.0.0.2:8081  -',
        '3   n3    learner  active  slow    70000  1.3 ms  0.1.0    -       10.0.0.3:8081  -',
        '',
      ].join('\n'),
    )
    expect((await run(['nodes', 'ls'])).stdout).toBe(stdout)
    expect(JSON.parse((await run(['nodes', '--json'])).stdout)).toMatchObject({
      leader_id: 1,
      items: [{ id: 1 }, { id: 2, lag: null }, { id: 3 }],
    })
  })

  test('without a leader, the list says whose view it shows', async () => {
    cluster.leaderId = undefined
    expect((await run(['nodes'])).stdout).toContain('as node 1 sees it; it knows no leader')
  })

  test('actions accept a node name or id', async () => {
    expect((await run(['nodes', 'drain', 'n2'])).stdout).toBe('node n2 (2) drained\n')
    expect((await run(['nodes', 'undrain', '2'])).stdout).toBe('node n2 (2) accepts calls again\n')
    expect((await run(['nodes', 'promote', 'n3'])).stdout).toBe('node n3 (3) is a voter\n')
    expect((await run(['nodes', 'demote', 'n2'])).stdout).toBe('node n2 (2) is a learner\n')
    expect((await run(['nodes', 'transfer', 'n2'])).stdout).toBe('node 2 is the leader\n')
    expect((await run(['nodes', 'transfer'])).stdout).toBe('node 2 is the leader\n')
    expect(cluster.asked).toEqual([
      'drain 2',
      'undrain 2',
      'promote 3',
      'demote 2',
      'transfer 2',
      'transfer undefined',
    ])
  })

  test('an unknown name gives "not found" and suggests a similar one', async () => {
    const { exitCode, stderr } = await run(['nodes', 'drain', 'n22'])
    expect({ exitCode, stderr }).toMatchObject({
      exitCode: 5,
      stderr: expect.stringContaining('there is no node n22\nhint: did you mean n2'),
    })
  })

  test('rm waits until the node is removed', async () => {
    expect((await run(['nodes', 'rm', 'n3'])).stdout).toBe('removed node n3 (3)\n')
    expect((await run(['nodes', 'rm', '--force', 'n2'])).stdout).toBe('removed node n2 (2)\n')
    expect(cluster.asked).toEqual(['remove 3', 'remove 2 by force'])
    cluster.gone.clear()
    cluster.isStuck = true
    const { stdout } = await run(['nodes', 'rm', 'n3', '--no-wait'])
    cluster.isStuck = false
    expect(stdout).toBe('node n3 (3) is leaving the cluster\n')
  })

  test("prints the server's error and when to retry", async () => {
    cluster.failure = 'no-quorum'
    const { exitCode, stderr } = await run(['nodes', 'promote', 'n3'])
    expect({ exitCode, stderr }).toEqual({
      exitCode: 1,
      stderr: 'error: A majority of the voters cannot be reached\nhint: try again in 5 s\n',
    })
  })

  test('lists and approves nodes that are waiting to join', async () => {
    const { stdout } = await run(['nodes', 'pending'])
    expect(stdout).toContain('FINGERPRINT  NAME  ADDRESS        FROM')
    expect(stdout).toContain('ab12-cd34    n4    10.0.0.4:8081  10.0.0.4')
    expect((await run(['nodes', 'approve', 'ab12-cd34'])).stdout).toBe('node 4 is joining\n')
    expect((await run(['nodes', 'approve', 'x'])).exitCode).toBe(5)
  })

  test('names of nodes are completed', async () => {
    const { stdout } = await run(['complete', '--', 'nodes', 'drain', ''])
    expect(stdout).toBe('n1\t\nn2\t\nn3\t\n:space\n')
  })
})

test('without a quorum, reads return local data with a warning', async () => {
  hasLeader = false
  const { stdout, stderr, exitCode } = await run(['apps', 'list'])
  expect(exitCode).toBe(0)
  expect(stdout).toContain('shop')
  expect(stderr).toBe(
    'warning: A majority of the voters cannot be reached: 1 of 3; ' +
      `showing possibly stale data from http://127.0.0.1:${listener.port}\n`,
  )
  hasLeader = true
  expect((await run(['apps', 'list'])).stderr).toBe('')
})

describe('status', () => {
  test('fits on one screen', async () => {
    const { stdout, stderr, exitCode } = await run(['status'])
    expect({ exitCode, stderr }).toEqual({ exitCode: 0, stderr: '' })
    expect(stdout).toContain('cluster    healthy (c-1)\n')
    expect(stdout).toContain('leader     n1 (node 1), term 7\n')
    expect(stdout).toContain('quorum     1 of 2 alive, 2 needed\n')
    expect(stdout).toContain('nodes      2 voters, 1 learner\n')
    expect(stdout).toContain('log        applied 119, 1 committed and not applied, last 121\n')
    expect(stdout.split('\n').length).toBeLessThan(24)
  })

  test('shows the autoscaling hint and its reason', async () => {
    const line = async () => /^scale +(.*)$/m.exec((await run(['status'])).stdout)?.[1]
    expect(await line()).toBe('steady: n3 could not be asked')
    scale = { ...scale, hint: 'out', wanted: 4 }
    expect(await line()).toBe('out to 4 nodes: n3 could not be asked')
    expect(JSON.parse((await run(['status', '--json'])).stdout).scale).toEqual({
      hint: 'out',
      nodes: 4,
      nodes_now: 3,
      reasons: scale.reasons,
      items: [],
      missing: scale.missing,
    })
  })

  test('warnings include a hint, and set the exit code', async () => {
    cluster.health = 'degraded'
    cluster.warnings = [{ code: 'voter-down', message: 'n2 is down', hint: 'start fnd there' }]
    const { stdout, stderr, exitCode } = await run(['status'])
    expect({ exitCode, stderr }).toEqual({
      exitCode: 6,
      stderr: 'error: the cluster works, with 1 warning\n',
    })
    expect(stdout).toContain('Warnings:\n  n2 is down [voter-down]\n        → start fnd there\n')

    cluster.warnings = [...cluster.warnings, { code: 'disk-low', message: 'n2 is full', hint: '' }]
    expect((await run(['status', '--ignore', 'disk-low'])).stderr).toBe(
      'error: the cluster works, with 2 warnings; the exit code ignores 1 of them\n',
    )
  })

  test('without a quorum, prints the status and exits with 7', async () => {
    cluster.health = 'no-quorum'
    cluster.leaderId = undefined
    const { stdout, exitCode } = await run(['status', '--json'])
    expect(exitCode).toBe(7)
    expect(JSON.parse(stdout).cluster).toMatchObject({ health: 'no-quorum', leader_id: null })
  })
})

test('token prints only the token when the output is not a terminal', async () => {
  const { stdout, stderr } = await run(['token', '--ttl', '2h'])
  expect({ stdout, stderr }).toEqual({
    stdout: expect.stringMatching(/^fnd-abc\.1\.[\w-]{22}\n$/),
    stderr: '',
  })
  await run(['token'])
  await run(['token', '--ttl', '1h30m'])
  expect(cluster.asked).toEqual(['token 7200000', 'token 86400000', 'token 5400000'])
  expect((await run(['token', '--ttl', 'soon'])).exitCode).toBe(2)
  expect((await run(['token', '--ttl', '60d'])).stderr).toContain('between 1m and 30d')
})

test('leave waits until the node has exited', async () => {
  cluster.onLeave = () => void setTimeout(() => listener.stop(true), 300)
  const { stdout, exitCode } = await run(['leave'])
  cluster.onLeave = () => {}
  listener = serveApi(api)
  expect(exitCode).toBe(0)
  expect(stdout).toContain('left the cluster')
  cluster.failure = 'last-node'
  expect((await run(['leave'])).stderr).toContain('There is no other node')
})

describe('backup and restore', () => {
  test('a backup is written atomically, and only its owner can read it', async () => {
    const { stdout } = await run(['backup'])
    expect(stdout).toBe('saved entry 77 to fnd-c-1-77.backup: 12 bytes\n')
    const path = join(dir, 'fnd-c-1-77.backup')
    expect(readFileSync(path, 'utf8')).toBe('first second')
    expect(statSync(path).mode & 0o777).toBe(0o600)
    const again = await run(['backup'])
    expect(again).toMatchObject({ exitCode: 2 })
    expect(again.stderr).toContain('--force')
    expect((await run(['backup', '--force', '--json'])).stdout).toContain('"index": 77')
    expect((await run(['backup', '-'])).stdout).toBe('first second')
    isBackupCut = true
    const cut = await run(['backup', 'cut'])
    expect(cut.exitCode).toBe(1)
    expect(cut.stderr).toContain('the backup was interrupted')
    expect(existsSync(join(dir, 'cut'))).toBe(false)
    expect(existsSync(join(dir, 'cut.part'))).toBe(false)
  })

  test('restore needs a file and an empty directory', async () => {
    mkdirSync(join(dir, 'full'), { recursive: true })
    writeFileSync(join(dir, 'full', 'x'), '')
    writeFileSync(join(dir, 'some.backup'), '')
    expect((await run(['restore', 'none', '--data', 'new'])).stderr).toContain('no file none')
    const full = await run(['restore', 'some.backup', '--data', 'full'])
    expect(full).toMatchObject({ exitCode: 2 })
    expect(full.stderr).toContain('is not empty')
    expect((await run(['restore', 'some.backup'])).exitCode).toBe(2)
  })
})
