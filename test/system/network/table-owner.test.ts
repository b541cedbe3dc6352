/** The kernel deletes a table when the netlink socket that owns it is closed. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

test('a table survives the late closing of the socket of a refused one', async () => {
  const cpu = /^Cpus_allowed_list:\s*(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]
  // On one CPU and as a batch process, the thread that closes a socket runs as late as under load.
  const script = join(import.meta.dir, 'lost-tables.ts')
  const lost = await Bun.$`taskset -c ${cpu} chrt --batch 0 ${process.execPath} ${script}`.text()
  expect(lost).toBe('0\n')
}, 120_000)
