/** The API calls everything a function, but a person who runs a database reads "service". */
import { afterAll, expect, test } from 'bun:test'
import { openServer } from '../api/access/server.ts'
import { InProcessWorkspace } from './in-process-workspace.ts'

const fnd = await openServer()
afterAll(() => fnd.close())

const database = {
  'db/Procfile': 'web: node db.js',
  'db/db.js': `if (process.env.BROKEN) process.exit(3)
    console.log('starting')
    require('net').createServer(client => client.on('error', () => {}).end()).listen(5432)`,
}

function project(app: string, fns: string): Record<string, string> {
  return { 'app.yaml': `name: ${app}\nfunctions: { ${fns} }\n` }
}

/** Each has a command, a part of its output, and its exit code unless that is 0. */
const everyday: readonly (readonly [string, string, number?])[] = [
  ['diff', '+ service shop/db'],
  ['deploy', '+ service shop/db'],
  ['diff --memory 300', '~ service shop/db'],
  ['deploy --timeout 9999', 'error: db: timeout', 1],
  ['fns', 'shop/db'],
  ['fns search db', 'shop/db'],
  ['fns show shop/db', 'service '],
  ['fns update shop/db --memory 300', 'updated service shop/db'],
  ['config set shop/db A=1', 'shop/db'],
  ['versions shop/db', 'v1'],
  ['restart shop/db', 'shop/db'],
  ['exec shop/db -- echo hello', 'hello'],
  ['logs shop', 'starting'],
  ['nodes usage', 'shop/db'],
  ['volumes', 'shop/db'],
  ['volumes snapshot shop/db', 'snapshot'],
  ['volumes rm shop/db --yes', 'still mounts it', 1],
  ['stop shop/db', 'shop/db'],
  ['call shop/db', 'The service was stopped', 1],
  ['call shop/db', 'fnd start', 1],
  ['top --once', 'shop/db'],
  ['status --ignore disk-low', '1 stopped'],
  ['start shop', 'shop/db'],
  ['export .exported', '1 service'],
  ['backup saved.fnd', 'saved.fnd'],
  ['restore saved.fnd --app shop --yes', '1 service, 1 volume'],
  ['apps rm shop', 'has 1 service', 1],
  ['fns rm shop/db', 'deleted service shop/db'],
  ['deploy --config BROKEN=1 --runtime embedded', 'service db does not start', 1],
  ['deploy db --app shop --tcp 5432 --volume data --config BROKEN=', 'deployed shop/db'],
  ['audit shop', 'shop/db'],
  ['apps rm shop --recursive --yes', '1 service'],
]

test('the everyday commands never call a database a function', async () => {
  const files = project('shop', 'db: { code: db, tcp: [5432], volumes: [data] }')
  using work = new InProcessWorkspace(fnd, { ...database, ...files })
  for (const [line, part, exitCode = 0] of everyday) {
    const { stdout, stderr, code } = await work.run(line)
    const text = stdout + stderr
    expect(code, `${line}: ${text}`).toBe(exitCode)
    expect(text, line).toContain(part)
    expect(text, line).not.toMatch(/function/i)
  }
}, 120_000)

test('a mixed app names each kind, and its JSON keeps the names of the API', async () => {
  const files = project('mixed', 'db: { code: db, tcp: [5432] }, job: { code: job.ts }')
  using work = new InProcessWorkspace(fnd, {
    ...database,
    ...files,
    'job.ts': 'export default () => 1',
  })
  expect((await work.json('deploy')).changes).toContainEqual({
    action: 'create',
    kind: 'function',
    name: 'mixed/db',
    details: [],
  })
  expect(await work.fails('apps rm mixed')).toContain('has 1 service, 1 function')
  work.write(project('mixed', ''))
  expect(await work.ok('deploy --prune')).toContain('- service mixed/db\n- function mixed/job\n')
}, 60_000)

test('--tcp on a single file is told of both the directory and the start command', async () => {
  using work = new InProcessWorkspace(fnd, database)
  for (const flags of ['--tcp 5432', '--tcp 5432 --start db.js'])
    expect(await work.fails(`deploy db/db.js ${flags}`)).toMatch(/directory.*--start 'node /)
}, 60_000)
