/** A worker is pid 1 of its sandbox, and so inherits the processes that its calls leave behind. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'

const source = `
  import { execSync } from 'node:child_process'
  import { readdirSync } from 'node:fs'
  export default { fetch(request) {
    if (request.method === 'POST') execSync('(true &); (true &); (true &)')
    return Response.json(readdirSync('/proc').filter(Number).length)
  } }`

test('orphans that have exited are reaped', async () => {
  await using fnd = await Fnd.start()
  const { url } = await fnd.deploy('spawner', { source })
  const countProcesses = async (method = 'GET') =>
    Number(await (await fetch(url, { method })).text())
  const before = await countProcesses()
  expect(await countProcesses('POST')).toBeGreaterThan(before)
  await until(async () => (await countProcesses()) === before, 'the orphans are gone')
})
