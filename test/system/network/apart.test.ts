/**
 * The table of SECURITY.md, on three machines under the shipped unit. The apps `a` and `b` have a
 * process and a container on each. Every server responds with its own name, so the result of trying
 * all addresses is the list of what a client reaches.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { buffer } from 'node:stream/consumers'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { serviceImageOf } from '../docker/service-images.ts'
import { firstBootMs, Machine } from '../service/machine.ts'

const waitMs = 240_000
setDefaultTimeout(2 * waitMs)

const admin = '127.0.0.1:9000'
const serve = `mkdir -p /tmp/www; echo $WHO > /tmp/www/index.html
  exec busybox httpd -f -p \${TCP:-$PORT} -h /tmp/www`
const projectOf = (app: string) => `name: ${app}
redis: true
functions:
  web: { code: web, start: sh serve.sh, private: true, min_instances: 1,
    config: { WHO: ${app}-web } }
  box: { code: box, dockerfile: Dockerfile, port: 3000, private: true, min_instances: 1,
    config: { WHO: ${app}-box } }
  db: { code: web, start: sh serve.sh, tcp: [5432], volumes: [data],
    config: { WHO: ${app}-db, TCP: 5432 } }
`
const cacheOfB = `  cache: { code: box, dockerfile: Dockerfile, tcp: [3000],
    config: { WHO: b-cache, TCP: 3000 } }\n`

const machines: Machine[] = []
let first: Machine
const ofB = { ports: [] as string[], image: '' }
let tokenOfA = ''

async function install(machine: Machine, number: number, flags = ''): Promise<void> {
  // Docker leaves forwarding open on a host that had it on before, as for a VPN.
  await machine.runInNetwork('sysctl', '-w', 'net.ipv4.ip_forward=1')
  await machine.write('/etc/docker/daemon.json', `{"bip": "172.30.${number}.1/24"}`)
  await machine.put(binary, 'fnd')
  await machine.run(`systemctl enable --now docker
    for other in 1 2 3; do
      [ $other = ${number} ] || ip route add 172.30.$other.0/24 via 10.0.0.$other
    done
    FND_ADMIN_LISTEN=${admin} FND_NETWORK_POOL_SIZE=0 FND_SAFE_MODE=off ./fnd service install \\
      --advertise 10.0.0.${number}:8081 --peer-listen 10.0.0.${number}:8081 ${flags}`)
}

beforeAll(
  async () => {
    for (const name of ['node1', 'node2', 'node3'])
      machines.push(await Machine.boot(name, { hasDockerDisk: true }))
    first = machines[0] as Machine
    await first.connectAll(machines.slice(1))
    await install(first, 1)
    for (const [at, machine] of machines.slice(1).entries())
      await install(
        machine,
        at + 2,
        `--join 10.0.0.1:8081 --join-token ${await first.run('fnd token 2> /dev/null')}`,
      )
    // Here, other machines arrive at a container from the host's own address.
    await first.run('iptables -t nat -A POSTROUTING -s 10.0.0.0/24 -o docker0 -j MASQUERADE')
    await first.run('docker import - base:1', new Blob([await buffer(serviceImageOf('httpd').tar)]))
    for (const app of ['a', 'b']) {
      await first.write(`${app}/app.yaml`, projectOf(app) + (app === 'b' ? cacheOfB : ''))
      for (const dir of ['web', 'box'])
        await first.write(`${app}/${dir}/serve.sh`, `# ${app}\n${serve}`)
      await first.write(
        `${app}/box/Dockerfile`,
        'FROM base:1\nCOPY serve.sh /\nCMD ["sh", "/serve.sh"]',
      )
      await first.run(
        `fnd apps create ${app}; fnd secrets set ${app} KEY=secret-of-${app}; fnd deploy ${app}`,
      )
    }
    await first.run('fnd exec b/db -- touch data/file-of-b')
    const shown = async (name: string) =>
      JSON.parse(await first.run(`fnd fns show b/${name} --json`))
    ofB.ports = [(await shown('db')).tcp[0].address, (await shown('cache')).tcp[0].address]
    ofB.image = /sha256:\w{64}/.exec(JSON.stringify(await shown('box')))?.[0] ?? ''
    tokenOfA = JSON.parse(
      await first.run('fnd tokens create a --role deploy --app a --json 2> /dev/null'),
    ).token
  },
  firstBootMs + 2 * waitMs,
)

afterAll(() => Promise.all(machines.map(one => one[Symbol.asyncDispose]())), waitMs)

/** Sets `$pid` to the server of an instance. The shell fails if there is none. */
const find = (who: string) => `pid=$(for one in $(pgrep -x busybox); do
  if grep -qzx WHO=${who} /proc/$one/environ 2> /dev/null; then echo $one; fi
  done | sed -n 1p); [ -n "$pid" ]`

