/** Live data comes before history, on real small file systems. */

import { expect, test } from 'bun:test'
import { execSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Warning } from '../../../src/model/warnings/health.ts'
import type { WireVolumeSnapshot } from '../../../src/wire/volumes.ts'
import { Workspace } from '../../deploy/workspace.ts'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'
import { SmallDisk } from './small-disk.ts'

const source = `import { execSync } from 'node:child_process'
  export default command => 'ok' + execSync(command, { cwd: 'data' })`
const checksums = 'find . -type f | LC_ALL=C sort | xargs cksum; find . -type l | xargs -r readlink'
const volumePath = '/fnd/v1/volumes/default/shell'

/** A server whose data directory is an ext4 of its own, with an app that runs commands. */
class SmallServer implements AsyncDisposable {
  readonly #resources = new AsyncDisposableStack()
  readonly fnd = this.#resources.use(new Fnd())
  readonly user = this.#resources.use(new Workspace(this.fnd, { 'shell.js': source }))
  readonly disk: SmallDisk

  constructor(mib: number) {
    this.disk = this.#resources.use(new SmallDisk(this.fnd, mib))
  }

  async deploy(): Promise<void> {
    await this.fnd.start()
    await this.user.ok('deploy shell.js --name shell --volume data --memory 512 --timeout 120')
  }

  async run(command: string): Promise<string> {
    const output = await this.user.get('/t/default/shell', { method: 'POST', body: command })
    expect(output).toStartWith('ok')
    return output.slice('ok'.length)
  }

  async write(name: string, mib: number): Promise<void> {
    await this.run(`head -c ${mib}M /dev/urandom > ${name}`)
  }

  async snapshot(): Promise<number> {
    return (await this.fnd.api('POST', `${volumePath}/snapshots`)).number
  }

  async snapshots(): Promise<number[]> {
    const { items } = await this.fnd.api('GET', `${volumePath}/snapshots`)
    return items.map(({ number }: WireVolumeSnapshot) => number)
  }

  async copyOut(flags = ''): Promise<string> {
    const cwd = join(this.fnd.dir, crypto.randomUUID())
    await this.user.ok(`volumes cp shell:data ${cwd} ${flags}`.trim())
    return execSync(checksums, { cwd }).toString()
  }

  async untilWarned(code: string): Promise<void> {
    await until(async () => {
      const { warnings } = (await this.fnd.api('GET', '/fnd/v1/status')).cluster
      return warnings.some((one: Warning) => one.code === code)
    }, code)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync()
  }
}

test('old snapshots give way to new ones, and a restore needs no third copy', async () => {
  await using server = new SmallServer(1100)
  await server.deploy()
  await server.write('index', 90)
  // Beside the reserve and the margin, this holds two snapshots but not three.
  server.disk.leaveFree(128 + 72 + 250)
  const oldest = await server.snapshot()
  await server.write('index', 90)
  await server.snapshot()
  await server.write('index', 90)
  const wanted = await server.snapshot()
  const before = await server.run(checksums)
  expect(await server.snapshots()).not.toContain(oldest)
  await server.untilWarned('volume-snapshots-thinned')

  const others = (await server.snapshots()).filter(number => number < wanted)
  for (const number of others)
    await server.fnd.request('DELETE', `${volumePath}/snapshots/${number}`)
  server.disk.leaveFree(128 + 85)
  await server.untilWarned('volume-disk-low')
  await server.run('echo mistake >> index')
  const after = await server.run(checksums)
  const { previous } = await server.user.json(`volumes restore shell ${wanted} --yes`)
  expect(await server.run(checksums)).toBe(before)
  expect(await server.copyOut(`--snapshot ${previous}`)).toBe(after)

  // These files cannot be saved, so they must not be replaced.
  await server.write('index', 90)
  const unsaved = await server.run(checksums)
  expect(await server.user.fails(`volumes restore shell ${previous} --yes`)).toContain(
    'fnd volumes cp',
  )
  expect(await server.copyOut()).toBe(unsaved)
  await server.user.ok('volumes rm shell data/index --yes')
  await server.user.ok(`volumes restore shell ${previous} --yes`)
  expect(await server.run(checksums)).toBe(after)
}, 240_000)

