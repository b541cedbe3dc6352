/** Injects each problem on one node, and reads `fnd status` on another. */

import { afterAll, beforeAll, beforeEach, expect, setDefaultTimeout, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { binary, descendants } from '../../e2e/fnd.ts'
import { freePort } from '../../launcher.ts'
import { cli } from '../../tls/clients.ts'
import { until } from '../../until.ts'
import { shiftedClock } from '../shifted-clock.ts'
import { startCluster, type TmpfsNode } from './tmpfs-cluster.ts'

setDefaultTimeout(180_000)

const dir = mkdtempSync(join(tmpdir(), 'fnd-status-'))
const tls = { FND_TLS_CERT_FILE: join(dir, 'cert.pem'), FND_TLS_KEY_FILE: join(dir, 'key.pem') }
let cluster: Awaited<ReturnType<typeof startCluster>>
let [n1, n2, n3] = [] as unknown as typeof cluster.nodes

function issue(ageDays: number, lifeDays: number): void {
  const key = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes']
  const names = ['-subj', '/CN=shop.test', '-addext', 'subjectAltName=DNS:shop.test']
  const files = ['-keyout', tls.FND_TLS_KEY_FILE, '-out', tls.FND_TLS_CERT_FILE]
  const openssl = ['openssl', 'req', '-x509', '-days', String(lifeDays), ...key, ...names, ...files]
  execFileSync('env', [...shiftedClock(`-${ageDays}d`), ...openssl], { stdio: 'pipe' })
}

beforeAll(async () => {
  issue(0, 1)
  cluster = await startCluster([{ FND_REQUIRE_ISOLATION: '1' }, { FND_SPARE_WORKERS: '0' }, tls])
  ;[n1, n2, n3] = cluster.nodes
})

afterAll(async () => {
  await cluster[Symbol.asyncDispose]()
  rmSync(dir, { recursive: true })
})

/** Waits until `code` is the only warning, then checks what an operator sees. */
async function expectWarning(node: TmpfsNode, code: string, message: RegExp, remedy: string) {
  await until(async () => (await node.status()).warnings.map(one => one.code).join() === code, code)
  const { code: exitCode, out } = await node.cli('status')
  expect(out).toMatch(message)
  expect(out.split(`[${code}]\n`)[1]).toContain(remedy)
  expect(exitCode).toBe(6)
}

const healthy = () => until(async () => (await n1.status()).code === 0, 'the cluster is healthy')
const metricsOf = async (node: TmpfsNode) => (await fetch(`${node.url}/metrics`)).text()

let isN2Wrapped = false

async function restartN2(program = binary, ...flags: string[]): Promise<void> {
  await n2.stop()
  await n2.start(program, flags)
  isN2Wrapped = program !== binary
}

beforeEach(async () => {
  for (const node of cluster.nodes) node.process.kill('SIGCONT')
  if (isN2Wrapped) await restartN2()
  await healthy()
})

test('reports that functions cannot start, even before the first call', async () => {
  const worker = join(n2.dataDir, 'run/worker.js')
  chmodSync(worker, 0o600)
  const message = /n2 \(node 2\): functions cannot start.*(EACCES|worker\.js)/s
  await expectWarning(n3, 'functions-cannot-start', message, 'fnd doctor')
  expect(await metricsOf(n2)).toContain('fnd_warnings{code="functions-cannot-start"} 1')
  expect(await metricsOf(n1)).not.toContain('fnd_warnings{')
  expect(await n2.cli('doctor')).toMatchObject({
    code: 1,
    out: expect.stringContaining('FAIL  function: functions cannot start'),
  })
  chmodSync(worker, 0o644)
  await healthy()
})

test('reports a data directory that does not allow executables', async () => {
  n2.remount('noexec')
  await expectWarning(n1, 'data-noexec', /n2 \(node 2\): programs .* cannot start/, 'noexec')
  n2.remount('exec')
  await healthy()
})

test('does not blame a node for broken user code', async () => {
  const broken = await n1.deploy('broken', { source: 'process.exit(1)' })
  expect((await fetch(broken.url)).status).toBe(502)
  await healthy()
  expect(await metricsOf(n1)).not.toContain('fnd_warnings{')
})

test('reports a disk that is nearly full, full, or out of inodes', async () => {
  n2.leaveFree(150)
  await expectWarning(n1, 'disk-low', /n2 \(node 2\): .* nearly full: 1\d\d of/, n2.dataDir)
  expect((await n1.status('--ignore', 'disk-low')).code).toBe(0)
  n2.leaveFree(100)
  await expectWarning(n3, 'disk-full', /n2 \(node 2\): .* is full: .* 507/, 'free space')
  n2.leaveFree(2000)
  const files = Array.from({ length: 3850 }, (_, at) => join(n2.dataDir, `filler-${at}`))
  for (const file of files) writeFileSync(file, '')
  await expectWarning(n1, 'disk-low', /n2 \(node 2\): .* inodes are left/, 'free space')
  for (const file of files) rmSync(file)
  await healthy()
})

test('reports a certificate that expires soon, has expired, or cannot be loaded', async () => {
  const file = tls.FND_TLS_CERT_FILE
  issue(80, 90)
  await expectWarning(n1, 'certificate-expiring', /n3 \(node 3\): .* shop.test expires soon/, file)
  issue(91, 90)
  await expectWarning(n2, 'certificate-expired', /n3 \(node 3\): .* shop.test expired at/, file)
  const failure = { code: 1, out: expect.stringMatching(/FAIL {2}certificate.* expired at/) }
  expect(await n3.cli('doctor')).toMatchObject(failure)
  const noServer = {
    FND_URL: `http://127.0.0.1:${await freePort()}`,
    FND_DATA: join(dir, 'none'),
    ...tls,
  }
  expect(await cli(noServer, 'doctor')).toMatchObject(failure)
  issue(0, 1)
  await healthy()
  writeFileSync(file, 'damaged')
  await expectWarning(n1, 'certificate-unusable', /n3 \(node 3\): .* cannot be loaded/, 'repair')
  issue(0, 1)
  await healthy()
})

test('reports a wrong clock, and every node names the same one', async () => {
  await restartN2('env', ...shiftedClock('+10'), binary)
  for (const node of cluster.nodes) {
    await expectWarning(node, 'clock-skew', /the clock of n2 .* is (9|10)\.\d s ahead/, 'NTP')
  }
})

test('reports a node that lacks the isolation that another requires', async () => {
  await restartN2('setpriv', '--bounding-set=-sys_admin', '--inh-caps=-sys_admin', binary)
  const message = /n2 \(node 2\): apps run without isolation.* set on n1/
  await expectWarning(n3, 'isolation-missing', message, 'CAP_SYS_ADMIN')
})

test('reports an unreachable Docker daemon', async () => {
  await restartN2('env', `DOCKER_HOST=unix://${dir}/docker.sock`, binary)
  const message = /n2 \(node 2\): containers cannot start/
  await expectWarning(n1, 'docker-unreachable', message, 'start the daemon')
})

test('status reports a frozen node, and doctor needs no quorum and leaves nothing', async () => {
  await restartN2()
  await healthy()
  n3.process.kill('SIGSTOP')
  const frozen = await n1.status()
  expect(frozen.code).toBe(6)
  expect(frozen.warnings.flatMap(one => one.nodes ?? [])).toEqual([3])
  n1.process.kill('SIGSTOP')
  await until(async () => (await n2.status()).code === 7, 'there is no quorum')
  // The node removes this file by itself, once it has run for a while.
  const files = () =>
    readdirSync(n2.dataDir, { recursive: true })
      .filter(name => name !== 'unfinished-starts')
      .sort()
  const before = files()
  expect(await n2.cli('doctor')).toMatchObject({
    code: 0,
    out: expect.stringContaining('ok    function: a test function started and responded'),
  })
  expect(files()).toEqual(before)
  expect(descendants(n2.pid)).toEqual([])
})
