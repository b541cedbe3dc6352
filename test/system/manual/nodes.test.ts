/** The manual's procedures that remove or replace a node, each on the home of a volume. */
import { Database } from 'bun:sqlite'
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { binary } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { runSteps, storyMs } from '../story.ts'
import { createNode, Operator } from './operator.ts'
import { Section } from './section.ts'
import { Shop } from './shop.ts'

const operator = await Operator.prepare()
const shop = new Shop(operator)

beforeAll(async () => {
  await operator.startCluster()
  await shop.deploy()
}, 300_000)
afterAll(() => operator[Symbol.asyncDispose]())

const [n1, n2, n3] = operator.nodes
const maintenance = new Section('topics/clusters.md', 'Maintenance')
const copies = new Section('topics/recovery.md', 'Copied data directories')
const moving = new Section('topics/recovery.md', 'Moving to another machine')
const losing = new Section('topics/recovery.md', 'Losing a node')
const bringingBack = new Section('topics/recovery.md', 'Bringing files back')

/** Leaves a write on the new home that the snapshots of the move do not have. */
async function makeHome(name: string): Promise<void> {
  const [volume] = await operator.volumes()
  if (volume?.node_name !== name) await operator.run(`fnd volumes move shop/web ${name}`)
  await shop.write()
}

async function bringBackFrom(dataDir: string): Promise<void> {
  await operator.run(bringingBack.block('volumes rescue', { '<old dir>': dataDir }), {
    answer: 'shop/web',
  })
}

/** A home with a damaged Raft log joins again, and its files are brought back. */
async function rejoinWithDamagedLog(): Promise<void> {
  await makeHome('n2')
  await n2.stop('SIGKILL')
  await operator.run(`truncate -s 4096 ${n2.dataDir}/store/log.mdb`)
  await expect(n2.start()).rejects.toThrow(/log.mdb.*Save its subdirectory volumes first/)
  await operator.joinAgain(n2)
  await operator.waitForVoters()
  await bringBackFrom(`${n2.dataDir}.old`)
  await shop.check()
}

/** A home is drained. */
async function drainHome(): Promise<void> {
  await makeHome('n2')
  await shop.writeDuring(operator.run(maintenance.command('nodes drain')))
  expect(await operator.volumes()).not.toMatchObject([{ node_name: 'n2' }])
  await operator.run(maintenance.command('nodes undrain'))
  await operator.waitForVoters()
  await shop.check()
}

async function removeHomeWith(words: string): Promise<void> {
  await makeHome('n3')
  const { url } = words === 'leave' ? n3 : n1
  await shop.writeDuring(operator.run(`FND_URL=${url} ${maintenance.command(words)}`))
  expect(await n3.exited).toBe(0)
  await operator.joinAgain(n3)
  await operator.waitForVoters()
  await shop.check()
}

const removeHome = () => removeHomeWith('nodes rm n3')
const leaveAsHome = () => removeHomeWith('leave')

/** A lost home is removed by force, and its files are brought back. */
async function removeLostHome(): Promise<void> {
  await makeHome('n3')
  await n3.stop('SIGKILL')
  await operator.statusShows(/shop\/web.*snapshot/s)
  await operator.run(maintenance.command('rm --force'))
  n3.launch([binary])
  await n3.exited
  expect(n3.logText()).toContain('Save its subdirectory volumes first')
  await operator.joinAgain(n3)
  await operator.waitForVoters()
  await bringBackFrom(`${n3.dataDir}.old`)
  await shop.check()
}

/** A node that was rolled back to an older copy is replaced. */
async function replaceOlderCopy(): Promise<void> {
  await makeHome('n2')
  await n3.stop()
  await operator.run(`rsync -a --exclude ballast ${n3.dataDir}/ older/`)
  await n3.start()
  await shop.write()
  await n3.api('GET', '/v2/apps')
  await n3.stop()
  await operator.run(`rm -r ${n3.dataDir}; mv older ${n3.dataDir}`)
  n3.launch([binary])
  await until(() => !n3.isRunning, 'the older copy exits')
  expect(n3.logText()).toMatch(/rolled back.*Save its subdirectory volumes first/)
  await operator.run(copies.command('nodes rm'))
  await operator.joinAgain(n3)
  await operator.waitForVoters()
  await shop.check()
}

