/** What `fnd logs` says of the process and the version that wrote a line. */
import { expect, test } from 'bun:test'
import { clusterVersionHeader } from '../../src/model/access.ts'
import { runInProcess } from './in-process.ts'

const time = '2026-11-20T10:14:50.102Z'
const older = { time, app: 'shop', fn: 'web', call_id: '', node: 1, stream: 'stdout', text: 'a b' }
const lines = [
  { ...older, process: 'worker.1', version: 3 },
  { ...older, process: null, version: 2 },
  { ...older, process: null, version: null },
]

async function run(args: string[], sent: readonly object[] = lines, status = 200) {
  const queries: string[] = []
  await using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch({ url }) {
      queries.push(new URL(url).search)
      const body = sent.map(line => `${JSON.stringify(line)}\n`).join('')
      return new Response(body, {
        status,
        headers: {
          'content-type': 'application/x-ndjson',
          'fnd-nodes': '1',
          [clusterVersionHeader]: '12',
        },
      })
    },
  })
  const url = server.url.origin
  return {
    ...(await runInProcess(['logs', ...args], {
      server: { url, token: 'a-token-that-is-long-enough' },
    })),
    queries,
    url,
  }
}

test('a script gets the same columns as from earlier releases', async () => {
  expect((await run([])).stdout).toBe(`${time} shop/web stdout a b\n`.repeat(3))
})

test('a note says how to tell several processes apart', async () => {
  const mixed = [...lines, { ...older, process: 'web', version: 3 }]
  const notes = [await run([], mixed), await run(['--show-process'], mixed), await run([])]
  expect(notes.map(({ stderr }) => stderr)).toEqual([
    'several processes wrote these lines; to name them, use --show-process\n',
    '',
    '',
  ])
})

test('--show-process names them before the text, as far as they are known', async () => {
  const labels = ['[worker.1 v3] ', '[v2] ', '']
  expect((await run(['--show-process'])).stdout).toBe(
    labels.map(label => `${time} shop/web stdout ${label}a b\n`).join(''),
  )
})

test('the server filters by them', async () => {
  const { queries } = await run(['--process', 'worker', '--of-version', 'v3'])
  expect(queries).toEqual(['?process=worker&version=3'])
})

test.each([
  ['--of-version', 'latest', 'Expected the number of a version, such as v3.'],
  ['--process', '', 'Expected a name, such as web or worker.1.'],
])('%s %p is refused', async (flag, value, message) => {
  expect(await run([flag, value])).toMatchObject({
    exitCode: 2,
    stderr: expect.stringContaining(message),
  })
})
