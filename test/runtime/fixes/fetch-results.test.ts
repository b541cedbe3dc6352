import { afterAll, expect, test } from 'bun:test'
import { join } from 'node:path'
import { isDecodedByFetch } from '../../../src/runtime/fixes/decoded.ts'
import { bundledPreload } from '../../../src/runtime/fixes/names.ts'
import { preloadSource } from '../../../src/runtime/fixes/source.ts'
import { writeFiles } from '../../files.ts'
import { freePort } from '../../launcher.ts'
import { temporaryDir } from '../../store/sample.ts'
import { printedBy } from './servers.ts'

const dir = temporaryDir()
const server = Bun.serve({
  hostname: '127.0.0.1',
  port: 0,
  fetch(request) {
    const encoding = request.headers.get('x-encoding')
    if (encoding === null) return new Response('text')
    return new Response(Bun.gzipSync('text'), { headers: { 'content-encoding': encoding } })
  },
})
afterAll(async () => {
  await server.stop(true)
  dir[Symbol.dispose]()
})
writeFiles(dir.path, { [bundledPreload]: preloadSource })

/** Returns the value of the expression on Node, and on Bun with the preload. */
function evaluate(expression: string): Promise<unknown[]> {
  const script = `${expression}.then(value => console.log(JSON.stringify(value)))`
  const bun = [process.execPath, '--preload', join(dir.path, bundledPreload)]
  return Promise.all([['node'], bun].map(runtime => printedBy(...runtime, '-e', script)))
}

test("the error of a refused connection has Node's cause, and keeps Bun's code", async () => {
  const refused = `fetch('http://127.0.0.1:${await freePort()}')`
  expect(await evaluate(`${refused}.catch(error => [error.cause.code, error.code])`)).toEqual([
    ['ECONNREFUSED', null],
    ['ECONNREFUSED', 'ECONNREFUSED'],
  ])
})

test('the option integrity accepts the same responses as on Node', async () => {
  const hash = (name: 'sha256' | 'sha512', text: string) =>
    `${name}-${Bun.CryptoHasher.hash(name, text, 'base64')}`
  const results = {
    [hash('sha256', 'text')]: 'text',
    [hash('sha256', 'other')]: 'integrity mismatch',
    [`${hash('sha512', 'other')} ${hash('sha512', 'text')}`]: 'text',
    [`${hash('sha256', 'text')} ${hash('sha512', 'other')}`]: 'integrity mismatch',
    [`${hash('sha256', 'other')} ${hash('sha512', 'text')}`]: 'text',
    'md5-unknown': 'text',
  }
  const read = `integrity => fetch('${server.url}', { integrity })
    .then(response => response.text(), error => error.cause.message)`
  const all = `Promise.all(${JSON.stringify(Object.keys(results))}.map(${read}))`
  expect(await evaluate(all)).toEqual([Object.values(results), Object.values(results)])
})

test.each([
  ['gzip', 'GET'],
  ['X-Gzip', 'GET'],
  ['identity, gzip', 'GET'],
  ['gzip', 'head'],
  ['gzip,aws-chunked', 'GET'],
  ['gzip, gzip', 'GET'],
  ['compress', 'GET'],
])('isDecodedByFetch agrees with Bun about %p after %s', async (encoding, method) => {
  const response = await fetch(server.url, { method, headers: { 'x-encoding': encoding } })
  expect(isDecodedByFetch(encoding, method)).toBe((await response.text()) === 'text')
})
