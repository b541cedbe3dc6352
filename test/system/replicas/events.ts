/** What happens to the replicated database in its drill: faults, and the procedures of its page. */
import assert from 'node:assert/strict'
import { until } from '../../until.ts'
import { fillIn, type Values } from '../manual/section.ts'
import { ShellBlocks } from '../shell-blocks.ts'
import type { Ledger } from './ledger.ts'
import {
  type Host,
  type Member,
  memberContainer,
  memberPid,
  type Roles,
  type Site,
  waitMs,
} from './site.ts'

export interface Scene {
  readonly site: Site
  readonly ledger: Ledger
  readonly roles: Roles
  /** Each event of a kind gets the next host. */
  readonly host: Host
}

export interface EventKind {
  readonly run: (scene: Scene) => Promise<unknown>
  /** Most members are down for a while, so the limit on the pause does not apply. */
  readonly stopsAll?: true
  /** The hosts whose members must not be restarted. */
  readonly spares?: (scene: Scene) => readonly Host[]
}

/** Longer than the failed health checks after which fnd restarts a member. */
const longPauseMs = 200_000
/** Longer than the time after which a member that is starting counts as down. */
const reportedMsMin = 60_000

/** Runs a block of the example's page. `at` is its position under the heading. */
export function follow(site: Site, heading: string, at = 0, values: Values = {}): Promise<string> {
  const { remaining } = new ShellBlocks(['examples/notes-replicated/README.md'])
  const block = remaining.filter(one => one.heading === heading)[at]
  assert(block, `the page has no block ${at} under "${heading}"`)
  return runInExample(site, fillIn(block.script, values))
}

function runInExample(site: Site, script: string): Promise<string> {
  return site.first.machine.run(`cd examples/notes-replicated\n${script}`)
}

async function cutPowerOf(host: Host, { site, ledger }: Scene): Promise<void> {
  await site.cutPower([host])
  await ledger.waitForWrites()
  await site.powerOn(host)
}

async function cutAllPower({ site }: Scene): Promise<void> {
  await site.cutPower(site.hosts)
  await Promise.all(site.hosts.map(host => site.powerOn(host)))
}

async function partitionPrimary({ site, ledger, roles }: Scene): Promise<void> {
  await using _ = await site.partition(roles.leader.host)
  await ledger.waitForWrites()
}

async function drain({ ledger, host: { name, machine } }: Scene): Promise<void> {
  await machine.run(`fnd nodes drain ${name}`)
  assert.equal(await machine.run(`echo ${memberContainer}`), '')
  await ledger.waitForWrites()
  await machine.run(`fnd nodes undrain ${name}`)
}

/** Drains the primary's node while Patroni is replacing the synchronous standby with the other. */
async function drainWithoutSuccessor({ site, ledger, roles }: Scene): Promise<void> {
  const { name, machine } = roles.leader.host
  const standby = roles.sync_standby.host.machine
  const query =
    "SELECT pg_terminate_backend(pid) FROM pg_stat_replication WHERE sync_state = 'sync'"
  await standby.run("pkill -STOP -f '^postgres: .*walreceiver'")
  await site.first.machine.run(`fnd enter notes/${roles.leader.name} -- psql -h /tmp -c "${query}"`)
  await machine.run(`pid=${memberPid}
    while [[ $(nsenter -n -t $pid curl -fsS 127.0.0.1:8008/cluster) == *sync_standby* ]]; do
      ((SECONDS < 60))
      sleep 0.1
    done
    fnd nodes drain ${name}`)
  await standby.run("pkill -CONT -f '^postgres: .*walreceiver'")
  await ledger.waitForWrites()
  await machine.run(`fnd nodes undrain ${name}`)
}

/** The test's database is too small for a long snapshot, so Docker's pause prolongs a real one. */
async function pauseMembers({ site }: Scene, members: readonly Member[], ms: number) {
  await site.first.machine.run(`fnd volumes snapshot notes/${members[0]?.name}`)
  for (const { host } of members) await host.machine.run(`docker pause ${memberContainer}`)
  await Bun.sleep(ms)
  for (const { host } of members) await host.machine.run(`docker unpause ${memberContainer}`)
}

/**
 * Gives a standby a setting that keeps it from replicating, also after a restart. fnd must report
 * the member for as long as that lasts, and hold back the drain of another.
 */
async function breakStandby({ site, ledger, roles }: Scene, setting: string): Promise<void> {
  const { name } = roles.replica
  const drained = roles.sync_standby.host
  const inside = (line: string) => site.first.machine.run(`fnd enter notes/${name} -- '${line}'`)
  const file = '/data/postgres/postgresql.auto.conf'
  const isReported = async (): Promise<boolean> => {
    const { code, text } = await site.first.machine.attempt('fnd status')
    return code !== 0 && text.includes(`2 of 3 up; missing ${name}`)
  }
  await inside(`echo "${setting}" >> ${file} && pg_ctl stop -m immediate -D /data/postgres`)
  await until(isReported, `fnd status reports ${name}`, waitMs)

  let hasDrained = false
  const draining = drained.machine.run(`fnd nodes drain ${drained.name}`).finally(() => {
    hasDrained = true
  })
  for (const untilMs = performance.now() + reportedMsMin; performance.now() < untilMs;) {
    await Bun.sleep(5000)
    assert(await isReported(), `the restart of ${name} has cleared its report`)
    assert(!hasDrained, `the drain has not waited for ${name}`)
  }
  await ledger.waitForWrites()
  await inside(`sed -i "\\$d" ${file} && { pg_ctl reload -D /data/postgres || true; }`)
  await draining
  await ledger.waitForWrites()
  await drained.machine.run(`fnd nodes undrain ${drained.name}`)
}