/** Runs a script with the uid and in the namespaces of an instance, or as `nobody` on the host. */
function runAs(machine: Machine, who: string, script: string): Promise<string> {
  const enter =
    who === 'nobody'
      ? 'setpriv --reuid 65534 --regid 65534 --clear-groups'
      : `${find(who)}; uid=$(stat -c %u /proc/$pid); nsenter -t $pid -m -n -p -S $uid -G $uid`
  return machine.run(`${enter} /bin/busybox sh`, new Blob([`PATH=/bin\n${script}\ntrue`]))
}

async function reached(
  machine: Machine,
  who: string,
  targets: readonly string[],
): Promise<string[]> {
  const tries = targets.map(
    one => `busybox timeout 20 busybox wget -qO- http://${one}/ 2> /dev/null`,
  )
  const names = (await runAs(machine, who, tries.join('\n'))).match(/^[ab]-\w+$/gm) ?? []
  return [...new Set(names)].sort()
}

async function containersOn(machine: Machine): Promise<string[]> {
  const format = '{{range .NetworkSettings.Networks}}{{.IPAddress}}:3000{{end}}'
  const { text } = await machine.attempt(`docker inspect -f '${format}' $(docker ps -q)`)
  return text.match(/[\d.]+:3000/g) ?? []
}

/** The own ports of all processes and containers. */
async function instancesOn(machine: Machine): Promise<string[]> {
  const ports = (await machine.run('ss -Hltnp')).matchAll(/127\.0\.0\.1\]?:(\d+) .*busybox/g)
  return [...Array.from(ports, ([, port]) => `127.0.0.1:${port}`), ...(await containersOn(machine))]
}

const names = ['box', 'db:5432', 'web', 'cache:3000']
const clients = ['a-box', 'a-web', 'b-box', 'b-web']

async function untilRunning(machine: Machine): Promise<void> {
  const isRunning = async () => {
    const all = await reached(machine, 'nobody', [...(await instancesOn(machine)), ...ofB.ports])
    if (![...clients, 'b-db', 'b-cache'].every(one => all.includes(one))) return false
    // A container that has outlived fnd has its names once it is adopted.
    for (const who of ['a-box', 'b-box'])
      if ((await reached(machine, who, ['db:5432']).catch(() => [])).length === 0) return false
    return true
  }
  await until(
    async () => (await isRunning()) || Bun.sleep(1000).then(() => false),
    'all instances run',
    waitMs,
  )
}

