/** The manual's procedures for a full volume or disk. The home, n3, has a small disk. */
import { afterAll, beforeAll, expect, test } from 'bun:test'
import { readdirSync } from 'node:fs'
import { enqueue } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { SmallDisk } from '../store/small-disk.ts'
import { runSteps, storyMs } from '../story.ts'
import { Operator } from './operator.ts'
import { Section } from './section.ts'
import { Shop } from './shop.ts'

const operator = await Operator.prepare()
const shop = new Shop(operator)
const [n1, n2, n3] = operator.nodes
const disk = new SmallDisk(n3, 800)

beforeAll(async () => {
  await operator.startCluster()
  await shop.deploy()
  await operator.run('fnd volumes move shop/web n3')
}, 300_000)
afterAll(async () => {
  await disk[Symbol.asyncDispose]()
  await operator[Symbol.asyncDispose]()
})

const confirmed = { answer: 'shop/web' }
const volumes = (heading: string) => new Section('topics/volumes.md', heading)

async function untilResponds(status: number): Promise<void> {
  const isAnswered = async () => (await fetch(shop.url('web/rows'))).status === status
  await until(isAnswered, `the app responds with ${status}`)
}

/** The command runs beside the app, since fnd may kill it before it has ended. */
async function fillVolume(size: string): Promise<void> {
  const fill = `mkdir -p data/exports; fallocate -l ${size} data/exports/all.csv`
  await operator.run(`fnd exec shop/web -- sh -c '${fill}' || true`)
  await untilResponds(507)
}

/** Writes a file for which no snapshot has room. Returns the path of what takes the space. */
async function outgrowSnapshots(): Promise<string> {
  await shop.shell('mkdir -p data/exports; fallocate -l 60M data/exports/new')
  const filler = disk.leaveFree(128 + 40)
  await shop.shell('dd if=/dev/urandom of=data/exports/new bs=1M count=60 conv=notrunc')
  return filler
}

/** The limit of a full volume is raised. */
async function raiseVolumeLimit(): Promise<void> {
  await operator.run('fnd fns update shop/web --volume-size 16MiB')
  await fillVolume('20M')
  await operator.run(volumes('Size').command('fns update'))
  await untilResponds(200)
  await shop.check()
}

/** Functions, calls and files are deleted on a disk that an app has filled. */
async function freeFullDisk(): Promise<void> {
  const freeing = new Section('topics/monitoring.md', 'Disk space')
  await operator.run('fnd deploy payment.ts --app old')
  const call = await enqueue(shop.url('payment'), 'unwanted')
  await fillVolume('1G')
  await operator.run(`export FND_URL=${n3.url}
    fnd fns rm old/payment
    ${freeing.command('apps rm')} old
    ${freeing.command('calls cancel')} ${call.id} --yes`)
  await operator.run(volumes('Deleting').block('*.csv'), confirmed)
  await untilResponds(200)
  await shop.check()
}

/** A restore without room succeeds once the changed files have been copied out. */
async function restoreWithoutRoom(): Promise<void> {
  const number = await operator.snapshot()
  const filler = await outgrowSnapshots()
  const written = await shop.shell('cksum < data/exports/new')
  const refusal = await operator.run(`! fnd volumes restore shop/web ${number} --yes`)
  expect(refusal).toContain('fnd volumes cp')
  const steps = volumes('Disk space').block('restore', { 12: number })
  await operator.run(`export FND_URL=${n3.url}\n${steps}`, confirmed)
  expect(await operator.run('cksum < exports/new')).toBe(written)
  await operator.run(`rm ${filler}`)
  await shop.check()
}

/** A home without room is left by force, and its files are copied in. */
async function leaveFullHome(): Promise<void> {
  const filler = await outgrowSnapshots()
  await shop.write()
  const failing = new Section('topics/recovery.md', 'A node with a full or failing disk')
  await operator.run(failing.command('--force', { n3: 'n2' }), confirmed)
  await operator.run(`rm ${filler} ${n3.dataDir}/volumes/*/*/files/data/exports/new`)
  await operator.rescueFilesLeftOn(n3)
  await shop.check()
}

/** A new path gets the files of all nodes, also those that have to wait. */
async function collectFilesOfNewPath(): Promise<void> {
  // A hole takes no space where it is, but is too large to be sent to n3.
  const script = `mkdir -p early late
    test -e early/id || {
      tee early/id late/id < /proc/sys/kernel/random/uuid > /dev/null
      truncate -s 900M late/hole
      echo id=$(cat early/id)
    }
    exec sleep 600`
  // A volume that is kept from an earlier function makes n3 the home.
  await operator.run('fnd deploy payment.ts --app jobs --name work --volume cache')
  await operator.run('fnd volumes move jobs/work n3; fnd fns rm jobs/work')
  operator.work.write({ 'jobs/Procfile': 'worker: sh run.sh\n', 'jobs/run.sh': script })
  await operator.run('fnd deploy jobs --app jobs --name work; fnd fns scale jobs/work worker=3')
  const ids = await until(async () => {
    const found = (await operator.run('fnd logs jobs/work')).match(/(?<=id=)\S+/g)
    return found?.length === 3 && found
  }, 'a worker on each node has written')
  const hasAllIn = async (path: string) => {
    const kept = await operator.run(`cat ${n3.dataDir}/volumes/*/*/files/${path}*/id || true`)
    return ids.every(id => kept.includes(id))
  }

  const output = await operator.run('fnd fns update jobs/work --volume early --volume late')
  expect(output).toContain('3 processes of jobs/work have their own files in early')
  expect(output).not.toContain('discards')
  await until(() => hasAllIn('early'), 'the small sets have arrived')
  await operator.statusShows(/volume-files-waiting/)
  const backup = await operator.run('fnd backup waiting.backup', { exitCode: 8 })
  for (const node of [1, 2])
    expect(backup).toContain(`wait for the volume jobs/work in volumes/rescued on node ${node}`)
  await Promise.all([n1.stop('SIGKILL'), n2.stop('SIGKILL')])
  const declined = await operator.run(`! fnd recover --data ${n2.dataDir}`, { answer: 'no' })
  expect(declined).toContain(`${n2.dataDir}/volumes/rescued has the only copy`)
  await operator.run(`rm {${n1.dataDir},${n2.dataDir}}/volumes/rescued/*/late/hole`)
  await n1.start()
  const isSent = () => readdirSync(`${n1.dataDir}/volumes/rescued`).length === 0
  await until(isSent, 'n1 has sent its set', 120_000)

  // The set of n2 comes in through a recovery.
  await Promise.all([n1.stop(), n3.stop()])
  const steps = new Section('topics/recovery.md', 'When a majority is lost')
  const dir = { '<dir>': n3.dataDir }
  const source = { '<machine>:<its dir>': n2.dataDir, '<id>': 'rescued' }
  await operator.run(steps.command('rsync', { ...source, ...dir }))
  await operator.run(steps.command('recover --data', dir), { answer: 'recover' })
  await n3.start()
  await until(() => hasAllIn('late'), 'the other sets have arrived', 120_000)
}

test(
  'an app keeps its writes through the procedures for a full volume or disk',
  async () => {
    await runSteps(
      [raiseVolumeLimit, freeFullDisk, restoreWithoutRoom, leaveFullHome, collectFilesOfNewPath],
      { beforeEach: () => shop.write() },
    )
  },
  storyMs,
)
