/** Runs the shell blocks of the manual's pages about servers, on fresh machines with systemd. */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { version } from '../../../package.json' with { type: 'json' }
import { Fnd } from '../../e2e/fnd.ts'
import { server } from '../../exec/service/setup.ts'
import { until } from '../../until.ts'
import { condaProgram } from '../conda.ts'
import { Site, serverEnv } from '../offsite/site.ts'
import { S3Store } from '../offsite/store.ts'
import { liveThroughWeek } from '../offsite/week.ts'
import { ShellBlocks } from '../shell-blocks.ts'
import { runSteps, storyMs } from '../story.ts'
import { firstBootMs, Machine } from './machine.ts'
import { checkVolume } from './volume-checks.ts'

const root = join(import.meta.dir, '../../..')
const release = mkdtempSync(join(tmpdir(), 'fnd-release-'))
const executable = join(release, `fnd-${version}-linux-${process.arch}`)
const slowMs = 180_000
const hello = 'curl -fsS http://127.0.0.1:8080/t/default/hello'

const blocks = new ShellBlocks([
  'docs/guide/production.md',
  'docs/guide/cluster.md',
  'docs/guide/operations.md',
  'docs/topics/installing.md',
])

let first: Machine
let second: Machine

/** Runs the next block of a section. */
function step(title: string, machine = first): Promise<string> {
  return machine.run(blocks.take(title))
}

const mainPid = (): Promise<string> => first.run('systemctl show fnd -P MainPID')

beforeAll(async () => {
  await $`${process.execPath} build.ts --release ${release} --target linux-${process.arch}`
    .cwd(root)
    .quiet()
  first = await Machine.boot('node1')
  second = await Machine.boot('node2')
  await first.connect(second)
  for (const machine of [first, second]) await machine.put(executable, 'fnd')
  await first.run('systemctl start docker')
}, firstBootMs)

afterAll(async () => {
  for (const machine of [first, second]) await machine?.[Symbol.asyncDispose]()
  rmSync(release, { recursive: true, force: true })
}, slowMs)

/** Install: a function, a web server and a queued call run. */
async function installService(): Promise<void> {
  expect(await step('Install')).toContain('is ready at http://127.0.0.1:8080')
  expect(await first.run('systemctl is-enabled fnd')).toBe('enabled')
  expect(await step('Install')).toEndWith('Hello')
  expect(await step('Install')).toEndWith('You asked for /about')
  const checked = await step('Install')
  expect(checked).toMatch(/ok +isolation: .*namespaces/)
  const id = /fnd calls result (\w+)/.exec(checked)?.[1]
  expect(await first.run(`fnd calls result ${id}`)).toContain('Hello')
}

/** What to watch: the calls and the deploys show. */
async function watchCalls(): Promise<void> {
  expect(await step('What to watch')).toMatch(/CALLS.*default\/hello.*fn\.deploy/s)
}

/** Settings: options and hand edits both apply. */
async function changeSettings(): Promise<void> {
  await step('Settings')
  const environment = await first.run(`tr '\\0' '\\n' < /proc/${await mainPid()}/environ`)
  expect(environment).toContain('FND_DRAIN_TIMEOUT=60s')
  expect(environment).toContain('FND_NAME=web1')
}

