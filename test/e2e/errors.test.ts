/** Fn's status codes for failed calls, with process functions on the compiled binary. */

import { beforeAll, describe, expect, test } from 'bun:test'
import { Workspace } from '../deploy/workspace.ts'
import { until } from '../until.ts'
import { type Deployed, Fnd, header, type RawResponse, raw, sharedFnd } from './fnd.ts'
import { holdCalls } from './held-calls.ts'

const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
let fn: Deployed

beforeAll(async () => {
  fn = await fnd.deploy('contract', { fixture: 'contract.js', form: 'fdk' }, { timeout: 60 })
})

function call(action: string, lines = '', path = '/t/e2e/contract'): Promise<RawResponse> {
  const head = `POST ${path} HTTP/1.1\r\nhost: f\r\nconnection: close\r\nx-do: ${action}\r\n`
  return raw(fnd.port, `${head}${lines}\r\n`)
}

/** Makes a call to which the function responds with exactly these bytes, and then does `then`. */
function callWithResponse(bytes: string, then: string, path?: string): Promise<RawResponse> {
  const send = Buffer.from(bytes, 'latin1').toString('base64')
  return call('send', `x-send: ${send}\r\nx-then: ${then}\r\n`, path)
}

function expectFailure(rawResponse: RawResponse, status: number, message: string): void {
  expect({ status: rawResponse.status, body: rawResponse.body }).toMatchObject({ status })
  expect(JSON.parse(rawResponse.body)).toMatchObject({ message })
  expect(header(rawResponse, 'fn-call-id')).toMatch(/^[0-9A-Z]{26}$/)
  expect(header(rawResponse, 'server-timing')).toContain('run;dur=')
  expect(header(rawResponse, 'content-type')).toBe('application/json; charset=utf-8')
}

async function instance(): Promise<string> {
  const rawResponse = await call('instance')
  expect(rawResponse.status).toBe(200)
  return rawResponse.body
}

/** Only calls that should time out get a short timeout. The change keeps the instance. */
async function withShortTimeout(send: () => Promise<RawResponse>): Promise<RawResponse> {
  await fnd.api('PUT', `/v2/fns/${fn.id}`, { timeout: 1 })
  return send().finally(() => fnd.api('PUT', `/v2/fns/${fn.id}`, { timeout: 60 }))
}

const died = 'error receiving function response'
const invalid = 'invalid function response'

