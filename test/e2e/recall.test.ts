/** Calls that an instance has been sent, but not begun, when another call starts to compute. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { rmSync, writeFileSync } from 'node:fs'
import { Fnd, until } from './fnd.ts'
import { deployFiles } from './project.ts'

setDefaultTimeout(120_000)
const patienceMs = 60_000

let fnd: Fnd
beforeAll(async () => {
  fnd = await Fnd.start({ FND_HOT_START_TIMEOUT_MSECS: String(patienceMs) })
})
afterAll(() => fnd[Symbol.asyncDispose]())

/** The call after one with `x-until` computes until that file exists, and counts later calls. */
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
])('%s: they are answered by another instance, and only there', async (name, form) => {
  const entry = `${name}/main.ts`
  const args = [entry, '--name', name, '--app', name, '--timeout', '120']
  const url = await deployFiles(fnd, { [entry]: handler + form }, ...args)
  const { items } = await fnd.api('GET', `/v2/fns?app_id=${await fnd.appId(name)}`)
  const ask = async (body: string, headers = {}, at = url) =>
    (await fetch(at, { method: 'POST', body, headers })).text()
  const file = `/tmp/fnd-recall-${crypto.randomUUID()}`
  const armed = { 'x-until': file, 'fnd-ticket': '7' }
  expect(await ask('', armed, `${fnd.url}/invoke/${items[0].id}`)).toBe('armed')
  const pid = (await fnd.describe(items[0].id)).instances[0]?.pid ?? Number.NaN

  // A stopped process does not compute, so all calls are sent to it.
  process.kill(pid, 'SIGSTOP')
  const answers: string[] = []
  const calls = [...'abcdef'].map(async body => {
    const text = await ask(body, { 'fnd-ticket': '7' })
    answers.push(text === body ? 'echo' : text)
  })
  const stats = () => fnd.api('GET', '/stats')
  await until(async () => (await stats()).Running === 6, 'the sending', patienceMs)
  process.kill(pid, 'SIGCONT')
  await until(() => answers.length === 5, 'the answer to the others', patienceMs)
  writeFileSync(`/proc/${pid}/root${file}`, '')
  await Promise.all(calls)
  rmSync(`/proc/${pid}/root${file}`)
  expect(answers).toEqual([...Array(5).fill('echo'), 'begun 1'])
  expect(await stats()).toMatchObject({ Queue: 0, Running: 0 })
})