/** A clone of the home exits, and the original keeps every write. */
async function startClone(): Promise<void> {
  await makeHome('n3')
  await using clone = await createNode('n3')
  await n3.stop()
  await operator.run(`rsync -a --exclude ballast ${n3.dataDir}/ ${clone.dataDir}/`)
  await n3.start()
  await shop.read('rows')
  clone.launch([binary])
  await shop.writeDuring(clone.exited)
  expect(clone.logText()).toContain(`already runs at ${n3.environment.FND_PEER_LISTEN}`)
  await shop.check()
}

/** The directory of a home moves to another machine and back. */
async function moveDirectory(): Promise<void> {
  await using other = await createNode('n3')
  for (const [from, to] of [
    [n3, other],
    [other, n3],
  ] as const) {
    await shop.write()
    await from.stop()
    await operator.run(
      moving.block('rsync', { '<machine>:<new dir>': to.dataDir, '<dir>': from.dataDir }),
    )
    await to.start()
    await shop.check()
  }
}

/** Members that differ are removed, and join again. */
async function replaceDivergedMembers(): Promise<void> {
  await makeHome('n2')
  // Two different bugs meet the same entry, so that no two members agree.
  for (const [node, bug] of [
    [n2, "ABORT, 'a bug'"],
    [n3, 'IGNORE'],
  ] as const) {
    await node.stop()
    {
      using db = new Database(`${node.dataDir}/store/state.db`)
      db.run(`CREATE TRIGGER bug BEFORE INSERT ON apps BEGIN SELECT RAISE(${bug}); END`)
    }
    node.expectsFaults = true
    await node.start()
  }
  await operator.waitForVoters()
  await shop.read('rows')
  await n1.request('POST', '/v2/apps', { name: 'disputed' })
  await operator.statusShows(/state-diverged/)
  await shop.write()
  await operator.run(new Section('topics/recovery.md', 'Members that differ').block('nodes rm'))
  for (const node of [n2, n3]) {
    expect(await node.exited).toBe(0)
    await operator.joinAgain(node)
  }
  await operator.waitForVoters()
  expect(await operator.run(`FND_URL=${n3.url} fnd apps list`)).toContain('disputed')
  const isAgreed = async () =>
    !(await operator.run('fnd status --json || true')).includes('state-diverged')
  await until(isAgreed, 'the members agree')
  await shop.check()
}

/** A wiped home rejoins, and the volume goes on from its last snapshot. */
async function rejoinWipedHome(): Promise<void> {
  await makeHome('n2')
  await operator.snapshot()
  await n2.stop('SIGKILL')
  await operator.run(`rm -r ${n2.dataDir}`)
  await n2.start()
  const call = async () => (await fetch(`${n2.url}/t/shop/payment`)).text()
  await until(async () => (await call()).includes('node-wiped'), 'its peers notify it')
  await n2.stop()
  await operator.joinAgain(n2)
  await operator.waitForVoters()
  // The node that has joined again has the name of the volume's former home, but another id.
  const home = String((await operator.volumes())[0]?.node)
  await operator.run(losing.block('--force', { n2: home }), { answer: home })
  await shop.check()
}

/** A failover is acknowledged, and the writes that it left behind are copied in. */
async function acknowledgeFailover(): Promise<void> {
  await operator.run('fnd fns update shop/web --volume-failover')
  await makeHome('n2')
  await n2.stop('SIGKILL')
  await operator.statusShows(/volumes\s+acknowledge/)
  await n2.start()
  await operator.rescueFilesLeftOn(n2)
  const failover = new Section('topics/volumes.md', 'Automatic failover')
  await operator.run(failover.command('acknowledge'))
  expect(await operator.run('fnd status || true')).not.toContain('volume-failed-over')
  await shop.check()
}

test(
  'an app keeps its writes while nodes are removed and replaced',
  async () => {
    await runSteps(
      [
        rejoinWithDamagedLog,
        drainHome,
        removeHome,
        leaveAsHome,
        removeLostHome,
        replaceOlderCopy,
        startClone,
        moveDirectory,
        replaceDivergedMembers,
        rejoinWipedHome,
        acknowledgeFailover,
      ],
      { beforeEach: () => shop.write() },
    )
  },
  storyMs,
)