describe('a function with a failed or invalid response', () => {
  test('502 means failure: the body is hidden and the instance is kept', async () => {
    const before = await instance()
    const bytes = 'HTTP/1.1 502 X\r\ncontent-length: 6\r\n\r\nsecret'
    const rawResponse = await callWithResponse(bytes, '')
    expectFailure(rawResponse, 502, 'function failed')
    expect(rawResponse.body).not.toContain('secret')
    expect(await instance()).toBe(before)
  })

  test('504 means that it timed out itself: the instance is kept', async () => {
    const before = await instance()
    expectFailure(
      await callWithResponse('HTTP/1.1 504 X\r\ncontent-length: 0\r\n\r\n', ''),
      504,
      'Timed out',
    )
    expect(await instance()).toBe(before)
  })

  const broken: [string, string, string, string][] = [
    ['another status', 'HTTP/1.1 201 X\r\ncontent-length: 0\r\n\r\n', '', invalid],
    ['status 500', 'HTTP/1.1 500 X\r\ncontent-length: 0\r\n\r\n', '', invalid],
    ['an upgrade', 'HTTP/1.1 101 X\r\n\r\n', '', invalid],
    ['garbage', 'I am no server\r\n\r\n', '', invalid],
    ['bare line feeds', 'HTTP/1.1 200 OK\ncontent-length: 0\n\n\r\n\r\n', '', invalid],
    ['half a head, then closing', 'HTTP/1.1 200 OK\r\nx: ', 'close', died],
    ['half a head, then half-closing', 'HTTP/1.1 200 OK\r\nx: ', 'end', died],
    ['nothing, then closing', '', 'close', died],
    ['half a head, then exiting', 'HTTP/1.1 200 OK\r\nx: ', 'exit', died],
  ]
  for (const [name, bytes, then, message] of broken) {
    test(`${name} gives 502, and another instance serves the next call`, async () => {
      const before = await instance()
      expectFailure(await callWithResponse(bytes, then), 502, message)
      expect(await instance()).not.toBe(before)
    })
  }

  test('fails the same way by id as by trigger', async () => {
    const path = `/invoke/${fn.id}`
    expectFailure(await callWithResponse('garbage\r\n\r\n', '', path), 502, invalid)
    expectFailure(await callWithResponse('', 'close', path), 502, died)
    expectFailure(await call('exit', '', path), 502, died)
    expectFailure(await withShortTimeout(() => call('silent', '', path)), 504, 'Timed out')
  })

  test('an invalid non-ASCII Fn-Fdk-Version is harmless', async () => {
    const bytes = 'HTTP/1.1 200 OK\r\nfn-fdk-version: \xe4\xff\r\ncontent-length: 0\r\n\r\n'
    expect((await callWithResponse(bytes, '')).status).toBe(200)
  })

  test('exiting or being killed during a call gives 502', async () => {
    for (const action of ['exit', 'close']) {
      expectFailure(await call(action), 502, died)
      await instance()
    }
    const running = call('silent')
    await until(async () => (await fnd.describe(fn.id)).busy === 1, 'the call runs')
    for (const { pid } of (await fnd.describe(fn.id)).instances) process.kill(pid, 'SIGKILL')
    expectFailure(await running, 502, died)
    await instance()
  })

  const torn = [
    ['half a body', 'HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf', 'close'],
    ['a body, then exiting', 'HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf', 'exit'],
    [
      'chunks without their end',
      'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nhalf\r\n',
      'close',
    ],
    ['bad chunks', 'HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n4\r\nhalf\r\nzz\r\n', ''],
    ['half a body, then silence', 'HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf', ''],
  ] as const
  for (const [name, bytes, then] of torn) {
    test(`${name} never looks complete to the caller`, async () => {
      for (const path of ['/t/e2e/contract', `/invoke/${fn.id}`]) {
        const send = () => callWithResponse(bytes, then, path)
        const rawResponse = await (name.endsWith('silence') ? withShortTimeout(send) : send())
        if (rawResponse.status === 200) {
          const length = header(rawResponse, 'content-length')
          const isComplete =
            length === undefined
              ? /(^|\r\n)0\r\n\r\n$/.test(rawResponse.body)
              : rawResponse.body.length === Number(length)
          expect({ text: rawResponse.text, isWhole: isComplete }).toMatchObject({ isWhole: false })
        } else expectFailure(rawResponse, 502, then === '' ? invalid : died)
      }
      expect((await call('instance')).status).toBe(200)
      // Responses and metrics report the failure. A function must not be able to flood the log.
      expect(
        fnd
          .logText()
          .split('\n')
          .filter(line => !line.startsWith('{')),
      ).toEqual([''])
    })
  }

  test('a response delimited by closing the connection is complete', async () => {
    const rawResponse = await callWithResponse('HTTP/1.1 200 OK\r\n\r\nall of it', 'end')
    expect(rawResponse.status).toBe(200)
    expect(rawResponse.body).toContain('all of it')
    expect(rawResponse.body).toEndWith('0\r\n\r\n')
  })

  test('a timeout gives 504 and stops the instance, and the next call succeeds', async () => {
    const before = await instance()
    const timedOut = await withShortTimeout(async () => {
      const startedMs = performance.now()
      const rawResponse = await call('silent')
      expect(performance.now() - startedMs).toBeGreaterThan(950)
      return rawResponse
    })
    expectFailure(timedOut, 504, 'Timed out')
    expect(await instance()).not.toBe(before)
  })

  test('exceeding the memory limit is reported as out of memory', async () => {
    const greedy = { memory: 64, timeout: 30 }
    await fnd.deploy('greedy', { fixture: 'contract.js', form: 'fdk' }, greedy)
    const rawResponse = await call('allocate', '', '/t/e2e/greedy')
    expect(rawResponse.status).toBe(502)
    expect(JSON.parse(rawResponse.body).message).toContain('out of memory, you may want to raise')
    expect((await call('instance', '', '/t/e2e/greedy')).status).toBe(200)
  })
})

