/** The life of a volume whose directory is a subvolume, or should be one. */
import { expect, test } from 'bun:test'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { $ } from 'bun'
import { Workspace } from '../../deploy/workspace.ts'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { Ledger, ledgerFiles } from '../../volumes/ledger.ts'
import { firstBootMs, Machine } from '../service/machine.ts'
import { checkVolume } from '../service/volume-checks.ts'
import { LoopDisk } from './loop-disk.ts'

const root = join(import.meta.dir, '../../..')
const fallback = 'read without a Btrfs snapshot'

class Server implements AsyncDisposable {
  readonly #resources = new AsyncDisposableStack()
  readonly disk = this.#resources.use(new LoopDisk('btrfs', 1536))
  readonly fnd = this.#resources.use(this.disk.newNode())
  readonly user = this.#resources.use(new Workspace(this.fnd, ledgerFiles))
  readonly ledger = new Ledger()

  async start(account = 'root'): Promise<void> {
    const { fnd } = this
    if (account === 'root') return fnd.start()
    await $`cp -n ${binary} ${fnd.dir}/fnd; chown ${account} ${fnd.dir} ${fnd.dataDir}/`
    const ids = [`--reuid=${account}`, '--regid=nogroup', '--clear-groups']
    await fnd.start('setpriv', [...ids, `${fnd.dir}/fnd`])
  }

  /** Returns the directory of the epoch. */
  async deploy(account?: string): Promise<string> {
    await this.start(account)
    await this.user.ok('deploy . --app shop --name web --volume data --snapshot-every 1h')
    await this.ledger.write(this.fnd)
    await this.snapshot()
    expect(this.disk.subvolumes()).toHaveLength(1)
    return join(this.disk.dir, this.disk.subvolumes().join())
  }

  async snapshot(): Promise<number> {
    return (await this.fnd.api('POST', '/fnd/v1/volumes/shop/web/snapshots')).number
  }

  async checkRestore(): Promise<void> {
    await this.ledger.write(this.fnd)
    await this.user.ok(`volumes restore shop/web ${await this.snapshot()} --yes`)
    await this.ledger.check(this.fnd)
    await this.untilSubvolumes(1)
  }

  async untilSubvolumes(count: number): Promise<void> {
    await until(() => this.disk.subvolumes().length === count, `${count} subvolumes are left`)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#resources.disposeAsync()
  }
}

test.each(['root', 'nobody'])(
  'as %s, neither a crash nor a removal leaves a subvolume',
  async account => {
    await using server = new Server()
    const { fnd, user, disk } = server
    const dir = await server.deploy(account)
    await user.ok('exec shop/web -- mkdir -m 0 data/closed')
    await user.ok('exec shop/web -- dd if=/dev/urandom of=data/film bs=1M count=100')
    const taking = server.snapshot().catch(() => undefined)
    const scratch = join(fnd.dataDir, 'volumes/scratch')
    await until(() => readdirSync(scratch).some(name => name.endsWith('.snapshot')))
    await fnd.stop('SIGKILL')
    await taking
    expect(disk.subvolumes()).toHaveLength(2)
    await $`install -d -o ${account} ${dir}/scratch ${dir}/scratch/upload`

    await server.start(account)
    await server.untilSubvolumes(1)
    await until(() => !existsSync(`${dir}/scratch/upload`), 'an interrupted copy is deleted')
    await user.ok('volumes rm shop/web data/film --yes')
    await user.ok('volumes cp Procfile shop/web:data')
    await server.checkRestore()
    expect(fnd.logText()).not.toMatch(new RegExp(`${fallback}|cannot delete`))
    await user.ok('fns rm shop/web')
    await user.ok('volumes rm shop/web --yes')
    await server.untilSubvolumes(0)
  },
  180_000,
)

test("a plain directory keeps working, and the manual's steps make it a subvolume", async () => {
  await using server = new Server()
  const { fnd, user, ledger } = server
  const dir = await server.deploy()
  await fnd.stop()
  await $`sh -ec ${'cp -a "$0" "$0.new"; rm -r "$0"; mv "$0.new" "$0"'} ${dir}`
  await fnd.start()
  await ledger.write(fnd)
  await server.snapshot()
  expect(fnd.logText()).toContain('its directory is not a subvolume')
  await ledger.write(fnd)

  const page = readFileSync(join(root, 'docs/topics/volumes.md'), 'utf8')
  const [, steps = ''] = /### Moving to Btrfs.*?```text\n(.*?)\n```/s.exec(page) ?? []
  let number = ''
  for (const step of steps.replaceAll('shop/db', 'shop/web').split('\n')) {
    const output = await user.ok(step.slice('fnd '.length).replace(/\d+/, number))
    number = /took snapshot (\d+)/.exec(output)?.[1] ?? number
  }
  await ledger.check(fnd)
  await server.untilSubvolumes(1)
}, 180_000)