/** Off-site backups: an empty machine continues from the bucket. */
async function continueFromBucket(): Promise<void> {
  const endpoint = 'http://127.0.0.1:9000'
  const [enable, restore] = [blocks.take('Off-site backups'), blocks.take('Off-site backups')]
  const runWithStore = async (machine: Machine, script: string): Promise<void> => {
    await machine.put(await condaProgram('rclone'))
    await machine.run(`mkdir -p s3/bucket
    systemd-run --collect -u s3 \
      ./rclone serve s3 /root/s3 --addr 127.0.0.1:9000 --auth-key made-up,secret`)
    const listens = async () => (await machine.attempt(`curl ${endpoint}`)).code === 0
    await until(listens, 'the store listens', 60_000)
    await machine.run(`export AWS_ACCESS_KEY_ID=made-up AWS_SECRET_ACCESS_KEY=secret
    BUCKET=s3://bucket/prefix ENDPOINT=${endpoint}
    ${script}`)
    await machine.run('fnd offsite run; fnd offsite disable; systemctl stop s3; rm rclone')
  }
  await runWithStore(first, enable)
  const saved = await first.run('tar -c s3 backup.key | base64')
  await second.run('base64 -d | tar -x', new Blob([saved]))
  await runWithStore(second, restore)
  expect(await second.run(hello)).toBe('Hello')
  const reset = 'fnd service uninstall; rm -r /var/lib/fnd /etc/fnd s3 backup.key'
  await second.run(reset)

  // The same after a week in which one volume could not be saved.
  await using store = await S3Store.start()
  await using node = await Fnd.start(serverEnv)
  using site = new Site(node, store)
  await site.deploy()
  const summaries = await liveThroughWeek(site)
  await second.put(join(site.dir, 'backup.key'))
  await second.run('mkdir s3; tar -x -C s3', await $`tar -c -C ${store.dir} bucket`.blob())
  await runWithStore(second, restore)
  const get = (path: string) => second.run(`curl -fsS http://127.0.0.1:8080/t/${path}`)
  expect([await get('shop/web/'), await get('tool/tool')]).toEqual([
    summaries.at(-1) ?? '',
    'saved',
  ])
  await second.run(reset)
}

async function reloadAndRestart(): Promise<void> {
  await step('Reload and restart')
  expect(await first.run(hello)).toBe('Hello')
}

/** Upgrade: the new executable serves the old data. */
async function upgradeExecutable(): Promise<void> {
  await step('Upgrade')
  expect(await first.run(`readlink /proc/${await mainPid()}/exe`)).toBe('/usr/local/bin/fnd')
  expect(await first.run(hello)).toBe('Hello')
}

async function runImageFunction(): Promise<void> {
  const program = join(release, 'fn-static')
  const source = join(root, 'test/system/docker/fixtures/fn-static.c')
  await $`gcc -static -O1 -pthread -o ${program} ${source}`.quiet()
  await first.put(program)
  rmSync(program)
  await first.run(`tar -c fn-static | docker import -c 'ENTRYPOINT ["/fn-static"]' - shout:1`)
  expect(await step('Functions in images')).toEndWith('hello')
  expect(await first.run('docker ps --format "{{.Command}}"')).toContain('/fn-static')
}

/** A cluster: a second machine joins and serves the functions. */
async function joinSecondMachine(): Promise<void> {
  await step('Add a node')
  await second.write('join.token', await first.run('cat join.token'))
  expect(await step('Add a node', second)).toMatch(/web1[\s\S]*node2/)
  expect(await second.run(hello)).toBe('Hello')
}

/** A cluster: members leave no socket with systemd, and start without their peers. */
async function restartMembers(): Promise<void> {
  for (const machine of [first, second]) {
    const stored = () => machine.run('systemctl show fnd -P NFileDescriptorStore')
    await until(async () => (await stored()) === '0', 'the descriptor store is empty')
  }
  await first.run('systemctl stop fnd')
  await second.run('systemctl restart fnd')
  expect(await second.run('systemctl is-active fnd')).toBe('active')
  await first.run('systemctl start fnd')
  await until(
    async () => (await second.attempt('fnd nodes')).code === 0,
    'the members have reconnected',
    30_000,
  )
}

/** A cluster: a node that leaves is not restarted. */
async function leaveCluster(): Promise<void> {
  await second.run('fnd leave')
  const state = () => second.run('systemctl show fnd -P ActiveState')
  await until(async () => (await state()) === 'inactive', 'the service exits', 30_000)
  await second.run('fnd service uninstall; rm -r /var/lib/fnd /etc/fnd')
}

/** A cluster: a join without a token waits, and says how to approve it. */
async function joinByApproval(): Promise<void> {
  const installing = second.run('./fnd service install --join 10.0.0.1:8081 > out 2>&1')
  const approval = () => second.attempt('grep -om1 "fnd nodes approve .*" out')
  await until(async () => (await approval()).code === 0, 'the node requests approval', 30_000)
  expect(await second.run('systemctl show fnd -P ActiveState')).toBe('activating')
  await first.run((await approval()).text)
  await installing
  expect(await second.run(hello)).toBe('Hello')
  await second.run('fnd leave; fnd service uninstall; rm -r /var/lib/fnd /etc/fnd')
}

