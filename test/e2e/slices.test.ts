/** The event loop gets a short scheduler time slice during writes. Functions never do. */

import { expect, test } from 'bun:test'
import { sliceOf } from '../exec/process/slice-of.ts'
import { until } from '../until.ts'
import { descendants, Fnd } from './fnd.ts'

test('writes shorten the time slice temporarily, and only for the server', async () => {
  await using fnd = await Fnd.start()
  const shortNs = 100_000
  await until(() => sliceOf(fnd.pid) > shortNs, 'the time slice is the default')
  const seen: number[] = []
  for (let round = 0; round < 20 && !seen.includes(shortNs); round++) {
    await fnd.deploy(`hello${round}`, { source: 'export default { fetch: () => new Response() }' })
    seen.push(sliceOf(fnd.pid))
  }
  expect(seen).toContain(shortNs)
  for (const pid of descendants(fnd.pid)) expect(sliceOf(pid)).toBeGreaterThan(shortNs)
  await until(() => sliceOf(fnd.pid) > shortNs, 'the time slice is restored')
})