describe('a function that throws', () => {
  test('gives 502 and keeps its instance', async () => {
    const source = `export default { fetch(request) {
      if (request.headers.has('x-throw')) throw new Error('secret')
      return new Response(String(process.pid))
    } }`
    const thrower = await fnd.deploy('thrower', { source })
    const before = await (await fetch(thrower.url)).text()
    const failed = await fetch(thrower.url, { headers: { 'x-throw': '1' } })
    expect(failed.status).toBe(502)
    const text = await failed.text()
    expect(JSON.parse(text)).toMatchObject({ message: 'function failed' })
    expect(text).not.toContain('secret')
    expect(await (await fetch(thrower.url)).text()).toBe(before)
  })
})

describe('a function that fails to start', () => {
  test('gives its owner 502 with the last line of its stderr', async () => {
    const source = 'console.error("no database here"); process.exit(3)'
    await fnd.deploy('exits', { source })
    const headers = { authorization: `Bearer ${fnd.token}` }
    const response = await fetch(`${fnd.url}/t/e2e/exits`, { headers })
    expect(response.status).toBe(502)
    const { message } = JSON.parse(await response.text())
    expect(message).toStartWith('The function failed to start; check the logs')
    expect(message).toContain('exit code 3')
    expect(message).toContain('no database here')
  })

  test('gives 504 if the start times out', async () => {
    await using own = await Fnd.start({ FND_HOT_START_TIMEOUT_MSECS: '2000' })
    await own.deploy('never', { source: 'await new Promise(() => setInterval(() => {}, 1000))' })
    const response = await fetch(`${own.url}/t/e2e/never`, { method: 'POST' })
    expect(response.status).toBe(504)
    expect(JSON.parse(await response.text()).message).toBe(
      'The function did not start in time; check the logs',
    )
    using user = new Workspace(own)
    expect(await user.ok('logs e2e/never')).toContain('in time; raise --start-timeout')
  })

  test('gives 503 with the reason if there is no Docker daemon', async () => {
    await fnd.create('docker', 'example/hello:0.0.1')
    const rawResponse = await call('instance', '', '/t/e2e/docker')
    expect(rawResponse.status).toBe(503)
    expect(JSON.parse(rawResponse.body)).toMatchObject({ code: 'docker-unavailable' })
    expect(JSON.parse(rawResponse.body).message).toContain('DOCKER_HOST is none')
  })

  test.each([
    ['import', { source: 'throw new Error("bad import")' }],
    ['executable', { program: '\x7fELFnot really' }],
  ])('gives 502 for a bad %s', async (name, code) => {
    await fnd.deploy(name, code)
    const rawResponse = await call('instance', '', `/t/e2e/${name}`)
    expect(rawResponse.status).toBe(502)
    expect(JSON.parse(rawResponse.body).message).toContain('The function failed to start')
  })
})

describe('a full node', () => {
  test('returns 400 if a call can never fit, else 503 with Retry-After', async () => {
    await using small = await Fnd.start({
      FND_MAX_TOTAL_MEMORY_BYTES: String(300 * 1024 * 1024),
      FND_WAIT_TIMEOUT: '400ms',
    })
    const code = { fixture: 'contract.js', form: 'fdk' } as const
    const huge = await small.deploy('huge', code, { memory: 2048 })
    const tooLarge = await fetch(huge.url)
    expect(tooLarge.status).toBe(400)
    expect(await tooLarge.json()).toMatchObject({
      message: 'Requested CPU/Memory cannot be allocated',
    })
    const busy = await small.deploy('busy', code, { memory: 256 })
    // On a slow machine, the start takes longer than a call may wait.
    await until(async () => (await fetch(busy.url)).ok, 'the function is warm')
    using held = holdCalls()
    const running = fetch(busy.url, held.init)
    await until(async () => (await small.describe(busy.id)).busy === 1, 'the call runs')
    const other = await small.deploy('other', code, { memory: 128 })
    const refused = await fetch(other.url)
    expect(refused.status).toBe(503)
    expect(refused.headers.get('retry-after')).toBe('15')
    expect(await refused.json()).toMatchObject({ message: 'Timed out - server too busy' })
    held.release()
    expect(await (await running).text()).toBe('late')
    await until(async () => (await fetch(other.url)).status === 200, 'the other function starts')
  })
})
