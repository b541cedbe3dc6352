/** A `node:http` handler that fails never looks like a success, wherever it runs. */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { Fnd } from '../e2e/fnd.ts'
import { enqueue, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = new Fnd()
beforeAll(() => fnd.start())
afterAll(() => fnd[Symbol.asyncDispose]())

const handler = `const fail = () => { throw new Error('not saved') }
const ways = {
  throws: fail,
  rejects: async () => fail(),
  head: res => fail(res.writeHead(200)),
  timer: () => setTimeout(fail),
  pipeline: res => require('stream').pipeline(require('fs').createReadStream('no'), res, () => {}),
  begun: res => new Promise(done => res.write('half', () => setTimeout(done, 20))).then(fail),
  once: (res, req) => req.headers['fnd-attempt'] === '1' ? fail() : res.end(),
}
const handler = (req, res) => (ways[req.url.split('?')[1]] ?? (() => res.end('ok')))(res, req)
`
const listens = `${handler}require('http').createServer(handler).listen(process.env.PORT)`

describe.each([
  ['a web service', 'site', { 'site/Procfile': 'web: node a.js', 'site/a.js': listens }],
  ['a function that listens', 'listens.js', { 'listens.js': listens }],
  [
    'an exported handler',
    'exported.js',
    { 'exported.js': `${handler}module.exports = (req, res) => handler(req, res)` },
  ],
])('%s', (_, path, files) => {
  let url = ''
  beforeAll(async () => {
    using work = new Workspace(fnd, files)
    ;({ url } = await work.json(`deploy ${path} --attempts 3 --retry-delay 20ms`))
  }, 60_000)

  test("logs a throw without fnd's frames", async () => {
    await fetch(`${url}?throws`)
    using work = new Workspace(fnd)
    const name = path === 'site' ? 'site/site' : `default/${path.replace('.js', '')}`
    const hasTrace = async () =>
      /at (fail|<anonymous>) .*/s.exec(await work.ok(`logs ${name}`))?.[0]
    expect(await until(hasTrace, 'the trace is logged', 20_000)).not.toMatch(/(preload|worker)\.js/)
  })

  test.each(['throws', 'rejects', 'head', 'timer', 'pipeline'])('gets 502: %s', async way => {
    expect((await fetch(`${url}?${way}`)).status).toBe(502)
  })

  test('has a response that began cut off', async () => {
    const response = await fetch(`${url}?begun`)
    expect(response.status).toBe(200)
    await expect(response.text()).rejects.toThrow()
  })

  test('has its queued call retried', async () => {
    const call = await waitForResult(fnd, await enqueue(`${url}?once`))
    expect(call).toMatchObject({ state: 'done', attempts: [{}, { status: 200 }] })
  })
})