/** The base image has no newer packages to offer, so a marker stands for them. */
async function upgradePostgres({ site }: Scene): Promise<void> {
  const marker = `/upgrade-${crypto.randomUUID()}`
  const dockerfile = new Blob([`FROM debian:13-slim\nRUN touch ${marker}`])
  await site.first.machine.run('docker build -t debian:13-slim -', dockerfile)
  await follow(site, 'Upgrade PostgreSQL')
  for (const { machine } of site.hosts) await machine.run(`ls /proc/${memberPid}/root${marker}`)
}

async function replaceMachine({ site, ledger, roles }: Scene): Promise<void> {
  // The first host also stands for the operator's own machine.
  const { name, host } = roles.leader.host === site.first ? roles.sync_standby : roles.leader
  await site.destroy(host)
  await ledger.waitForWrites()
  await site.addNode()
  await follow(site, 'Replace a machine', 0, { pg2: name, n2: host.name })
}

const harmfulMigration = `services:
  migrate:
    build: db
    command: [psql, -h, db, -c, "UPDATE notes SET text = 'spoiled'"]
    environment: { PGPASSWORD: '\${DB_PASSWORD}' }
    depends_on: [pg1, pg2, pg3]
    restart: 'no'
`

async function undoMigration({ site, ledger }: Scene): Promise<void> {
  await site.first.machine.write('examples/notes-replicated/migration.yaml', harmfulMigration)
  const startMs = performance.now()
  await runInExample(site, 'fnd deploy compose.yaml migration.yaml')
  assert.match(await follow(site, 'Look at it', 1), /spoiled/)
  const output = await follow(site, 'Undo a migration')
  const [flag] = /--before-deploy \d+/.exec(output) ?? assert.fail(output)
  await follow(site, 'Undo a migration', 1, { '--before-deploy 7': `${flag} --yes` })
  ledger.giveUpSince(startMs)
}

async function restoreBackup({ site, ledger }: Scene): Promise<void> {
  const heading = 'Restore a backup on one new machine'
  const [old, startMs] = [site.hosts, performance.now()]
  // The volume of the single database may be on a replaced machine, and then fails the backup.
  const hasFormerVolume = /^notes\/db /m.test(await runInExample(site, 'fnd volumes'))
  if (hasFormerVolume) await runInExample(site, 'fnd volumes rm notes/db --yes')
  await follow(site, heading)
  const { machine } = await site.boot()
  const path = 'examples/notes-replicated/fnd.backup'
  await machine.put(site.first.machine.pathOf(path), path)
  await machine.run('cp fnd examples/notes-replicated')
  for (const host of old) await site.destroy(host)
  ledger.giveUpSince(startMs)
  await follow(site, heading, 1)
}

const primary = ({ roles }: Scene): Host[] => [roles.leader.host]
const standbys = ({ site, roles }: Scene): Host[] => site.othersThan(roles.leader.host)

export const eventKinds = {
  'power-primary': { run: scene => cutPowerOf(scene.roles.leader.host, scene), spares: standbys },
  'power-standby': { run: scene => cutPowerOf(scene.roles.sync_standby.host, scene) },
  'power-all': { run: cutAllPower, stopsAll: true },
  partition: { run: partitionPrimary, spares: standbys },
  'pause-primary': {
    run: scene => pauseMembers(scene, [scene.roles.leader], 45_000),
    spares: ({ site }) => site.hosts,
  },
  'pause-two': {
    run: scene => pauseMembers(scene, [scene.roles.leader, scene.roles.sync_standby], longPauseMs),
    spares: ({ site }) => site.hosts,
    stopsAll: true,
  },
  'dead-standby': { run: scene => breakStandby(scene, 'no_such_setting = 1'), spares: primary },
  'stalled-standby': {
    run: scene => breakStandby(scene, 'wal_receiver_timeout = 1'),
    spares: primary,
  },
  crash: { run: ({ host }) => host.machine.run('systemctl kill --kill-who=main -s KILL fnd') },
  drain: { run: drain },
  'early-drain': { run: drainWithoutSuccessor },
  upgrade: { run: ({ host }) => host.machine.run('./fnd service install') },
  'minor-upgrade': { run: upgradePostgres },
  replace: { run: replaceMachine },
  undo: { run: undoMigration, stopsAll: true },
  restore: { run: restoreBackup, stopsAll: true },
} satisfies Record<string, EventKind>
