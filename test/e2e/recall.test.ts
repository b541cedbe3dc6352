/**
 * Recall of calls that were sent to an instance but have not started when another call blocks it.
 */

import { expect, setDefaultTimeout, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { until } from '../until.ts'
import { sharedFnd } from './fnd.ts'
import { deployFiles } from './project.ts'

setDefaultTimeout(120_000)
const timeoutMs = 60_000

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: String(timeoutMs) })

/** The call after one with `x-until` spins until that file exists. Later calls are counted. */
const handler = `
  import { existsSync } from 'node:fs'
  let file, begun = 0
  async function answer(headers, read) {
    if (headers['x-until']) {
      file = headers['x-until']
      return headers['fnd-ticket'] ?? 'armed'
    }
    if (!file || ++begun > 1) return read()
    while (!existsSync(file)) for (const end = Date.now() + 20; Date.now() < end; );
    await Bun.sleep(100)
    return 'begun ' + begun
  }
  const fetch = async req => new Response(await answer(req.headers.toJSON(), () => req.text()))
`

test.each([
  ['module', 'export default { fetch }'],
  ['bun', `Bun.serve({ routes: { '/*': { POST: fetch } } })`],
  ['reloaded', 'Bun.serve({ fetch: () => new Response() }).reload({ fetch })'],
  [
    'node',
    `import { createServer } from 'node:http'
    import { text } from 'node:stream/consumers'
    createServer(async (req, res) => res.end(await answer(req.headers, () => text(req))))
      .listen(3000)`,
  ],
])('%s: recalled calls run on another instance, and only there', async (name, form) => {
  const entry = `${name}/main.ts`
  const args = [entry, '--name', name, '--app', name, '--timeout', '120']
  const url = await deployFiles(fnd, { [entry]: handler + form }, ...args)
  const { items } = await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId(name)}`)
  const send = async (body: string, headers = {}, at = url) =>
    (await fetch(at, { method: 'POST', body, headers })).text()
  const file = `/tmp/fnd-recall-${crypto.randomUUID()}`
  const armed = { 'x-until': file, 'fnd-ticket': '7' }
  expect(await send('', armed, `${fnd.url}/invoke/${items[0].id}`)).toBe('armed')
  const pid = (await fnd.describe(items[0].id)).instances[0]?.pid ?? Number.NaN

  // A stopped process uses no CPU, so all calls are sent to it.
  process.kill(pid, 'SIGSTOP')
  const responses: string[] = []
  const calls = [...'abcdef'].map(async body => {
    const text = await send(body, { 'fnd-ticket': '7' })
    responses.push(text === body ? 'echo' : text)
  })
  const stats = () => fnd.api('GET', '/stats')
  await until(async () => (await stats()).Running === 6, 'all calls are sent', timeoutMs)
  process.kill(pid, 'SIGCONT')
  await until(() => responses.length === 5, 'the other calls get responses', timeoutMs)
  writeFileSync(`/proc/${pid}/root${file}`, '')
  await Promise.all(calls)
  rmSync(`/proc/${pid}/root${file}`)
  expect(responses).toEqual([...Array(5).fill('echo'), 'begun 1'])
  expect(await stats()).toMatchObject({ Queue: 0, Running: 0 })
})

test('a call that a runtime does not accept runs on a new instance', async () => {
  const code = `import { createServer } from 'node:http'
    const instance = crypto.randomUUID()
    setInterval(() => {}, 1000)
    const server = createServer((_, response) => {
      server.close()
      response.setHeader('connection', 'close').end(instance)
    }).listen(3000)`
  const url = await deployFiles(fnd, { 'closing.mjs': code }, 'closing.mjs')
  const responses = [await fetch(url), await fetch(url)]
  expect(responses.map(({ status }) => status)).toEqual([200, 200])
  expect(new Set(await Promise.all(responses.map(one => one.text()))).size).toBe(2)
})
