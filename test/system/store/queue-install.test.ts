/** Kills a process while it replaces the state and the queue with a snapshot. */

import { expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { compileFixture } from '../../store/compile-fixture.ts'
import { aCall, limits, openQueueing } from '../../store/queue/calls.ts'
import { anApp, openLog, temporaryDir, writeLog } from '../../store/sample.ts'
import { killedAtEachStep } from './strace.ts'

const starter = await compileFixture('starter')

async function keep(dataDir: string, count: number): Promise<string> {
  await using store = await openQueueing(dataDir)
  await store.state.proposeLocally({ type: 'app.create', app: anApp(`A${count}`) })
  const given = Array.from({ length: count }, (_, nth) => aCall(`c${nth}`))
  await store.queue.propose({ type: 'keep', atMs: 1000, limits, calls: given })
  await using snapshot = await store.snapshots.take()
  copyFileSync(snapshot.path, join(dataDir, snapshot.name))
  return snapshot.name
}

test('a killed snapshot install is completed by the next start', async () => {
  using dir = temporaryDir()
  const [from, template] = [join(dir.path, 'from'), join(dir.path, 'template')]
  await keep(template, 1)
  for (let more = 2; more < 5; more++) await keep(from, more)
  const name = await keep(from, 200)
  // The log records that the snapshot replaced it, but nothing is installed yet.
  mkdirSync(join(template, 'store/staged'), { recursive: true })
  copyFileSync(join(from, name), join(template, 'store/staged', name))
  const log = await openLog(join(template, 'store'))
  const [index = 0, term = 0] = name.split('-').map(Number)
  const hardState = { ...log.hardState, term: Math.max(term, log.hardState.term), commit: index }
  await writeLog(log, { hardState, reset: { index, term, data: name } })
  await log.close()
  const expected = spawnSync(starter, [from], { encoding: 'utf8' }).stdout
  expect(expected).toStartWith(`${index} 200 `)
  for (const own of killedAtEachStep(template, own => [starter, own], 4)) {
    const again = spawnSync(starter, [own], { encoding: 'utf8' })
    expect([again.stdout, again.stderr]).toEqual([expected, ''])
  }
}, 240_000)
