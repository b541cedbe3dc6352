import { expect, test } from 'bun:test'
import { join } from 'node:path'

const script = `
  import { closeSync, openSync } from 'node:fs'
  import { HistoryThread } from '${join(import.meta.dir, '../../src/history/thread-client.ts')}'
  const query = { kind: 'functions', fromMs: 0, toMs: 60000, stepMs: 60000 }
  const task = { kind: 'read', path: 'absent.db', nowMs: 0, query, minutes: [] }
  using thread = new HistoryThread()
  const files = []
  try { for (;;) files.push(openSync('/dev/null', 'r')) } catch {}
  const starved = await thread.run(task)
  files.forEach(file => closeSync(file))
  console.log(JSON.stringify([starved, await thread.run(task)]))`

test('without file descriptors a task fails, and the process goes on', async () => {
  const limited = 'ulimit -n 128 && exec "$0" -e "$1"'
  const [starved, later] = await Bun.$`sh -c ${limited} ${process.execPath} ${script}`.json()
  expect(starved.failure).toContain('EMFILE')
  expect(later).toEqual({ rows: '' })
}, 60_000)