/** Backups: a restored node serves. */
async function restoreBackup(): Promise<void> {
  await step('Backups')
  await step('Backups')
  expect(await first.run(hello)).toBe('Hello')
}

/** Uninstall: the data stays, and a new installation continues with it. */
async function uninstallService(): Promise<void> {
  await step('Uninstall')
  expect(await first.run('find /usr/local/bin /etc/systemd/system -name "fnd*"')).toBe('')
  expect((await first.attempt(hello)).code).toBe(7)
  await first.run('./fnd service install')
  expect(await first.run(hello)).toBe('Hello')
}

/** The Debian package: install, upgrade, remove and purge. */
async function installPackage(): Promise<void> {
  await second.run('rm fnd')
  for (const name of readdirSync(release)) await second.put(join(release, name))
  expect(await second.run('sha256sum --strict -c SHA256SUMS')).toMatch(/\.deb: OK\nDockerfile: OK/)
  await step('The Debian package', second)
  await second.run(`dpkg --verify fnd; systemctl is-enabled fnd
  fnd service install --name packaged
  echo 'export default () => "Hello"' > hello.ts; fnd deploy hello.ts`)
  expect(await second.run('find /usr/local/bin /etc/systemd/system -type f -name "fnd*"')).toBe('')
  const shadowing = await second.attempt(`./fnd-${version}-linux-*64 service install`)
  expect(shadowing).toMatchObject({ code: 1, text: expect.stringContaining('as a package') })

  const pid = await second.run('systemctl show fnd -P MainPID')
  await second.run(`dpkg-deb -R fnd_*.deb next; sed -i 's/^Version: .*/&+1/' next/DEBIAN/control
  dpkg-deb -Znone -b next next.deb; dpkg -i next.deb; rm -r next`)
  expect(await second.run('systemctl show fnd -P MainPID')).not.toBe(pid)
  expect(await second.run(hello)).toBe('Hello')

  for (const removal of ['--remove', '--purge']) {
    await second.run(`dpkg ${removal} fnd; test ! -e /usr/bin/fnd`)
    expect((await second.attempt(hello)).code).toBe(7)
    await second.run('dpkg -i next.deb')
    expect(await second.run(hello)).toBe('Hello')
    expect(await second.run('fnd nodes')).toContain('packaged')
  }
}

/** The Debian package: it takes over from fnd service install. */
async function takeOverByPackage(): Promise<void> {
  await second.run(`dpkg --purge fnd; ./fnd-${version}-linux-*64 service install`)
  expect(await second.run('dpkg -i next.deb')).toContain('run: /usr/bin/fnd service install')
  await second.run('/usr/bin/fnd service install; rm next.deb; test ! -e /usr/local/bin/fnd')
  expect(await second.run('systemctl is-enabled fnd')).toBe('enabled')
  expect(await second.run('readlink /proc/$(systemctl show fnd -P MainPID)/exe')).toBe(
    '/usr/bin/fnd',
  )
  expect(await second.run(hello)).toBe('Hello')
}

/** The install script: it installs the release from a web server. */
async function runInstallScript(): Promise<void> {
  await second.run('systemd-run busybox httpd -f -p 127.0.0.1:8000 -h /root; chmod -x fnd-*')
  const url = 'http://127.0.0.1:8000'
  await until(async () => (await second.attempt(`curl -f ${url}/LICENSE`)).code === 0)
  const line = `RELEASE=${url}; ${blocks.take('The install script')}`
  expect((await second.attempt(line)).text).toContain('fnd is installed as a package')
  await second.run('dpkg --purge fnd')
  expect(await second.run(`exec 2>&1; ${line}`)).toMatch(/64\.gz\ninstalled \/usr\/local\/bin\/fnd/)
  expect(await second.run('fnd --version')).toContain(version)
}

async function untilContainerIsUp(): Promise<void> {
  const isUp = async () => (await second.attempt('curl -f 127.0.0.1:9080/readyz')).code === 0
  await until(isUp, 'the container has started', 60_000)
}

