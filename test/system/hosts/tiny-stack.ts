/**
 * Two services in containers of busybox, which are small enough for an emulated processor. The
 * steps read the cgroup files of version 2, at the paths of Docker's systemd driver.
 */
import { expect } from 'bun:test'
import type { WireServiceUsage } from '../../../src/wire/services.ts'
import { until } from '../../until.ts'
import type { RootShell } from '../service/root-shell.ts'
import { expectFanotify } from './kernel.ts'

const waitMs = 600_000
const mib = 1 << 20
const service = 'image: tiny:1, pull: never, mode: service, memory: 64, start_timeout: 600'

const project = `name: shop
isolated: true
services:
  db: { ${service}, start: db, tcp: [7, 80], volumes: [/data] }
  web: { ${service}, start: web, port: 80, min_instances: 1, cpus: 0.05, pids_limit: 40 }
`

/** The programs of the image, besides those of busybox. */
const programs = {
  // A line in the pipe makes the main process exceed the memory limit.
  'bin/db': `nc -ll -p 7 -e cat &
    httpd -h /www
    trap exit TERM
    mkfifo /tmp/grow; read line <> /tmp/grow
    exec dd if=/dev/zero of=/dev/null bs=128M`,
  'bin/web': 'exec httpd -f -h /www',
  'www/cgi-bin/who': 'printf "Content-Type: text/plain\\r\\n\\r\\n%s" "$REMOTE_ADDR"',
  // At any instant, `first` has as many lines as `second`, or one more.
  'bin/write': 'while :; do echo row >> /data/first; echo row >> /data/second; done',
  'bin/spin': 'while :; do :; done',
  'bin/converse': ': > /tmp/sent; tail -f /tmp/sent | nc db 7 > /tmp/received',
}

interface Container {
  readonly id: string
  readonly pid: number
  readonly cgroup: string
}

export class TinyStack {
  readonly #machine: RootShell

  constructor(machine: RootShell) {
    this.#machine = machine
  }

  readonly install = async (): Promise<void> => {
    const machine = this.#machine
    await machine.run('systemctl enable --now docker')
    expect(await machine.run("docker info -f '{{.CgroupDriver}} {{.CgroupVersion}}'")).toBe(
      'systemd 2',
    )
    for (const [path, text] of Object.entries(programs))
      await machine.write(`image/${path}`, `#!/bin/sh\n${text}\n`)
    await machine.run(`cd image; mkdir tmp; echo ready > www/index.html; chmod -R 755 .
      cp /usr/bin/busybox bin; chroot . /bin/busybox --install -s /bin
      tar c . | docker import -c 'ENV PATH=/bin' - tiny:1`)
    await machine.run('./fnd service install')
  }

