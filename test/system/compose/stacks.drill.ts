/**
 * Four Compose stacks of real programs, on three machines under the shipped unit. Clients write to
 * all of them during each event, and afterwards each must have every write that it acknowledged.
 *
 * Every stack has a service `front`, where `POST /items/ID` stores an id and `GET /items` returns
 * the variable `RELEASE` with all ids. Two also write a file for each id, which nginx lists.
 *
 * It is too long for CI. `npm run test:stacks` and the release check run it.
 */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { buffer } from 'node:stream/consumers'
import { $ } from 'bun'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { serviceImageOf } from '../docker/service-images.ts'
import { importArgumentsOf } from '../recipes/images.ts'
import { Machine } from '../service/machine.ts'
import { runSteps } from '../story.ts'

const waitMs = 180_000
const drillMs = 1_800_000
const stacks = [
  { name: 'php', lists: ['items', 'media/'], privateService: 'php' },
  { name: 'django', lists: ['items', 'media/'], privateService: 'web' },
  { name: 'api', lists: ['items'], privateService: 'backend' },
  { name: 'ledger', lists: ['items'], privateService: 'db' },
].map(stack => ({ ...stack, acknowledged: [] as string[] }))
type Stack = (typeof stacks)[number]

const machines: Machine[] = []
const machineAt = (at: number) => machines[at % machines.length] as Machine
const onAll = (script: string) => Promise.all(machines.map(one => one.run(script)))

async function importImages(machine: Machine): Promise<void> {
  const send = (name: string, changes: readonly string[], tar: Blob) =>
    machine.run(`docker import ${changes.map(one => `-c '${one}'`).join(' ')} - ${name}`, tar)
  const { tar, changes } = serviceImageOf('nginx')
  await send('nginx:1', changes, new Blob([await buffer(tar)]))
  for (const name of [
    'php:8-fpm',
    'mariadb:11.8',
    'python:3.13-slim',
    'redis:8',
    'postgres:17',
  ] as const) {
    const { files, settings } = await importArgumentsOf(name)
    await send(name, settings, await $`tar -c --numeric-owner ${files}`.blob())
  }
}

beforeAll(async () => {
  for (const name of ['n0', 'n1', 'n2'])
    machines.push(await Machine.boot(name, { hasDockerDisk: true }))
  const [first, others] = [machineAt(0), machines.slice(1)]
  await first.connectAll(others)
  for (const machine of machines) await machine.put(binary, 'fnd')
  await onAll('systemctl start docker')
  await importImages(first)
  await first.run('tar -x', await $`tar -c -C ${import.meta.dir}/stacks .`.blob())
  await first.run('./fnd service install --advertise 10.0.0.1')
  const token = await first.run('fnd join-tokens create 2> /dev/null')
  for (const other of others)
    await other.run(`./fnd service install --join 10.0.0.1:8081 --join-token ${token}`)
}, drillMs)

afterAll(async () => {
  for (const machine of machines) await machine[Symbol.asyncDispose]()
}, waitMs)

async function visit(machine: Machine, { name }: Stack, path: string, flags = ''): Promise<string> {
  const url = `http://front.${name}.localhost:8080/${path}`
  return (await machine.attempt(`curl -fsS -m 30 ${flags} ${url}`)).text
}

async function write(machine: Machine, stack: Stack): Promise<boolean> {
  const id = crypto.randomUUID()
  const isAcknowledged = (await visit(machine, stack, `items/${id}`, '-d ""')) === id
  if (isAcknowledged) stack.acknowledged.push(id)
  return isAcknowledged
}

async function expectAllWrites(machine: Machine, stack: Stack): Promise<void> {
  await until(() => write(machine, stack), `${stack.name} takes a write`, waitMs)
  for (const path of stack.lists) {
    // Django's worker may be behind.
    const hasAll = async () => {
      const text = await visit(machine, stack, path)
      return stack.acknowledged.every(id => text.includes(id))
    }
    await until(hasAll, `/${path} of ${stack.name} has every acknowledged write`, waitMs)
  }
}