async function expectInstancesClosed(machine: Machine): Promise<void> {
  const instances = await instancesOn(machine)
  for (const who of clients) {
    const all = await reached(machine, who, instances)
    expect(all, who).toContain(`${who[0]}-box`)
    expect(
      all.filter(one => one[0] !== who[0]),
      who,
    ).toEqual([])
  }
  await expectClosedToNeighbour(machine)
  for (const who of ['a-web', 'a-box'])
    expect(await reached(machine, who, names)).toEqual(['a-box', 'a-db', 'a-web'])
  expect(await reached(machine, 'b-box', names)).toEqual(['b-box', 'b-cache', 'b-db', 'b-web'])
  const hostsOfB = await runAs(machine, 'b-web', 'busybox cat /etc/hosts')
  const addresses =
    hostsOfB.match(/^\S+(?= \w+ # fnd)/gm)?.flatMap(one => [one, `${one}:5432`]) ?? []
  expect(await reached(machine, 'b-web', addresses)).toEqual(['b-box', 'b-db', 'b-web'])
  for (const who of ['a-web', 'a-box']) expect(await reached(machine, who, addresses)).toEqual([])
}

async function expectClosedToNeighbour(machine: Machine): Promise<void> {
  const neighbour = machines.find(one => one !== machine) as Machine
  const containers = await containersOn(machine)
  // The ping shows that only fnd's rules are in the way.
  await neighbour.run(`busybox ping -c 1 -W 20 ${containers[0]?.split(':')[0]}`)
  expect(await reached(neighbour, 'nobody', containers)).toEqual([])
}

/** It ends with `b` isolated, so the first check after an event shows that this has lasted. */
async function expectPrivatePorts(): Promise<void> {
  const expectOpenTo = async (...others: string[]) => {
    for (const machine of machines) {
      // A read waits until this node has applied the change.
      await machine.run('fnd apps show b')
      for (const who of [...clients, 'nobody']) {
        const isOpen = !who.startsWith('a-') || others.includes(who)
        expect(await reached(machine, who, ofB.ports), who).toEqual(
          isOpen ? ['b-cache', 'b-db'] : [],
        )
      }
    }
  }
  await expectOpenTo()
  await first.run('fnd apps update b --allow-from a')
  await expectOpenTo('a-web', 'a-box')
  await first.run("fnd apps update b --no-isolated --allow-from ''")
  await expectOpenTo('a-web')
  await first.run('fnd apps update b --isolated')
}

async function expectDataClosed(machine: Machine): Promise<void> {
  const redis = await machine.run(
    `${find('b-web')}; grep -aoP 'REDIS_URL=\\K[!-~]+' /proc/$pid/environ`,
  )
  const { hostname, port } = new URL(redis)
  const script = `printf 'KEYS *\\r\\nQUIT\\r\\n' | busybox nc ${hostname} ${port}
    busybox ls -d /var/lib/fnd /run/docker.sock /fn/data/file-of-b 2> /dev/null
    busybox grep -aho 'secret-of-.' /proc/*/environ 2> /dev/null | busybox sort -u
    for path in v2/apps metrics; do
      busybox wget -S -O /dev/null http://${admin}/$path 2>&1 |
        busybox grep -m 1 -oE '1.1 [0-9]+|refused'
    done`
  const seen = /^-NOAUTH.*\s+\+OK\s+secret-of-a\s+([\s\S]*)$/
  for (const who of ['a-web', 'a-box'])
    expect((await runAs(machine, who, script)).replace(seen, '$1')).toBe('refused\nrefused')
}

async function expectTokenLimited(): Promise<void> {
  const fnd = `FND_TOKEN=${tokenOfA} fnd`
  const limited = 'is limited to the app a'
  for (const [command, refusal] of Object.entries({
    'redis url APP': limited,
    // The list of volumes leaves out those of other apps.
    'volumes snapshots APP/db': 'b/db has no volume',
    'logs APP/web': limited,
    'secrets list APP': limited,
  })) {
    await first.run(`${fnd} ${command.replace('APP', 'a')}`)
    expect((await first.attempt(`${fnd} ${command.replace('APP', 'b')}`)).text).toContain(refusal)
  }
  await first.run(`curl -fsS ${admin}/metrics`)
  await first.run(`docker image inspect ${ofB.image}`)
  const copy = `--image copy@${ofB.image} --pull never --app a --name copy --port 3000`
  const { code, text } = await first.attempt(`DOCKER_HOST=none ${fnd} deploy ${copy}`)
  expect(`${code} ${text}`).toMatch(/^1 .*runs only in the function that it was deployed to/s)
}

async function expectTable(): Promise<void> {
  for (const machine of machines) await untilRunning(machine)
  for (const machine of machines) {
    await expectInstancesClosed(machine)
    await expectDataClosed(machine)
  }
  await expectPrivatePorts()
  await expectTokenLimited()
}

test('the tables hold after a deploy', async () => {
  await expectTable()
  expect(await first.run('fnd doctor || true')).toMatch(/^ +ok +firewall between apps/m)
})

test('containers stay closed while they outlive fnd, and after their adoption', async () => {
  await first.write('/run/systemd/system/fnd.service.d/down.conf', '[Service]\nRestart=no')
  await first.run('systemctl daemon-reload; systemctl kill --kill-whom main -s KILL fnd')
  await until(async () => !(await first.runInNetwork('nft', 'list', 'tables')).includes('fnd'))
  const containers = await containersOn(first)
  expect(await reached(first, 'nobody', containers)).toContain('b-box')
  expect(await reached(first, 'a-box', containers)).toEqual(['a-box'])
  await expectClosedToNeighbour(first)
  // Another node on the machine knows nothing of these containers.
  await first.run(`systemd-run -u other --collect --service-type notify -E XDG_STATE_HOME=/srv \\
      -E DOCKER_HOST=none /root/fnd serve --data /srv/other --listen 127.0.0.1:7000
    FND_DATA=/srv/other fnd --url 127.0.0.1:7000 deploy a/web --app c --start 'sh serve.sh' \\
      --min-instances 1 --config WHO=c-web
    curl -fsS 127.0.0.1:7000/t/c/web/`)
  expect(await reached(first, 'c-web', containers)).toEqual([])
  await first.run('systemctl stop other; systemctl start fnd')
  await expectTable()
})

test.each(['fnd', 'docker'])('the table holds after a restart of %s', async unit => {
  for (const machine of machines) await machine.run(`systemctl restart ${unit}`)
  await expectTable()
})

test('the tables hold after a flush of the ruleset', async () => {
  for (const machine of machines) {
    await machine.runInNetwork('nft', 'flush', 'ruleset')
    expect(await machine.runInNetwork('nft', 'list', 'tables')).toMatch(
      /^table inet fnd-loopback-\w+\ntable inet fnd-\w+\n$/,
    )
  }
  await expectTable()
})