  readonly deploy = async (): Promise<void> => {
    await this.#machine.write('shop/app.yaml', project)
    await this.#machine.run('cd shop; fnd deploy')
    await this.#waitForWeb()
    const { id, cgroup } = await this.#find('web')
    const limits = `cd ${cgroup}; cat memory.max memory.swap.max cpu.max pids.max`
    expect(await this.#machine.run(limits)).toBe(`${64 * mib}\n0\n5000 100000\n40`)
    const ownLimit = `docker exec ${id} cat /sys/fs/cgroup/memory.max`
    expect(await this.#machine.run(ownLimit)).toBe(String(64 * mib))
  }

  /** The figure has anonymous and shared memory, but not the cache of files. */
  readonly compareMemory = async (): Promise<void> => {
    const { id, cgroup } = await this.#find('db')
    await this.#machine.run(`docker exec -d ${id} sh -c 'head -c ${8 * mib} /dev/zero > /dev/shm/a
      head -c ${8 * mib} /dev/zero > /data/cached
      dd if=/dev/zero bs=16M count=1 | sleep 9999'`)
    const read = (key: string) => this.#readCounter(`${cgroup}/memory.stat`, key)
    await until(async () => (await read('anon')) > 16 * mib, 'dd has its buffer', waitMs)
    const { memory_bytes } = await this.#readUsage('db')
    const [anon, shmem, file] = [await read('anon'), await read('shmem'), await read('file')]
    console.log(`memory: ${memory_bytes} in fnd top; anon ${anon}, shmem ${shmem}, file ${file}`)
    expect(shmem).toBeGreaterThan(7 * mib)
    expect(file - shmem).toBeGreaterThan(7 * mib)
    expect(Math.abs(memory_bytes - anon - shmem)).toBeLessThan(mib)
    await this.#machine.run(`pkill -x sleep --cgroup ${pathOf(cgroup)}`)
  }

  /** The CPU limit keeps the rate steady, so the two readings need not cover the same time. */
  readonly compareCpu = async (): Promise<void> => {
    const { id, cgroup } = await this.#find('web')
    await this.#machine.run(`docker exec -d ${id} spin`)
    await until(() => this.#isRunning(cgroup, 'spin'), 'the loop runs', waitMs)
    const readMs = async () => (await this.#readCounter(`${cgroup}/cpu.stat`, 'usage_usec')) / 1000
    const [beforeMs, startMs] = [await readMs(), performance.now()]
    const { cpu_cores } = await this.#readUsage('web')
    const cores = ((await readMs()) - beforeMs) / (performance.now() - startMs)
    console.log(`cores: ${cpu_cores} in fnd top; ${cores.toFixed(3)} in cpu.stat`)
    expect(cpu_cores).toBeWithin(cores / 2, cores * 2)
    // Under the limit, each later `docker exec` would take half a minute.
    await this.#machine.run(`pkill -x spin --cgroup ${pathOf(cgroup)}
      docker update --cpu-quota 100000 ${id}`)
  }

  /** The output has no symptom of the limit, so only the cgroup's counter can cause the note. */
  readonly reachProcessLimit = async (): Promise<void> => {
    const machine = this.#machine
    const { id, cgroup } = await this.#find('web')
    await machine.run(`docker exec -d ${id} sh -c 'while :; do sleep 9999 & done'`)
    const isRefused = async () => (await this.#readCounter(`${cgroup}/pids.events`, 'max')) > 0
    await until(isRefused, 'a fork is refused', waitMs)
    await machine.run(`pkill -x sleep --cgroup ${pathOf(cgroup)}
      docker exec ${id} sh -c 'echo output > /proc/1/fd/1'`)
    await this.#waitForText('fnd logs shop/web', 'has reached its limit of 40 processes')
  }

  readonly connectDirectly = async (): Promise<void> => {
    const { id, pid } = await this.#find('web')
    const addresses = await this.#machine.run(`nsenter -t ${pid} -n ip -o -4 address show eth0`)
    const [, address = ''] = /inet ([\d.]+)/.exec(addresses) ?? expect.unreachable(addresses)
    const who = `docker exec ${id} wget -qO- http://db/cgi-bin/who`
    const isDirect = async () => (await this.#machine.attempt(who)).text === `[::ffff:${address}]`
    await until(isDirect, `db sees the address ${address}`, waitMs)
  }

  readonly runDoctor = async (): Promise<void> => {
    // The command fails after a crash of fnd, and if its test function misses its deadline.
    const { text: report } = await this.#machine.attempt('fnd doctor')
    console.log(report.replace(/^ +ok .*\n?/gm, ''))
    const measures = ['memory', 'cpu', 'process-count'].map(name => `containers: ${name}`)
    for (const check of ['container', ...measures, 'firewall between apps', 'direct path'])
      expect(report).toContain(`ok    ${check}: `)
  }

  readonly enter = async (): Promise<void> => {
    const machine = this.#machine
    const { cgroup } = await this.#find('db')
    const hog = await machine.attempt('fnd enter shop/db -- dd if=/dev/zero of=/dev/null bs=128M')
    expect(hog).toEqual({ code: 137, text: expect.stringContaining('ran out of memory') })
    const client = await machine.run(
      "fnd enter shop/db -- 'setsid sleep 9999 & tail -f /dev/null' &> /dev/null & echo $!",
    )
    const count = () => Promise.all(['sleep', 'tail'].map(name => this.#isRunning(cgroup, name)))
    await until(async () => !(await count()).includes(false), 'the command runs', waitMs)
    await machine.run(`kill -9 ${client}`)
    await until(async () => !(await count()).includes(true), 'the command has ended', waitMs)
    expect((await this.#find('db')).cgroup).toBe(cgroup)
  }

  readonly killFnd = async (): Promise<void> => {
    const machine = this.#machine
    const [db, web] = [await this.#find('db'), await this.#find('web')]
    const tmp = `/proc/${web.pid}/root/tmp`
    const echo = async (line: string) => {
      await machine.run(`echo ${line} >> ${tmp}/sent`)
      await this.#waitForText(`cat ${tmp}/received`, line)
    }
    await machine.run(`docker exec -d ${web.id} converse`)
    await until(() => this.#isRunning(web.cgroup, 'nc'), 'the client runs', waitMs)
    await echo('before')
    await machine.run('kill -9 $(systemctl show fnd -P MainPID)')
    await echo('during')
    await this.#waitForWeb()
    await this.#waitForText('fnd logs shop/db', 'this container has kept running')
    await this.connectDirectly()
    await echo('after')
    expect([await this.#find('db'), await this.#find('web')]).toEqual([db, web])
    expect((await this.#readUsage('db')).memory_bytes).toBeGreaterThan(7 * mib)
  }

  /** The daemon stalls while the container is frozen, so only fnd can thaw the cgroup. */
  readonly thawWithoutDaemon = async (): Promise<void> => {
    const machine = this.#machine
    const db = await this.#find('db')
    const daemon = await machine.run('systemctl show docker -P MainPID')
    const stall = machine.run(`${awaitFreeze(db)}; kill -STOP ${daemon}`)
    const snapshot = machine.attempt(
      `echo row > /proc/${db.pid}/root/data/new; fnd volumes snapshot shop/db`,
    )
    await stall
    await this.#waitForText(`cat ${db.cgroup}/cgroup.events`, 'frozen 0')
    await machine.run(`kill -CONT ${daemon}`)
    await snapshot
    await this.#waitForText(`docker inspect -f '{{.State.Status}}' ${db.id}`, 'running')
    await this.connectDirectly()
    expect(await this.#find('db')).toEqual(db)
  }

  /** The volume has so many files that fnd watches it with fanotify. */
  readonly restoreSnapshot = async (): Promise<void> => {
    const machine = this.#machine
    const countRows = async ({ pid }: Container) => {
      const counts = `cd /proc/${pid}/root/data; wc -l < second; wc -l < first`
      return (await machine.run(counts)).split('\n').map(Number)
    }
    const db = await this.#find('db')
    await machine.run(`cd /proc/${db.pid}/root/data; touch first second {1..2100}
      docker exec -d ${db.id} write`)
    await until(async () => !(await countRows(db)).includes(0), 'rows are written', waitMs)
    const [before = 0] = await countRows(db)
    const [taken] = await Promise.all([
      machine.run('fnd volumes snapshot shop/db --json'),
      machine.run(awaitFreeze(db)),
    ])
    const [after = 0] = await countRows(db)
    await until(async () => Math.min(...(await countRows(db))) > after, 'it writes on', waitMs)
    await expectFanotify(machine)
    await machine.run(`fnd volumes restore shop/db ${JSON.parse(taken).number} --yes`)
    await this.connectDirectly()
    const [second = 0, first = 0] = await countRows(await this.#find('db'))
    console.log(`rows: ${before} before the snapshot, ${first} and ${second} in it, ${after} after`)
    expect(second).toBeWithin(before, after + 1)
    expect(first - second).toBeOneOf([0, 1])
  }

  readonly exceedMemory = async (): Promise<void> => {
    const { id, pid } = await this.#find('db')
    const warning = 'shop/db ran out of memory'
    // The container in which `enter` ran out of memory has since stopped in order.
    expect((await this.#machine.attempt('fnd status')).text).not.toContain(warning)
    await this.#machine.run(`echo > /proc/${pid}/root/tmp/grow`)
    await this.#waitForText('fnd status', warning)
    await this.connectDirectly()
    expect((await this.#find('db')).id).not.toBe(id)
  }

  async #find(name: string): Promise<Container> {
    const [id, pid] = (
      await this.#machine.run(
        `docker inspect -f '{{.Id}} {{.State.Pid}}' $(docker ps -qf name=fnd-shop-${name}-)`,
      )
    ).split(' ') as [string, string]
    return { id, pid: Number(pid), cgroup: `/sys/fs/cgroup/system.slice/docker-${id}.scope` }
  }

  async #readUsage(name: string): Promise<WireServiceUsage> {
    const all: WireServiceUsage[] = JSON.parse(
      await this.#machine.run('fnd top shop --json'),
    ).service_usage
    return all.find(one => one.function === `shop/${name}`) ?? expect.unreachable()
  }

  async #readCounter(path: string, key: string): Promise<number> {
    return Number(await this.#machine.run(`grep -Po '^${key} \\K.*' ${path}`))
  }

  async #isRunning(cgroup: string, program: string): Promise<boolean> {
    return (
      (await this.#machine.attempt(`pgrep -x ${program} --cgroup ${pathOf(cgroup)}`)).code === 0
    )
  }

  #waitForWeb(): Promise<void> {
    return this.#waitForText('curl -sS -m 120 127.0.0.1:8080/t/shop/web/', 'ready')
  }

  async #waitForText(script: string, text: string): Promise<void> {
    const isShown = async () => (await this.#machine.attempt(script)).text.includes(text)
    await until(isShown, `${script} prints "${text}"`, waitMs)
  }
}

function pathOf(cgroup: string): string {
  return cgroup.slice('/sys/fs/cgroup'.length)
}

/** A script that ends when the kernel has frozen the container. */
function awaitFreeze({ cgroup }: Container): string {
  return `until [[ $(< ${cgroup}/cgroup.events) = *'frozen 1'* ]]; do
    (( SECONDS < ${waitMs / 1000} )); read -t 0.02 <> <(:) || :; done`
}
