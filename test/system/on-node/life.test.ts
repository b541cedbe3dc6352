/** A function on Node has the sandbox, the limits, the logs and the life of any other. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from 'bun:test'
import type { Fnd } from '../../e2e/fnd.ts'
import { command, deployFiles, fnIdOf } from '../../e2e/project.ts'
import { enqueue, waitForResult } from '../../e2e/queued.ts'
import { until } from '../../until.ts'
import { nodeSpecs, startWithNode } from './servers.ts'

setDefaultTimeout(180_000)

describe.each(nodeSpecs)('%s', spec => {
  let fnd: Fnd
  beforeAll(async () => {
    fnd = await startWithNode(spec)
  })
  afterAll(() => fnd[Symbol.asyncDispose]())

  const logsOf = ({ headers }: Response) => command(fnd, 'logs', `${headers.get('fn-call-id')}`)

  async function deploy(file: string, code: string, ...flags: string[]) {
    const url = await deployFiles(fnd, { [file]: code }, file, '--runtime', 'node', ...flags)
    const name = file.replace(/\..*/, '')
    const id = await fnIdOf(fnd, name)
    return {
      url,
      post: (body: string, init?: RequestInit) => fetch(url, { method: 'POST', body, ...init }),
      logs: () => command(fnd, 'logs', `default/${name}`),
      instances: async () => (await fnd.describe(id)).instances.length,
    }
  }

  test('it runs in the sandbox, and its children get the same Node', async () => {
    const code = `import { execSync } from 'node:child_process'
      import { existsSync, writeFileSync } from 'node:fs'
      const attempt = path => {
        try { writeFileSync(path, '') } catch (error) { return error.code }
      }
      export default () => ({
        isRoot: process.getuid() === 0,
        seesHost: existsSync('/root') || existsSync('/etc/shadow'),
        writes: [attempt('a'), attempt(process.execPath + '.new'), attempt('/tmp/a') ?? 'ok'],
        child: execSync('node -v').toString().trim() === process.version,
        major: parseInt(process.versions.node),
        traces: [typeof Bun, process.env.BUN_BE_BUN ?? ''],
      })`
    const { major, ...seen } = (await (await (await deploy('box.mjs', code)).post('')).json()) as {
      major: number
    }
    expect(seen).toEqual({
      isRoot: false,
      seesHost: false,
      writes: ['EROFS', 'EROFS', 'ok'],
      child: true,
      traces: ['undefined', ''],
    })
    if (spec === 'nodejs') expect(major).toBeGreaterThanOrEqual(26)
    else expect(spec).toStartWith(`nodejs=${major}`)
  })

  test.each([
    ['logged.mjs', `export default async word => { await pause(); console.log('said', word) }`],
    [
      'served.mjs',
      `import { createServer } from 'node:http'
      createServer((request, response) => request.on('data', word => pause().then(() => {
        process.stdout.write('said ' + word + '\\n')
        response.end()
      }))).listen(3000)`,
    ],
  ])('the output of overlapping calls of %s is kept apart', async (file, code) => {
    const fn = await deploy(
      file,
      `${code}\nconst pause = () => new Promise(r => setTimeout(r, 50))`,
    )
    const words = ['one', 'two', 'three']
    const responses = await Promise.all(words.map(word => fn.post(word)))
    for (const [at, response] of responses.entries()) {
      const said = async () => (await logsOf(response)).match(/said \w+/g)
      expect(await until(said)).toEqual([`said ${words[at]}`])
    }
  })

  test('an exception names the line of the TypeScript file, and the instance goes on', async () => {
    const code = `interface Order {\n  id: number\n}\n\nexport default (order: Order) => {
      if (order.id) throw new RangeError('no such order')\n  return process.pid\n}`
    const fn = await deploy('thrown.ts', code)
    const json = { headers: { 'content-type': 'application/json' } }
    expect((await fn.post('{"id":1}', json)).status).toBe(502)
    const log = await until(async () => /RangeError: no such order.*/s.exec(await fn.logs())?.[0])
    expect(log).toContain('thrown.ts:6:')
    expect(log).not.toContain('fnd-runtime')
    expect((await fn.post('{}', json)).status).toBe(200)
    expect(await fn.instances()).toBe(1)
  })

  test('a failed start shows its cause in the deploy', async () => {
    const start = deploy(
      'broken.ts',
      `const url: string = process.env.DB!\nnew URL(url)\nexport default () => 1`,
    )
    await expect(start).rejects.toThrow(/does not start.*Invalid URL.*broken\.ts:2/s)
  })

  test('the limits on time and memory apply', async () => {
    const code = `const kept = []
      export default async word => {
        if (word === 'wait') await new Promise(() => setInterval(() => {}, 1000))
        while (word === 'grow') kept.push(Buffer.alloc(2 ** 20, 1))
        while (word === 'collect') kept.push({ text: String(Math.random()) })
        return 'fine'
      }`
    const fn = await deploy('greedy.mjs', code, '--timeout', '5')
    expect((await fn.post('wait')).status).toBe(504)
    await command(fnd, 'fns', 'update', 'default/greedy', '--timeout', '120')
    // The kernel enforces the limit on buffers, and Node itself the one on its heap.
    for (const word of ['grow', 'collect']) {
      const grown = await fn.post(word)
      expect([grown.status, await grown.text()]).toEqual([502, expect.stringMatching(/memory/)])
    }
    expect(await (await fn.post('')).text()).toBe('fine')
  })

  test('a queued call runs, and the function then scales to zero and starts again', async () => {
    const code = `export const handler = async event => event.Records[0].md5OfBody`
    const fn = await deploy('queued.mjs', code, '--idle-timeout', '1')
    for (let round = 0; round < 2; round++) {
      const call = await enqueue(fn.url, 'abc', { 'fnd-invoke-key': fnd.token })
      expect(await waitForResult(fnd, call)).toMatchObject({ state: 'done' })
      expect(await command(fnd, 'calls', 'result', call.id)).toContain('900150983cd24fb0')
      await until(async () => (await fn.instances()) === 0, 'no instance is left', 60_000)
    }
  })

  test('a stop waits for the work of waitUntil', async () => {
    const code = `export default { fetch(request, env, ctx) {
      ctx.waitUntil(new Promise(r => setTimeout(r, 4000)).then(() => console.log('finished')))
      return new Response()
    } }`
    const fn = await deploy('later.mjs', code, '--idle-timeout', '1')
    await fn.post('')
    await until(async () => (await fn.instances()) === 0, 'no instance is left', 60_000)
    await until(async () => (await fn.logs()).includes('finished'))
  })

  test('a stream arrives piece by piece, and ends when either side breaks it', async () => {
    const code = `export default { async fetch(request) {
      const breaks = (await request.text()) === 'break'
      request.signal.onabort = () => console.log('aborted')
      return new Response(new ReadableStream({
        start(stream) {
          stream.enqueue(new TextEncoder().encode('first'))
          if (breaks) setTimeout(() => stream.error(new Error('no second')), 200)
        },
        cancel: () => console.log('cancelled'),
      }))
    } }`
    const fn = await deploy('stream.mjs', code)
    await expect(fn.post('break').then(response => response.text())).rejects.toThrow()
    await until(async () => (await fn.logs()).includes('no second'))

    const caller = new AbortController()
    const response = await fn.post('', { signal: caller.signal })
    const { value } = (await response.body?.getReader().read()) ?? {}
    expect(Buffer.from(value).toString()).toBe('first')
    caller.abort()
    await until(async () => /aborted.*cancelled/s.test(await logsOf(response)))
  })

  test('a copy of a request is aborted with it, and no global is replaced', async () => {
    const code = `const Original = AbortController
    export default { async fetch(request) {
      const copy = new Request(request)
      request.signal.onabort = () => setTimeout(() => console.log(
        'aborted:', copy.signal.aborted, AbortController === Original))
      return new Response(new ReadableStream({ start: stream => stream.enqueue(Buffer.from('a')) }))
    } }`
    const fn = await deploy('copies.mjs', code)
    // For a binary body, the runtime makes a second request from the one that it receives.
    for (const body of ['text', Uint8Array.of(255)]) {
      const caller = new AbortController()
      const response = await fn.post('', { body, signal: caller.signal })
      await response.body?.getReader().read()
      caller.abort()
      const logs = await until(async () => /aborted.*/.exec(await logsOf(response))?.[0])
      expect(logs).toBe('aborted: true true')
    }
  })

  test('a short body can be read once, or from a copy', async () => {
    const code = `export default { async fetch(request) {
      const copy = request.headers.has('copy') ? await request.clone().text() : null
      const value = await request.json().catch(error => error.name)
      const again = await request.text().catch(error => error.name)
      return Response.json([copy, value, request.bodyUsed, again, request instanceof Request])
    } }`
    const fn = await deploy('reads.mjs', code)
    const read = async (body: string, headers = {}) => (await fn.post(body, { headers })).json()
    expect(await read('\ufeff"é"')).toEqual([null, 'é', true, 'TypeError', true])
    expect(await read('{')).toEqual([null, 'SyntaxError', true, 'TypeError', true])
    expect(await read('1', { copy: '1' })).toEqual(['1', 1, true, 'TypeError', true])
  })

  test('a volume keeps its files', async () => {
    const code = `import { appendFileSync, readFileSync } from 'node:fs'
      export default (word: string) => {
        appendFileSync('data/a', word)
        return typeof Bun + readFileSync('data/a')
      }`
    const fn = await deploy('kept.ts', code, '--volume', 'data')
    await fn.post(' one')
    await command(fnd, 'restart', 'default/kept')
    expect(await (await fn.post(' two')).text()).toBe('undefined one two')
  })

  test('a WebSocket server of Socket.IO works', async () => {
    const code = `import { Server } from 'socket.io'
      new Server(3000).on('connection', socket => socket.on('name', reply => reply(typeof Bun)))`
    const url = new URL((await deploy('rooms.mjs', code)).url)
    const { io } = await import('socket.io-client')
    const socket = io(url.origin, { path: `${url.pathname}/socket.io`, transports: ['websocket'] })
    try {
      expect(await socket.emitWithAck('name')).toBe('undefined')
    } finally {
      socket.close()
    }
  })
})
