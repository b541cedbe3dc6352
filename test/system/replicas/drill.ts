/**
 * Runs examples/notes-replicated on three machines, and takes it through events while visitors add
 * notes. No acknowledged note may be lost, and writes must resume in time after the loss of a node.
 * An event must restart no member that it spares.
 *
 * Start it with `scripts/replica-drill.ts [--events 30] [--kinds power-primary,drain]`. The kinds
 * take turns. `move` can only be the first event, and `restore` the last.
 */
import assert from 'node:assert/strict'
import { parseArgs } from 'node:util'
import { type EventKind, eventKinds, follow } from './events.ts'
import { Ledger } from './ledger.ts'
import { type Host, memberContainer, Site } from './site.ts'

const pauseMsMax = 60_000
const kindsByName: Readonly<Record<string, EventKind>> = eventKinds
const allKinds = ['move', ...Object.keys(eventKinds)]

function planEvents(): string[] {
  const { values } = parseArgs({
    options: { events: { type: 'string' }, kinds: { type: 'string' } },
  })
  const kinds = values.kinds?.split(',') ?? allKinds
  const count = Number(values.events ?? kinds.length)
  for (const kind of kinds) assert(allKinds.includes(kind), `--kinds takes ${allKinds.join()}`)
  assert(count >= kinds.length, `--events must be at least ${kinds.length}, the number of kinds`)
  const once = (kind: string): string[] => (kinds.includes(kind) ? [kind] : [])
  const repeated = kinds.filter(kind => kind !== 'move' && kind !== 'restore')
  const middle = Array.from({ length: count }, () => repeated).flat()
  const length = count - (kinds.length - repeated.length)
  return [...once('move'), ...middle.slice(0, length), ...once('restore')]
}

async function deploySingleDatabase({ first }: Site): Promise<void> {
  await first.machine.run(`cd examples/notes
    echo "DB_PASSWORD=$(openssl rand -hex 16)" > .env
    fnd deploy compose.yaml`)
}

/** The official image `postgres` has the locale en_US.utf8. C.UTF-8 would put capitals first. */
async function moveDatabase(site: Site): Promise<void> {
  await follow(site, 'Move from one database')
  const query = `SELECT string_agg(word, ' ' ORDER BY word)
    FROM unnest(ARRAY['Zebra', 'apple', 'Banana', 'Äpfel']) AS word`
  const psql = 'fnd exec notes/pg1 -- psql -h db -At'
  assert.equal(await site.first.machine.run(psql, new Blob([query])), 'Äpfel apple Banana Zebra')
}

function containersOn(hosts: readonly Host[]): Promise<string[]> {
  return Promise.all(hosts.map(({ machine }) => machine.run(`echo ${memberContainer}`)))
}

/** Prints a line for each event, and returns how many have failed. */
async function runEvents(site: Site, plan: readonly string[]): Promise<number> {
  await (plan[0] === 'move' ? deploySingleDatabase(site) : follow(site, 'Deploy it'))
  using ledger = new Ledger(site)
  await ledger.waitForWrites()
  let roles = plan[0] === 'move' ? undefined : await site.waitUntilWhole()
  let failures = 0
  for (const [at, name] of plan.entries()) {
    const kind = kindsByName[name]
    const turn = plan.slice(0, at).filter(one => one === name).length
    const host = site.hosts[turn % site.hosts.length] as Host
    const startMs = performance.now()
    const scene = roles && { site, ledger, roles, host }
    const spared = (scene && kind?.spares?.(scene)) ?? []
    const containers = await containersOn(spared)
    await (kind && scene ? kind.run(scene) : moveDatabase(site))
    roles = await site.waitUntilWhole()
    assert.deepEqual(await containersOn(spared), containers, `${name} has restarted a member`)
    await ledger.waitForWrites()
    const pauseMs = ledger.pauseMsSince(startMs)
    const { lost, givenUp } = await ledger.compare()
    const hasFailed = lost > 0 || (kind !== undefined && !kind.stopsAll && pauseMs > pauseMsMax)
    failures += Number(hasFailed)
    console.log(
      `${hasFailed ? 'FAILED' : 'ok'} ${at + 1} ${name}: ${lost} of ${ledger.count} rows lost, ` +
        `${givenUp} given up, writes paused for ${(pauseMs / 1000).toFixed(1)} s, ` +
        `primary on ${roles.leader.host.name}`,
    )
  }
  console.log(await follow(site, 'Look at it'))
  return failures
}

const plan = planEvents()
await using site = new Site()
try {
  await site.start()
  const failures = await runEvents(site, plan)
  console.log(`${failures} of ${plan.length} events failed`)
  process.exitCode = Number(failures > 0)
} catch (error) {
  await site.printLogs()
  throw error
}
