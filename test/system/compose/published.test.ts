/**
 * Real clients reach Debian's OpenSSH, Mosquitto and dnsmasq through published ports, on three
 * machines under the shipped unit. The clients are in this process's network.
 */
import { expect, test } from 'bun:test'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { $ } from 'bun'
import { until } from '../../until.ts'
import { importArgumentsOf, install } from '../recipes/images.ts'
import { type Host, Site } from '../replicas/site.ts'
import { runSteps, storyMs } from '../story.ts'

const waitMs = 120_000
const virtualIp = '10.0.0.100'

const startGit = `[ -d /srv/site.git ] || git init -q --bare -b main /srv/site.git
[ -f /srv/key ] || ssh-keygen -q -t ed25519 -N '' -f /srv/key
chown -R git:git /srv/site.git
options='-o AuthorizedKeysFile=/etc/keys -o StrictModes=no'
exec /usr/sbin/sshd -D -e -f /dev/null -h /srv/key $options`

const composeOf = (release: number): string => `name: shop
x-server: &server
  image: servers:1
  pull_policy: never
  environment: [RELEASE=${release}]
  restart: always
  init: true
services:
  git:
    <<: *server
    command: sh /start.sh
    volumes: ['repos:/srv', './start.sh:/start.sh:ro', './keys:/etc/keys:ro']
    x-fnd: {publish: ['222:22']}
  broker:
    <<: *server
    command: mosquitto -c /etc/broker.conf
    volumes: ['./broker.conf:/etc/broker.conf:ro']
    x-fnd: {publish: ['1883:1883', '${virtualIp}:1884:1883']}
  dns:
    <<: *server
    command: dnsmasq -k -R -h -u root -g root --host-record=shop.test,192.0.2.${release}
    x-fnd: {publish: ['53:53/udp', '0.0.0.0:5300:53/udp']}
volumes:
  repos:
`

const site = new Site()
let dir = ''
let release = 0

async function deploy(): Promise<string> {
  await site.first.machine.write('shop/compose.yaml', composeOf(++release))
  return site.first.machine.run('cd shop; fnd deploy compose.yaml --yes')
}

async function pushThrough(address: string): Promise<void> {
  const ssh = `ssh -F none -i ${dir}/key -o UserKnownHostsFile=${dir}/hosts -o HostKeyAlias=git -o StrictHostKeyChecking=accept-new`
  const env = { PATH: process.env.PATH, HOME: dir, GIT_SSH_COMMAND: ssh }
  const git = (...args: string[]) =>
    $`git -c user.name=test -c user.email=test@shop.test ${args}`.cwd(`${dir}/site`).env(env).text()
  const url = `ssh://git@${address}:222/srv/site.git`
  await Bun.write(`${dir}/site/data`, crypto.getRandomValues(new Uint8Array(1_000_000)))
  await git('add', 'data')
  await git('commit', '-qm', address)
  await git('push', '-q', url, 'main')
  expect(await git('ls-remote', url, 'main')).toStartWith((await git('rev-parse', 'HEAD')).trim())
}

/** `from` and `to` are the options of Mosquitto's clients. */
async function sendMessage(from: string[], to: string[]): Promise<void> {
  const inImage = ['chroot', `${await install('servers')}/root`]
  const text = crypto.randomUUID()
  await $`${inImage} mosquitto_pub ${from} -t news -q 1 -r -m ${text}`.quiet()
  expect(await $`${inImage} mosquitto_sub ${to} -t news -C 1 -W 30`.text()).toBe(`${text}\n`)
}

/** The client connects its socket, so it takes a response only from the address that it asked. */
async function lookUp(server: string): Promise<void> {
  const ask = () => $`busybox nslookup -type=a shop.test ${server}`.nothrow().text()
  const isRight = async () => (await ask()).includes(`Address: 192.0.2.${release}`)
  await until(isRight, `${server} resolves the name`, waitMs)
}

async function useEveryAddress(): Promise<void> {
  for (const address of [...site.hosts.map(one => one.address), virtualIp]) {
    await pushThrough(address)
    await sendMessage(['-h', address], ['-h', virtualIp, '-p', '1884'])
    await lookUp(address)
    await lookUp(`${address}:5300`)
  }
}

async function hostsThatRun(program: string): Promise<Host[]> {
  const found = await Promise.all(site.hosts.map(one => one.machine.attempt(`pgrep -x ${program}`)))
  return site.hosts.filter((_, at) => found[at]?.code === 0)
}