test('the files of a nested subvolume are in the snapshot', async () => {
  await using server = new Server()
  const inner = join(await server.deploy(), 'files/data/inner')
  await $`btrfs subvolume create ${inner}`.quiet()
  writeFileSync(join(inner, 'file'), 'nested')
  await server.checkRestore()
  expect(await server.user.ok('exec shop/web -- cat data/inner/file')).toBe('nested')
  expect(server.fnd.logText()).toContain('it contains another subvolume')
}, 180_000)

test('files that another node has rescued reach the subvolume', async () => {
  await using server = new Server()
  const { fnd } = server
  const dir = await server.deploy()
  await fnd.stop()
  const key = `${basename(dirname(dir))}.${crypto.randomUUID()}`
  const set = join(fnd.dataDir, 'volumes/rescued', key)
  await Bun.write(join(set, 'data/file'), 'rescued')
  await fnd.start()
  await until(() => !existsSync(set), 'the files are delivered')
  expect(readFileSync(join(dir, 'files/data.unmerged-1/file'), 'utf8')).toBe('rescued')
}, 180_000)

test('without root, no Btrfs snapshot is taken that could not be deleted', async () => {
  await using server = new Server()
  await $`mkdir -p ${await server.deploy('nobody')}/files/data/of-root/inner`
  await server.snapshot()
  expect(server.fnd.logText()).toContain('directories of other users')
  expect(server.disk.subvolumes()).toHaveLength(1)
}, 180_000)

test('a snapshot without room and a full disk leave the data whole', async () => {
  await using server = new Server()
  const { fnd, user, disk } = server
  const dir = await server.deploy()
  const filler = join(disk.dir, 'filler')
  await $`head -c 150M /dev/urandom > ${dir}/files/data/film`
  await $`fallocate -l ${disk.freeBytes() - 280 * 2 ** 20} ${filler}`
  await expect(server.snapshot()).rejects.toThrow('507')
  await server.untilSubvolumes(1)
  await server.ledger.write(fnd)

  await $`dd if=/dev/zero of=${dir}/files/data/more bs=1M count=300`.quiet().nothrow()
  await until(async () => (await user.get('/t/shop/web/')) === '507', 'the volume is full')
  await user.ok('apps create other')
  await user.ok('volumes rm shop/web data/more --yes')
  await user.ok('volumes rm shop/web data/film --yes')
  await until(async () => (await user.get('/t/shop/web/')) === '[1,2]', 'the app runs again')
  await server.checkRestore()
}, 180_000)

test('the node takes changes while a volume takes all free space at once', async () => {
  await using server = new Server()
  const { fnd, user, disk } = server
  const data = join(await server.deploy(), 'files/data')
  process.kill(fnd.pid, 'SIGSTOP')
  const fill = `fallocate -l ${disk.freeBytes() - 2 ** 24} a; cat /dev/zero > b; cat /dev/zero > c`
  await $`sh -c ${fill}`.cwd(data).quiet().nothrow()
  const change = () => fnd.api('POST', '/v2/apps', { name: crypto.randomUUID().slice(0, 18) })
  const first = change()
  await Bun.sleep(100)
  process.kill(fnd.pid, 'SIGCONT')
  await first
  await until(async () => {
    await change()
    return disk.freeBytes() > 128 * 2 ** 20
  }, 'the ballast has made room')
  await user.ok('volumes rm shop/web data/a --yes')
  await until(async () => (await user.get('/t/shop/web/')) === '[1]', 'the app runs again')
}, 180_000)

test("an app's volumes are read from snapshots of one instant", async () => {
  await using server = new Server()
  const { fnd, user, ledger } = server
  await server.deploy()
  await user.ok('deploy . --app shop --name other --volume data')
  await user.ok('fns update shop/web --snapshot-every 2s')
  await until(async () => {
    await ledger.write(fnd)
    await user.get('/t/shop/other/1', { method: 'POST' })
    const { items } = await fnd.api('GET', '/fnd/v1/volumes')
    return items[0].last_snapshot?.created_at === items[1].last_snapshot.created_at
  }, 'both snapshots have the same time')
  expect(fnd.logText()).not.toContain(fallback)
}, 180_000)

test(
  'the systemd unit allows subvolumes and their snapshots',
  async () => {
    using disk = new LoopDisk('btrfs', 1536)
    await using machine = await Machine.boot('node1', { dataDir: disk.dir })
    await machine.put(binary, 'fnd')
    await machine.run('./fnd service install')
    const restart = () => machine.run('systemctl restart fnd')
    await checkVolume(machine, { fnd: './fnd', port: 8080, restart })
    await until(() => disk.subvolumes().length === 1, 'one subvolume is left')
    expect(await machine.run('journalctl -u fnd')).not.toContain(fallback)
  },
  firstBootMs,
)
