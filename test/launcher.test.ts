/** Tests run side by side, so the ports that they reserve must not overlap. */
import { expect, test } from 'bun:test'
import { consolePortFor } from '../src/config/admin.ts'
import { freePort } from './launcher.ts'

/** Two random choices of this many among 5,000 pairs would almost surely overlap. */
const count = 300

test('no two processes get the same port, or the peer or console port of the other', async () => {
  const own = await Promise.all(Array.from({ length: count }, freePort))
  const script = `import { freePort } from './launcher.ts'
    console.log(JSON.stringify(await Promise.all(Array.from({ length: ${count} }, freePort))))`
  const child = Bun.spawn([process.execPath, '--eval', script], { cwd: import.meta.dir })
  const other: number[] = await child.stdout.json()
  expect(await child.exited).toBe(0)
  const used = [...own, ...other].flatMap(port => [port, port + 1, consolePortFor(port)])
  expect(new Set(used).size).toBe(6 * count)
})
