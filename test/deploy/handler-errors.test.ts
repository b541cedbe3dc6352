/** A `node:http` handler that fails never looks like a success, wherever it runs. */
import { beforeAll, beforeEach, describe, expect, test } from 'bun:test'
import { sharedFnd } from '../e2e/fnd.ts'
import { enqueue, waitForResult } from '../e2e/queued.ts'
import { until } from '../until.ts'
import { Workspace } from './workspace.ts'

const fnd = sharedFnd()

const handler = `const fail = () => { throw new Error('not saved') }
const ways = {
  throws: fail,
  rejects: async () => fail(),
  logs: res => res.end(void console.error(new Error('not saved'))),
  json: res => res.end(void console.log(JSON.stringify(new Error('not saved').stack))),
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
    ;({ url } = await work.json(
      `deploy ${path} --runtime embedded --attempts 3 --retry-delay 20ms`,
    ))
  }, 60_000)
  // An earlier test may have left an instance that is exiting, and that would fail any request.
  beforeEach(() => until(async () => (await (await fetch(url)).text()) === 'ok'), 60_000)

  test.each(['logs', 'json', 'throws', 'rejects'])("logs no frame of fnd's: %s", async way => {
    const id = (await fetch(`${url}?${way}`)).headers.get('fn-call-id')
    const headers = { authorization: `Bearer ${fnd.token}` }
    // A web service's trace arrives in pieces, and fnd's frame would precede this one.
    const end = path === 'site' ? 'at onNodeHTTPRequest' : '    at '
    // The next request must not reach an instance that is about to exit.
    const exits = path === 'site' && ['throws', 'rejects'].includes(way)
    const hasTrace = async () => {
      const log = await (await fetch(`${fnd.url}/fnd/v1/logs?call_id=${id}`, { headers })).text()
      return log.includes(end) && (!exits || log.includes('the instance ended')) && log
    }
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