test('a volume displaces its last snapshot, and is still backed up and copied out', async () => {
  await using server = new SmallServer(900)
  await server.deploy()
  await server.run(
    'mkdir a; touch a/empty; echo 1 > a/é; ln a/é hard; ln -s /etc link; truncate -s 9M a.holes; echo 2 >> a.holes',
  )
  await server.write('film0', 100)
  const only = await server.snapshot()
  expect(await server.copyOut()).toBe(await server.run(checksums))
  await server.write('film1', server.disk.freeMib() - 128 - 50)
  await until(async () => !(await server.snapshots()).includes(only), 'the snapshot is gone')
  await until(() => server.disk.freeMib() > 128 + 120, 'its space is free')
  await server.write('film2', 80)
  const files = await server.run(checksums)
  await server.untilWarned('volume-disk-low')
  expect(await server.user.fails('volumes snapshot shell')).toContain('out of space')
  expect(await server.user.fails('volumes cp shell:data/link/hostname .')).toContain('has no')

  // A client that leaves must not keep the app stopped.
  await (await server.fnd.request('GET', `${volumePath}/files?path=data`)).body?.cancel()
  await server.run('ls')
  expect(await server.copyOut()).toBe(files)
  const backup = join(server.fnd.dir, 'backup')
  await server.user.ok(`backup ${backup}`)
  await server.run('ls')

  await using replacement = new SmallServer(900)
  await server.user.ok(`restore ${backup} --data ${replacement.fnd.dataDir}`)
  await replacement.fnd.start()
  expect(await replacement.run(checksums)).toBe(files)
  await replacement.run('rm film*')
  expect(await replacement.snapshot()).toBeGreaterThan(only)
}, 240_000)

test('a third of a small disk is restored in place, even if the node is killed', async () => {
  await using server = new SmallServer(1536)
  const { fnd } = server
  await server.deploy()
  // This puts off the periodic snapshot, which would compete with the writer for the space.
  await server.snapshot()
  await server.write('films', Math.ceil(0.35 * 1536))
  await server.run('echo right > index')
  const wanted = await server.snapshot()
  const before = await server.run(checksums)
  await server.run('echo wrong > index')

  const present = execSync(`ls -d ${fnd.dataDir}/volumes/*/*/files`).toString().trim()
  const restoring = server.user.run(`volumes restore shell ${wanted} --yes`)
  await until(() => !existsSync(present), 'the present files are deleted', 180_000)
  await fnd.stop('SIGKILL')
  expect(fnd.logText()).toContain('no room for a second directory')
  await restoring
  await fnd.start()
  const isReady = async () => (await fnd.api('GET', '/fnd/v1/volumes')).items[0].state === 'ready'
  await until(isReady, 'the restore has ended', 180_000)
  expect(await server.run(checksums)).toBe(before)

  const { items } = await fnd.api('GET', `${volumePath}/snapshots`)
  const previous = items.find(({ reason }: WireVolumeSnapshot) => reason === 'restore').number
  await server.user.ok(`volumes cp shell:data/index saved --snapshot ${previous}`)
  expect(await Bun.file(join(server.user.dir, 'saved')).text()).toBe('wrong\n')
}, 400_000)

test('the code of a removed app is freed at once on a small disk', async () => {
  await using server = new SmallServer(300)
  await server.fnd.start()
  server.user.write({ Procfile: 'worker: sleep 999\n', program: randomBytes(20 * 2 ** 20) })
  await server.user.ok('deploy . --app large --name large')
  const freeMib = server.disk.freeMib()
  await server.user.ok('apps rm large --recursive --yes')
  await until(() => server.disk.freeMib() > freeMib + 15, 'the space is free')
}, 60_000)

test('a volume that the disk cannot hold leaves the running service its files', async () => {
  await using server = new SmallServer(250)
  const { fnd, user } = server
  await fnd.start()
  user.write({
    'web/server.js': `require('fs').mkdirSync('data', { recursive: true })
      ${ledgerFiles['server.js']}`,
    'web/Procfile': ledgerFiles.Procfile,
  })
  await user.ok('deploy web --app shop --name web')
  const ledger = new Ledger()
  await ledger.write(fnd)
  expect(await user.fails('fns update shop/web --volume data')).toContain('disk is full')
  await ledger.write(fnd)
  await ledger.check(fnd)
})