async function startNodes(): Promise<void> {
  const { files, settings } = await importArgumentsOf('servers:1')
  await site.startNodes(`--virtual-ip ${virtualIp}/24`)
  const { machine } = site.first
  const flags = settings.map(one => `-c '${one}'`).join(' ')
  const tar = await $`tar -c --numeric-owner ${files}`.blob()
  await machine.run(`docker import ${flags} - servers:1`, tar)
  await $`ssh-keygen -q -t ed25519 -N '' -f key && git init -q -b main site`.cwd(dir)
  await machine.write('shop/keys', await Bun.file(`${dir}/key.pub`).text())
  await machine.write('shop/start.sh', startGit)
  await machine.write('shop/broker.conf', 'listener 1883\nallow_anonymous true\nuser root\n')
}

async function refuseTakenPort(): Promise<void> {
  const { machine, name } = site.hosts[2] as Host
  await machine.run('systemd-run -u other -p Type=forking busybox httpd -p 1883')
  await expect(deploy()).rejects.toThrow(`another program listens on it on node ${name}`)
  expect(await site.first.machine.run('fnd apps list')).not.toContain('shop')
  await machine.run('systemctl stop other')
}

async function deployAndConnect(): Promise<void> {
  expect(await deploy()).toMatch(/git +222\/tcp -> 22/)
  await useEveryAddress()
}

async function openTunnelAddress(): Promise<void> {
  const { tcp } = JSON.parse(await site.first.machine.run('fnd fns show shop/broker --json'))
  for (const { machine } of site.hosts) {
    const [host, port] = tcp[0].address.split(':')
    const client = ['mosquitto_pub', '-h', host, '-p', port, '-t', 'tunnel', '-q', '1', '-n']
    await machine.runInNetwork('chroot', `${await install('servers')}/root`, ...client)
  }
}

async function deployImageWithOnlyUdp(): Promise<void> {
  const start = `dnsmasq -k -R -h -u root -g root --host-record=shop.test,192.0.2.${release}`
  const flags = `--app dns --name dns --pull never --start '${start}' --publish 5301:53/udp`
  await site.first.machine.run(`fnd deploy --image servers:1 ${flags}`)
  for (const { address } of site.hosts) await lookUp(`${address}:5301`)
  await site.first.machine.run('fnd apps rm dns --recursive --yes')
}

async function drainAndConnect(): Promise<void> {
  for (const program of ['sshd', 'dnsmasq']) {
    const [home] = (await hostsThatRun(program)) as [Host]
    await site.first.machine.run(`fnd nodes drain ${home.name}`)
    const hasMoved = async () => {
      const hosts = await hostsThatRun(program)
      return hosts.length === 1 && hosts[0] !== home
    }
    await until(hasMoved, `${program} has moved`, waitMs)
    await useEveryAddress()
    await site.first.machine.run(`fnd nodes undrain ${home.name}`)
  }
}

async function obeyHostFirewall(): Promise<void> {
  const { machine, address } = site.first
  const rules = `table inet host { chain input { type filter hook input priority 0; tcp dport 222 reject; }; }`
  await machine.runInNetwork('nft', rules)
  await expect(pushThrough(address)).rejects.toThrow()
  await machine.runInNetwork('nft', 'delete table inet host')
}

async function warnOfPortTakenLater(): Promise<void> {
  const { machine, address } = site.hosts[2] as Host
  await machine.run(`systemctl stop fnd
    systemd-run -u other -p Type=forking busybox httpd -p 222
    systemctl start fnd`)
  const warning = 'cannot open the published port 222 of shop/git: another program listens on it'
  const warns = async () => (await site.first.machine.attempt('fnd status')).text.includes(warning)
  await until(warns, 'the status warns', waitMs)
  await machine.run('systemctl stop other')
  await until(async () => !(await warns()), 'the warning ends', waitMs)
  await pushThrough(address)
}

test(
  'SSH, MQTT and DNS work through every node, also after a deploy and a drain',
  async () => {
    using scratch = new DisposableStack()
    dir = mkdtempSync(join(tmpdir(), 'fnd-published-'))
    scratch.defer(() => rmSync(dir, { recursive: true }))
    await using _ = site
    await runSteps([
      startNodes,
      refuseTakenPort,
      deployAndConnect,
      openTunnelAddress,
      deployAndConnect,
      drainAndConnect,
      deployImageWithOnlyUdp,
      obeyHostFirewall,
      warnOfPortTakenLater,
    ]).catch(async error => {
      await site.printLogs()
      throw error
    })
  },
  storyMs,
)
