/**
 * Runs Verdaccio and a SQLite app on three nodes through a redeploy, a drain, a rolling upgrade, a
 * restored backup and the loss of their node, and checks every acknowledged write. Needs dist/fnd,
 * root and the npm registry. Only the install has a network.
 */
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { commandVersion } from '../src/store/state/codec.ts'
import type { WireVolume } from '../src/wire/volumes.ts'
import { cli, LocalCluster } from '../test/cluster-e2e/local-cluster.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { Fnd } from '../test/e2e/fnd.ts'
import { generated, offline } from '../test/system/services/generate.ts'
import { until } from '../test/until.ts'
import { Ledger, ledgerFiles } from '../test/volumes/ledger.ts'

const verdaccioConfig = {
  storage: './storage',
  auth: { htpasswd: { file: './storage/htpasswd' } },
  uplinks: {},
  packages: { '**': { access: '$all', publish: '$all' } },
  log: { type: 'stdout', level: 'warn' },
}
const installVerdaccio = `
  echo '{ "scripts": { "start": "verdaccio -c config.yaml -l 127.0.0.1:$PORT" } }' > package.json
  echo '${JSON.stringify(verdaccioConfig)}' > config.yaml
  npm install verdaccio@6`
const headers = { host: 'npm.shop.localhost', 'content-type': 'application/json' }
const names = ['shop/web', 'shop/npm']

/** Writes to both apps. Every request must succeed. */
class Client {
  readonly #ledger = new Ledger()
  readonly #packages: string[] = []

  async write(node: Fnd): Promise<void> {
    await Promise.all([this.#ledger.write(node), this.#publish(node)])
  }

  async check(step: string, node: Fnd): Promise<void> {
    await this.#ledger.check(node)
    for (const name of this.#packages) {
      const get = (path: string) => fetch(`${node.url}/${name}${path}`, { headers })
      assert.match(await (await get('')).text(), /"latest": ?"1.0.0"/)
      assert.equal(await (await get(`/-/${name}-1.0.0.tgz`)).text(), name)
    }
    console.log(
      `ok ${step}: ${this.#ledger.acknowledged.length} rows, ${this.#packages.length} packages`,
    )
  }

  async writeDuring(step: string, node: Fnd, change: () => Promise<unknown>): Promise<void> {
    const changing = this.#ledger.writeDuring(node, change)
    const publishOn = async () => {
      for (; Bun.peek.status(changing) === 'pending'; await Bun.sleep(200))
        await this.#publish(node)
    }
    await Promise.all([changing, publishOn()])
    await this.check(step, node)
  }

  async #publish({ url }: Fnd): Promise<void> {
    const name = `package-${this.#packages.length}`
    const file = `${name}-1.0.0.tgz`
    const body = JSON.stringify({
      _id: name,
      name,
      'dist-tags': { latest: '1.0.0' },
      versions: {
        '1.0.0': { name, version: '1.0.0', dist: { tarball: `${url}/${name}/-/${file}` } },
      },
      _attachments: { [file]: { data: btoa(name), length: name.length } },
    })
    const response = await fetch(`${url}/${name}`, { method: 'PUT', headers, body })
    assert.equal(response.status, 201, await response.text())
    this.#packages.push(name)
  }
}

async function drill(verdaccio: string, next: string): Promise<void> {
  await using cluster = await LocalCluster.start(3)
  const [first, third] = [cluster.node(0), cluster.node(2)]
  using user = new Workspace(first, ledgerFiles)
  const client = new Client()
  const deploy = async (round: number) => {
    user.write({ round: String(round) })
    await user.ok('deploy . --app shop --name web --volume data --volume-failover')
    await user.ok(
      `deploy ${verdaccio} --app shop --name npm --volume storage --config ROUND=${round}`,
    )
  }
  const moveTo = (node: number) =>
    Promise.all(names.map(name => user.ok(`volumes move ${name} ${node}`)))
  const untilAllLeft = (node: number) =>
    until(
      async () => {
        const { items } = await first.api('GET', '/fnd/v1/volumes')
        return items.every((one: WireVolume) => one.node !== node && one.state === 'ready')
      },
      `the volumes have left node ${node}`,
      120_000,
    )

  await deploy(1)
  await client.writeDuring('redeploy', third, () => deploy(2))
  await client.writeDuring('move', third, () => moveTo(2))
  await client.writeDuring('drain', first, () =>
    user.ok('nodes drain 2').then(() => untilAllLeft(2)),
  )
  await user.ok('nodes undrain 2')
  await cluster.waitUntilHealthy()
  for (const at of [0, 1, 2]) {
    await client.writeDuring(`upgrade of node ${at + 1}`, cluster.node((at + 1) % 3), () =>
      cluster.restart(at, next),
    )
  }
  await checkBackup(client, first, next)

  await client.writeDuring('move after the upgrade', first, () => moveTo(3))
  await untilSaved(client, first)
  await third.stop('SIGKILL')
  await until(async () => /shop\/npm.*last snapshot is/.test((await user.run('status')).stdout))
  assert.equal((await fetch(first.url, { headers })).status, 503)
  await user.ok('volumes move shop/npm 1 --force --yes')
  await untilAllLeft(3)
  await client.write(first)
  await client.check('loss of the node', first)
  await third.start(next)
  await client.check('return of the node', third)
}

async function checkBackup(client: Client, source: Fnd, program: string): Promise<void> {
  const file = join(source.dir, 'backup')
  assert.partialDeepStrictEqual(await cli(source, 'backup', file), { code: 0 })
  await using restored = new Fnd()
  const restore = [program, 'restore', file, '--data', restored.dataDir]
  assert.partialDeepStrictEqual(await restored.runBeside(restore), { code: 0 })
  await restored.start(program)
  await client.check('backup and restore', restored)
}

/** A lost node takes the writes since the last periodic snapshot with it, so this waits for one. */
async function untilSaved(client: Client, node: Fnd): Promise<void> {
  await client.write(node)
  const writtenMs = Date.now()
  const isSaved = ({ last_snapshot }: WireVolume) =>
    Date.parse(last_snapshot?.created_at ?? '') > writtenMs
  await until(
    async () => (await node.api('GET', '/fnd/v1/volumes')).items.every(isSaved),
    'periodic snapshots',
    300_000,
  )
}

const [installed, built] = process.argv.slice(2)
if (installed === undefined || built === undefined) {
  const verdaccio = await generated('verdaccio', installVerdaccio)
  const dir = mkdtempSync(join(tmpdir(), 'fnd-next-'))
  const [bun, next] = [process.execPath, join(dir, 'fnd')]
  try {
    await Bun.$`${bun} ${import.meta.dir}/../build.ts --command-version ${commandVersion + 1} --outfile ${next}`
    await Bun.$`sh -c ${`${offline} "$@"`} sh ${bun} ${import.meta.path} ${verdaccio} ${next}`
  } finally {
    rmSync(dir, { recursive: true })
  }
} else await drill(installed, built)