/** In a container: a function, a web service and a volume work, isolated and with cgroups. */
async function runInContainer(): Promise<void> {
  // The machine reaches no registry, so a few of its own files stand in for the base image.
  // On the machine's own overlay, Docker would copy all files for every layer.
  await second.run(`mkdir -p /var/lib/docker; mount -t tmpfs none /var/lib/docker
  systemctl start docker
  mkdir -p base/tmp; chmod 1777 base/tmp
  tools='/bin/sh /bin/chmod /bin/grep /bin/mount'
  libraries=$(ldd /usr/local/bin/fnd $tools | grep -o '/lib[^ ]*' | sort -u)
  cp -L --parents $tools $libraries base
  tar -c -C base . | docker import - debian:bookworm-slim
  rm *.deb`)
  await step('In a container', second)
  await untilContainerIsUp()
  const doctor = await second.run('docker exec fnd fnd doctor')
  for (const note of ['level namespaces', 'memory: by the kernel', 'cpu: apps have equal']) {
    expect(doctor).toContain(note)
  }
  await second.write('web/server.js', server)
  await second.run(`docker cp hello.ts fnd:/; docker exec fnd fnd deploy /hello.ts
  docker cp web fnd:/
  docker exec fnd fnd deploy /web --app default --start 'LISTEN=3000 node server.js'`)
  expect(await second.run(hello.replace('8080', '9080'))).toBe('Hello')
  const evaluate = async (code: string) =>
    JSON.parse(await second.run('curl -fsS -d @- 127.0.0.1:9080/t/default/web', new Blob([code])))
  expect(await evaluate('process.getuid()')).toBeGreaterThanOrEqual(0x6000_0000)
  expect(await evaluate(`fs.readdirSync('/../var/lib/fnd')`)).toBe('ENOENT')
  const roots = await evaluate(`fs.readFileSync('/etc/ssl/certs/ca-certificates.crt', 'utf8')`)
  expect(roots).toContain('-----END CERTIFICATE-----\n-----BEGIN CERTIFICATE-----')
  await checkVolume(second, {
    fnd: 'docker exec fnd fnd',
    port: 9080,
    share: 'docker cp /ledger fnd:/',
    restart: () => second.run('docker restart fnd').then(untilContainerIsUp),
  })
  expect(await second.run('docker stop fnd > /dev/null; docker wait fnd')).toBe('0')
}

/** In a container: the nodes of the Compose file get the same privileges. */
async function checkComposeFile(): Promise<void> {
  const [{ HostConfig: line }] = JSON.parse(await second.run('docker container inspect fnd'))
  const node = { cap_add: line.CapAdd, security_opt: line.SecurityOpt }
  expect(Bun.YAML.parse(await second.run('cat compose.yaml'))).toMatchObject({
    services: { n1: node, n2: node, n3: node },
  })
}

/** In a container: with SYS_ADMIN alone functions run, and the hint names what is missing. */
async function runWithFewerPrivileges(): Promise<void> {
  await second.run('docker run -d --name weak -p 9080:8080 --cap-add SYS_ADMIN fnd')
  await untilContainerIsUp()
  const doctor = await second.run('docker exec weak fnd doctor')
  expect(doctor).toContain('a test function started and responded')
  expect(doctor).toMatch(/level process\n.* add --cap-add SYS_PTRACE$/m)
}

/** Every command of the pages has run. */
function expectAllBlocksUsed(): void {
  expect(blocks.remaining).toEqual([])
}

test(
  'every block of the pages works, from the installation to a container',
  async () => {
    await runSteps([
      installService,
      watchCalls,
      changeSettings,
      continueFromBucket,
      reloadAndRestart,
      upgradeExecutable,
      runImageFunction,
      joinSecondMachine,
      restartMembers,
      leaveCluster,
      joinByApproval,
      restoreBackup,
      uninstallService,
      installPackage,
      takeOverByPackage,
      runInstallScript,
      runInContainer,
      checkComposeFile,
      runWithFewerPrivileges,
      expectAllBlocksUsed,
    ])
  },
  storyMs,
)