async function whileWriting(machine: Machine, event: () => Promise<unknown>): Promise<void> {
  let isOver = false
  const keepWriting = async (stack: Stack) => {
    let failures = 0
    for (; !isOver; await Bun.sleep(1000)) if (!(await write(machine, stack))) failures += 1
    await expectAllWrites(machine, stack)
    console.error(`${stack.name}: ${failures} failed, ${stack.acknowledged.length} writes so far`)
  }
  const happening = event().finally(() => {
    isOver = true
  })
  await Promise.all([happening, ...stacks.map(keepWriting)])
}

async function deployAll(release: string): Promise<void> {
  for (const stack of stacks) {
    await machineAt(0).write(`${stack.name}/.env`, `PASSWORD=sample\nRELEASE=${release}\n`)
    await machineAt(0).run(`cd ${stack.name}; fnd deploy compose.yaml`)
    expect(await visit(machineAt(1), stack, 'items')).toStartWith(release)
  }
}

/** The ids of the running containers of apps, for each machine. */
async function listContainers(filter = 'label=fnd.io/fn-id'): Promise<string[][]> {
  const lists = await onAll(`docker ps -q --filter ${filter}`)
  return lists.map(text => text.split('\n').filter(Boolean).sort())
}

async function listDatabases(): Promise<string[][]> {
  return listContainers('volume=/var/lib/mysql --filter volume=/var/lib/postgresql/data')
}

async function deployStacks(): Promise<void> {
  await deployAll('one')
  for (const stack of stacks) {
    for (const machine of machines) await expectAllWrites(machine, stack)
    const url = `http://127.0.0.1:8080/t/${stack.name}/${stack.privateService}/items`
    expect((await machineAt(2).attempt(`curl -fsS ${url}`)).text).toContain('404')
  }
  expect(await visit(machineAt(2), stacks[2] as Stack, 'about.txt')).toBe('About the shop')
}

async function deployUnchanged(): Promise<void> {
  const before = await listContainers()
  expect(before.flat()).toHaveLength(12)
  await deployAll('one')
  expect(await listContainers()).toEqual(before)
}

async function redeploy(): Promise<void> {
  const listUnchanged = () => Promise.all([listDatabases(), listContainers('volume=/srv/media')])
  const before = await listUnchanged()
  expect(before.flat(2)).toHaveLength(5)
  await whileWriting(machineAt(1), () => deployAll('two'))
  expect(await listUnchanged()).toEqual(before)
}

/** Every service moves at least once. */
async function drainEachNode(): Promise<void> {
  for (const at of machines.keys()) {
    const other = machineAt(at + 1)
    await whileWriting(other, () => other.run(`fnd nodes drain n${at}`))
    expect((await listDatabases())[at]).toEqual([])
    await other.run(`fnd nodes undrain n${at}`)
  }
}

async function crashEachNode(): Promise<void> {
  const before = await listDatabases()
  for (const [at, machine] of machines.entries()) {
    await whileWriting(machineAt(at + 1), async () => {
      await machine.run('systemctl kill --kill-who=main --signal=KILL fnd')
      const isBack = async () => (await machine.attempt('fnd status --strict')).code === 0
      await until(isBack, `n${at} is back, and all apps are up`, waitMs).catch(async error => {
        // The machine is deleted after a failure.
        console.error((await machine.attempt('fnd status; journalctl -u fnd -n 80 -o cat')).text)
        throw error
      })
    })
  }
  expect(await listDatabases()).toEqual(before)
}

async function restoreBackup(): Promise<void> {
  const first = machineAt(0)
  await first.run('fnd backup fnd.backup')
  for (const lost of machines.splice(1)) await lost[Symbol.asyncDispose]()
  await first.run(`systemctl stop fnd
    mv /var/lib/fnd /var/lib/fnd.old
    fnd restore fnd.backup --data /var/lib/fnd
    systemctl start fnd`)
  for (const stack of stacks) await expectAllWrites(first, stack)
}

test(
  'four stacks keep every write through a redeploy, drains, crashes and a restore',
  () =>
    runSteps([
      deployStacks,
      deployUnchanged,
      redeploy,
      drainEachNode,
      crashEachNode,
      restoreBackup,
    ]),
  drillMs,
)
