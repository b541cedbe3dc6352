/** Every form gives the same response on Node as on the embedded runtime. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import type { Fnd } from '../../e2e/fnd.ts'
import { command, deployFiles, fnIdOf } from '../../e2e/project.ts'
import { until } from '../../until.ts'
import { type Form, forms } from './forms.ts'
import { platformForms, statusHandlers } from './platform-forms.ts'
import { nodeSpecs, startWithNode } from './servers.ts'

setDefaultTimeout(180_000)

async function expectResponse(url: string, { path = '', init, ...wanted }: Form): Promise<void> {
  const response = await fetch(url + path, { ...init, redirect: 'manual' })
  const { status, headers } = response
  const text = await response.text()
  const cookies = headers.getSetCookie().join('\n')
  const headerOf = (name: string) => (name === 'set-cookie' ? cookies : headers.get(name))
  const names = Object.keys(wanted.headers ?? {})
  expect({ status, text, ...Object.fromEntries(names.map(one => [one, headerOf(one)])) }).toEqual({
    status: wanted.status ?? 200,
    text: typeof wanted.text === 'string' ? wanted.text : expect.stringMatching(wanted.text),
    ...wanted.headers,
  })
}

describe.each([undefined, ...nodeSpecs])('%p', spec => {
  let fnd: Fnd
  let count = 0
  beforeAll(async () => {
    fnd = await startWithNode(spec)
  })
  afterAll(() => fnd[Symbol.asyncDispose]())

  const fitting = Object.entries({ ...forms, ...platformForms }).filter(
    ([, form]) => spec || !form.isOnlyForNode,
  )
  test.each(fitting)('%s', async (_, form) => {
    const name = `f${++count}`
    // The newest undici does not load on Node 20.
    const undici = spec === 'nodejs=20' ? "'undici-6'" : "'undici'"
    const files = Object.entries(form.files).map(([path, content]) => {
      const fitted = typeof content === 'string' ? content.replace("'undici'", undici) : content
      return [`${name}/${path}`, fitted] as const
    })
    const flags = ['--name', name, '--memory', '256', '--runtime', spec ? 'node' : 'embedded']
    const url = await deployFiles(fnd, Object.fromEntries(files), files[0]?.[0] ?? '', ...flags)
    // The second call finds the connection that the first has left.
    await expectResponse(url, form)
    await expectResponse(url, form)
    const id = await fnIdOf(fnd, name)
    const [instance] = (await fnd.describe(id)).instances
    const command = await Bun.file(`/proc/${instance?.pid}/cmdline`).text()
    expect(command.includes('fnd-runtime.mjs')).toBe(spec !== undefined)
    await fnd.api('DELETE', `/v2/fns/${id}`)
  })

  test.each(Object.entries(statusHandlers))('%s responds without a body', async (_, code) => {
    const flags = ['--name', `f${++count}`, '--runtime', spec ? 'node' : 'embedded']
    const url = await deployFiles(fnd, { 'status.mjs': code }, 'status.mjs', ...flags)
    for (const status of [204, 205, 304, 200]) {
      const response = await fetch(url, { headers: { status: String(status) } })
      expect([response.status, await response.text()]).toEqual([status, status > 200 ? '' : 'body'])
    }
    await command(fnd, 'fns', 'delete', `default/f${count}`)
  })

  test("a Worker's queue handler gets a queued call", async () => {
    const source = `const seen = []
      export default {
        fetch: () => Response.json(seen),
        queue(batch) { seen.push(batch.messages[0].body) },
      }`
    const runtime = spec ? 'node' : 'embedded'
    const flags = ['--name', 'consumer', '--memory', '256', '--runtime', runtime]
    const url = await deployFiles(fnd, { 'worker.mjs': source }, 'worker.mjs', ...flags)
    const id = await fnIdOf(fnd, 'consumer')
    const headers = { 'fn-invoke-type': 'detached', 'fnd-invoke-key': fnd.token }
    const init = { method: 'POST', headers, body: '[7]' }
    expect((await fetch(`${fnd.url}/invoke/${id}`, init)).status).toBe(202)
    await until(async () => (await (await fetch(url)).text()) === '[[7]]', 'the handler has run')
  })
})
