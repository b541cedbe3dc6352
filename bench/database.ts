/**
 * PostgreSQL in a volume on ext4 and on Btrfs, at two sizes: the pause of a snapshot under 100
 * transactions a second, the disk after an import, and what the file system costs the database.
 */

import { parseArgs } from 'node:util'
import { $ } from 'bun'
import type { WireVolumeSnapshot } from '../src/wire/volumes.ts'
import { Workspace } from '../test/deploy/workspace.ts'
import { deployPostgres, urlOf } from '../test/ports/postgres.ts'
import { type FileSystem, LoopDisk } from '../test/system/btrfs/loop-disk.ts'
import { printFigures, quantile } from './figures.ts'
import { table } from './fnd.ts'

const { values } = parseArgs({
  options: {
    scales: { type: 'string', default: '20,200' },
    sides: { type: 'string', default: 'ext4,btrfs,btrfs+nodatacow' },
    rounds: { type: 'string', default: '5' },
    seconds: { type: 'string', default: '15' },
  },
})
const scales = values.scales.split(',').map(Number)
const route = '/fnd/v1/volumes/shop/db/snapshots'

interface Result {
  readonly gib: number
  readonly diskFactor: number
  readonly pauseMs: number
  readonly snapshotS: number
  readonly peakRate: number
}

async function measure(side: string, scale: number): Promise<Result> {
  const [type, ...options] = side.split('+')
  using disk = new LoopDisk(type as FileSystem, 4096 + 75 * scale, options)
  await using fnd = disk.newNode()
  await fnd.start()
  using user = new Workspace(fnd)
  const url = urlOf(await deployPostgres(fnd, user))
  await user.ok('fns update shop/db --volume-size 100GiB --memory 8192')
  const snapshot = (): Promise<WireVolumeSnapshot> => user.json('volumes snapshot shop/db')
  const empty = await snapshot()
  // This leaves out the ballast and whatever else does not grow with the database.
  const freeBytes = disk.freeBytes() + 2 * empty.bytes

  await $`pgbench -iq -I dtGvp -s ${scale} ${url} && psql ${url} -c checkpoint`.quiet()
  const { bytes } = await snapshot()
  const diskFactor = (freeBytes - disk.freeBytes()) / bytes
  const taken: WireVolumeSnapshot[] = (await fnd.api('GET', route)).items
  const copied = taken.map(one => [one.copied_bytes, one.bytes].map(mibOf).join(' of '))
  console.log(`${side}, scale ${scale}: the snapshots so far copied ${copied.join(', ')} MiB`)

  await user.ok('fns update shop/db --snapshot-every 1d')
  const times = await timeSnapshots(url, snapshot)
  const peak = await $`pgbench -n -c 8 -T ${values.seconds} ${url}`.text()
  const peakRate = Number(/tps = ([\d.]+)/.exec(peak)?.[1])
  return { gib: bytes / 2 ** 30, diskFactor, ...times, peakRate }
}

async function timeSnapshots(
  url: string,
  snapshot: () => Promise<WireVolumeSnapshot>,
): Promise<Pick<Result, 'pauseMs' | 'snapshotS'>> {
  await using load = Bun.spawn(['pgbench', '-n', '-c4', '-R100', '-T86400', url], {
    stdout: 'ignore',
  })
  const pausesMs: number[] = []
  const durationsS: number[] = []
  for (let round = 0; round < Number(values.rounds); round++) {
    await Bun.sleep(3000)
    // Without it, a short run would change only the log.
    await $`psql ${url} -c checkpoint`.quiet()
    const startMs = performance.now()
    pausesMs.push((await snapshot()).pause_ms)
    durationsS.push((performance.now() - startMs) / 1000)
  }
  if (load.exitCode !== null) throw new Error('pgbench ended before the snapshots')
  console.log(`  pauses under writes: ${pausesMs.join(', ')} ms`)
  return { pauseMs: quantile(pausesMs, 0.5), snapshotS: quantile(durationsS, 0.5) }
}

function mibOf(bytes: number): number {
  return Math.round(bytes / 2 ** 20)
}

const results: (Result & { readonly side: string })[] = []
for (const side of values.sides.split(','))
  for (const scale of scales) results.push({ side, ...(await measure(side, scale)) })

table([
  ['', 'volume, GiB', 'disk ÷ volume', 'pause, ms', 'whole snapshot, s', 'peak transactions/s'],
  ...results.map(one => [
    one.side,
    one.gib,
    one.diskFactor,
    one.pauseMs,
    one.snapshotS,
    one.peakRate,
  ]),
])
printFigures(
  [...Map.groupBy(results, one => one.side)].flatMap(([side, all]) => {
    const [small, large] = [all[0], all.at(-1)] as [Result, Result]
    const growth = { name: `${side}: growth of the pause`, value: large.pauseMs / small.pauseMs }
    return [
      { ...growth, unit: '×', ...(side === 'ext4' ? { isLowerBetter: true } : { targetMax: 3 }) },
      { name: `${side}: disk after an import`, value: large.diskFactor, unit: '×', targetMax: 2.1 },
    ]
  }),
)
