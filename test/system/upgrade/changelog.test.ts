/**
 * Upgrades three machines from the last release by the changelog's table of breaks alone. A fourth
 * machine has the scraper, the pipeline and the client of a published port.
 */
import { expect, test } from 'bun:test'
import { mkdtempDisposableSync, readFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { announceUpgrade } from '../../../src/config/upgrade.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { withClosedHost } from '../../launcher.ts'
import { until } from '../../until.ts'
import { dieWithParent, run } from '../chaos/hosts.ts'
import { makeShellImage } from '../compose/mounting-stack.ts'
import { Daemon } from '../docker/daemon.ts'
import { fillIn, type Values } from '../manual/section.ts'
import { Namespace } from '../network/namespace.ts'
import { storyMs } from '../story.ts'
import { binaryOf, lastRelease } from './releases.ts'

const waitMs = 180_000
const rows = readFileSync(join(import.meta.dir, '../../../CHANGELOG.md'), 'utf8').split('\n')

/** Returns the code that begins with `start`, from the table's row that has these words. */
function fromTable(when: 'before' | 'after', words: string, start: string, values: Values = {}) {
  const row = rows.find(one => one.startsWith(`| ${when} |`) && one.includes(words))
  const code = row?.split('`').find((part, at) => at % 2 === 1 && part.startsWith(start))
  if (code === undefined) throw new Error(`no row "${when}" about "${words}" has ${start}`)
  return fillIn(code, values)
}

const service = '{ image: "shell:1", pull_policy: never, stop_grace_period: 1s'
const files = {
  'shop/app.yaml': 'name: shop\nfunctions:\n  count: { code: count.js }\n',
  'shop/count.js': `export default async () => {
  const redis = new Bun.RedisClient('redis://127.0.0.1:6379', { autoReconnect: false })
  return redis.incr('visits').then(() => 'counted', () => 'refused').finally(() => redis.close())
}`,
  'ledger/pg_hba.conf': 'host all all 127.0.0.1/32 password\n',
  'ledger/start.sh': `PATH=$(echo /usr/lib/postgresql/*/bin):$PATH
echo secret > "$TMPDIR/password"
[ -d data/db ] || initdb --no-sync --username postgres --pwfile "$TMPDIR/password" data/db
rm -f data/db/postmaster.pid
exec postgres -D data/db -k '' -h 0.0.0.0 -c "hba_file=$PWD/pg_hba.conf"`,
  'compose.yaml': `name: wiki
services:
  front: ${service}, ports: [8080], networks: [front], read_only: true }
  api: ${service}, ports: [8080], networks: [front, back] }
  db: ${service}, expose: [8080], networks: [back], volumes: ['rows:/rows'] }
networks: { front: {}, back: { internal: true } }
volumes: { rows: {} }
`,
}

/** The first machine is the network of this process, in which the Docker daemon runs. */
function connectMachines(resources: DisposableStack) {
  const others = [2, 3, 4].map(number => new Namespace(number, resources))
  const ip = (line: string) => run(['ip', ...line.split(' ')])
  ip('link add lan type bridge')
  resources.defer(() => void ip('link del lan'))
  ip('address add 192.0.2.1/24 dev lan')
  ip('link set lan up')
  for (const [at, one] of others.entries()) {
    ip(`link add lan${at} type veth peer name eth0 netns /proc/${process.pid}/fd/${one.fd}`)
    ip(`link set lan${at} master lan up`)
    one.configure('link set lo up', `address add ${one.address}/24 dev eth0`, 'link set eth0 up')
  }
  const first = { address: '192.0.2.1', enter: <T>(action: () => T) => action() }
  return { servers: [first, ...others.slice(0, 2)], office: others[2] ?? expect.unreachable() }
}

test(
  'a database on the host, a scraper, a pipeline, a published port and a stack keep working',
  async () => {
    const released = await binaryOf(lastRelease)
    await using resources = new AsyncDisposableStack()
    const { servers, office } = connectMachines(resources.use(new DisposableStack()))
    const { path: dir } = resources.use(mkdtempDisposableSync(join(tmpdir(), 'fnd-changelog-')))
    for (const [name, text] of Object.entries(files)) await Bun.write(join(dir, name), text)
    const daemon = resources.use(await Daemon.start({ bridge: true }))
    await makeShellImage(daemon.docker)

    const nodes = servers.map((machine, at) => {
      const redis = ['redis-server', '--bind', '127.0.0.1', '--save', '', '--dir', dir]
      resources.use(machine.enter(() => Bun.spawn([...dieWithParent, ...redis])))
      const fnd = new Fnd({
        ...withClosedHost,
        FND_LISTEN: '0.0.0.0:8080',
        FND_PEER_LISTEN: `${machine.address}:8081`,
        FND_ELECTION_TIMEOUT: '2s',
        FND_SPARE_WORKERS: '0',
        FND_NETWORK_POOL_SIZE: '0',
        DOCKER_HOST: at === 0 ? daemon.host : 'none',
      })
      resources.use(fnd)
      // A node that is killed leaves its containers running.
      resources.defer(async () => void (await fnd.stop()))
      const start = async (...command: string[]) => {
        machine.enter(() => fnd.launch(command))
        await fnd.untilStarted(() => /"url":"http/.exec(fnd.logText()) ?? undefined)
      }
      return { fnd, machine, start, url: `http://${machine.address}:8080` }
    })
    const [first = expect.unreachable(), ...joining] = nodes

    let client = released
    const shell = async (machine: Pick<Namespace, 'enter'>, env: Values, script: string) => {
      const command = ['bash', '-ec', `exec 2>&1; fnd() { ${client} "$@"; }; ${script}`]
      const options = { cwd: dir, env: { PATH: process.env.PATH, HOME: dir, ...env } }
      const child = machine.enter(() => Bun.spawn(command, options))
      return { output: (await child.stdout.text()).trim(), code: await child.exited }
    }
    const tryOn = ({ fnd, machine }: typeof first, script: string) =>
      shell(machine, { FND_URL: 'http://127.0.0.1:8080', FND_TOKEN: fnd.token }, script)
    const admin = async (script: string) => {
      const { output, code } = await tryOn(first, script)
      expect(code, `${script}: ${output}`).toBe(0)
      return output
    }
    const createToken = async (line: string) => /fndt_\S+/.exec(await admin(line))?.[0] ?? ''
    const waitForHealth = async (node: typeof first) => {
      // Only the first machine has a daemon.
      const status = () => tryOn(node, 'fnd status --ignore docker-unreachable')
      await until(async () => (await status()).code === 0, 'health', waitMs).catch(async cause => {
        throw new Error((await status()).output, { cause })
      })
    }

    await first.start(released)
    const joinToken = /^fnd-\S+/m.exec(await admin('fnd join-tokens create'))?.[0] ?? ''
    const joinFlags = ['--join', '192.0.2.1:8081', '--join-token', joinToken]
    for (const node of joining) await node.start(released, ...joinFlags)
    for (const node of nodes) await waitForHealth(node)
    const deployLedger = `fnd deploy ledger --app ledger --name db --start 'sh start.sh' \
      --volume data --publish 15432:5432 --start-timeout 3m`
    await admin(deployLedger)
    await admin('fnd deploy compose.yaml')
    await admin(`fnd enter wiki/db -- 'echo kept > /rows/page'`)

    const pipelineEnv: Record<string, string> = {
      FND_URL: first.url,
      FND_TOKEN: await createToken('fnd tokens create ci --role deploy'),
    }
    let removal = 'fnd apps rm preview --recursive'
    const runPipeline = () =>
      shell(
        office,
        pipelineEnv,
        `fnd deploy shop --rollback-on-failure; fnd deploy shop --app preview
        curl -s -w '\\n' ${first.url}/t/preview/count; ${removal}`,
      )
    const passed = { code: 0, output: expect.stringContaining('\ncounted\n') }
    let scrapeToken: string | undefined
    const scrape = (url: string) => {
      const header = scrapeToken === undefined ? '' : `-H 'Authorization: Bearer ${scrapeToken}'`
      return office.run(`curl -s -o /dev/null -w '%{http_code}' ${header} ${url}/metrics`)
    }
    const probe =
      'grep -qw db /etc/hosts && echo named; nc -w 5 db 8080 </dev/null 2>/dev/null && echo reached'
    const fetchDbFrom = (name: string) =>
      office.run(`curl -sSf -H 'X-Line: ${probe}' ${first.url}/t/wiki/${name}/cgi-bin/sh`)
    const checkAll = async () => {
      for (const { url, machine } of nodes) {
        expect(await office.run(`curl -s ${url}/t/shop/count`)).toBe('counted')
        expect(await scrape(url)).toBe('200')
        const psql = `psql -At postgres://postgres:secret@${machine.address}:15432 -c 'SELECT 7'`
        await until(async () => (await office.run(psql)) === '7\n', psql, waitMs)
      }
      expect(await fetchDbFrom('api')).toBe('named\nreached\n')
      expect(await admin('fnd enter wiki/db -- cat /rows/page')).toBe('kept')
    }
    expect(await runPipeline()).toEqual(passed)
    await checkAll()
    expect(await fetchDbFrom('front')).toBe('named\nreached\n')
    const readDbStart = () => admin(`fnd enter wiki/db -- cut -d ' ' -f 22 /proc/1/stat`)
    const dbStart = await readDbStart()

    scrapeToken = await createToken(fromTable('before', '`/metrics`', 'fnd tokens create'))
    const listPorts = fromTable('before', 'Published ports', 'fnd ', { shop: 'ledger' })
    expect(await admin(listPorts)).toContain('15432')
    const rule = `host all all ${fromTable('before', 'Published ports', '192.')}/32 password`
    await admin(`echo '${rule}' >> ledger/pg_hba.conf; ${deployLedger}`)
    const [name = '', value = ''] = fromTable('before', '`http://` URL', 'FND_ALLOW').split('=')
    pipelineEnv[name] = value
    const allowHost = fromTable('before', 'previews', 'FND_ALLOW_HOST', { '5432,metadata': '6379' })
    await admin('fnd backup fnd.backup')

    for (const node of nodes) {
      {
        using _ = announceUpgrade(node.fnd.pid)
        await node.fnd.stop()
        await node.start('env', allowHost, binary)
      }
      await waitForHealth(node)
      await checkAll()
    }
    const doctor = fromTable('after', '**Access.**', 'fnd doctor')
    const isListed = async () => /--allow-host all.*shop/s.test((await tryOn(first, doctor)).output)
    await until(isListed, 'the doctor lists the apps that reach the host', waitMs)
    expect(await readDbStart()).toBe(dbStart)
    expect(await runPipeline()).toEqual(passed)
    client = binary

    await admin(fromTable('after', '**Access.**', 'fnd apps', { APP: 'shop', PORTS: '6379' }))

    removal += ` ${fromTable('after', 'A script deletes data', '--yes')}`
    expect(await runPipeline()).toEqual(passed)
    const diff = await admin(fromTable('after', '**Compose.**', 'fnd diff'))
    for (const setting of ['networks', 'outbound']) expect(diff).toContain(setting)
    await admin('fnd deploy compose.yaml')
    await checkAll()
    expect(await fetchDbFrom('front')).toBe('')

    // Without their rows, the scraper and the pipeline would have failed.
    scrapeToken = undefined
    expect(await scrape(first.url)).toBe('401')
    delete pipelineEnv[name]
    expect(await runPipeline()).toMatchObject({ code: 2 })
  },
  storyMs,
)
