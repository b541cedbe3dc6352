/** The sandbox hides the data directory from functions. */
import { expect, test } from 'bun:test'
import { Fnd } from '../../e2e/fnd.ts'

test('a function can neither use the admin API nor read its token', async () => {
  await using fnd = await Fnd.start()
  const source = `import { existsSync } from 'node:fs'
    export default async ({ url, file }) => [(await fetch(url)).status, existsSync(file)]`
  const { url } = await fnd.deploy('probe', { source })
  const body = JSON.stringify({ url: `${fnd.url}/v2/apps`, file: `${fnd.dataDir}/admin.token` })
  const headers = { 'content-type': 'application/json' }
  expect(await (await fetch(url, { method: 'POST', headers, body })).json()).toEqual([401, false])
})

test("a function does not get the metrics from loopback, as the host's programs do", async () => {
  await using fnd = await Fnd.start()
  const source = `export default async () => [(await fetch('${fnd.url}/metrics')).status]`
  const { url } = await fnd.deploy('scraper', { source })
  expect(await (await fetch(url)).json()).toEqual([401])
  expect((await fetch(`${fnd.url}/metrics`)).status).toBe(200)
})
