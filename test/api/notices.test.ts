// biome-ignore-all lint/suspicious/noTemplateCurlyInString: config refers to ports in this form
import { expect, test } from 'bun:test'
import { noticeCodes } from '../../src/model/warnings/notices.ts'
import { InProcessWorkspace } from '../deploy/in-process-workspace.ts'
import { serverOfFile } from './access/server.ts'

const fnd = await serverOfFile()

const volumes = (paths: string) => ({ annotations: { 'fnd.io/volumes': paths } })
const names = ['A', 'B', 'C', 'D', 'E', 'F']
const config = Object.fromEntries(names.map(name => [name, '${tcp:gone:5432}']))

async function createFn(app: string): Promise<string> {
  const body = { app, name: 'db', image: 'db:1', ...volumes('/data,/uploads') }
  return (await fnd.ok('POST /fnd/v1/deploys', body)).fn.id
}

function send(line: string, body: object | undefined, prefer = '') {
  const [method = '', path = ''] = line.split(' ')
  const headers = { authorization: `Bearer ${fnd.root}`, prefer }
  return fetch(fnd.url + path, { method, headers, body: body ? JSON.stringify(body) : null })
}

test('a client that asks for them gets every notice in the body, with its code', async () => {
  const id = await createFn('coded')
  const change = { config, ...volumes('/data') }
  const response = await send(`PUT /v2/fns/${id}`, change, 'respond-async, notices')
  const body = (await response.json()) as { id: string; notices: { code: string }[] }
  expect(body.id).toBe(id)
  expect(body.notices.map(({ code }) => code)).toEqual([
    ...names.map(() => 'port-reference-invalid'),
    'volume-path-removed',
  ])
  expect(response.headers.has('fnd-notices')).toBe(false)
  expect(response.headers.has('fnd-applied-index')).toBe(true)

  const deleted = await send(`DELETE /v2/fns/${id}`, undefined, 'notices')
  expect([deleted.status, await deleted.json()]).toEqual([
    200,
    { notices: [{ code: 'volume-path-removed', message: expect.stringContaining('/data of') }] },
  ])
})

test('other clients get the usual body, and the first five in a header', async () => {
  const id = await createFn('released')
  const response = await send(`PUT /v2/fns/${id}`, { config, ...volumes('/data') })
  expect(await response.json()).not.toHaveProperty('notices')
  const lines = decodeURIComponent(response.headers.get('fnd-notices') ?? '').split('\n')
  expect(lines.slice(5)).toEqual(['and 2 more; a newer fnd command shows all notices of a change'])
  expect((await send(`DELETE /v2/fns/${id}`, undefined)).status).toBe(204)
})

test('a command prints every notice, and keeps them out of its result', async () => {
  using user = new InProcessWorkspace(fnd, { 'db.ts': 'export default () => 1' })
  await user.ok('deploy db.ts --app printed --volume data --volume uploads --no-check')
  const flags = names.map(name => `--config ${name}=\${tcp:gone:5432}`).join(' ')
  const { stdout, stderr } = await user.run(`fns update printed/db ${flags} --volume data --json`)
  expect(stderr.match(/has no service gone/g)).toHaveLength(names.length)
  expect(stderr).toContain('the volume uploads of printed/db is no longer mounted')
  expect(JSON.parse(stdout)).not.toHaveProperty('notices')
})

test('the manual lists every code', async () => {
  const page = await Bun.file(`${import.meta.dir}/../../docs/reference/file-formats.md`).text()
  const table = page.split('### Notices')[1]?.split('\n#')[0] ?? ''
  expect<unknown>(table.match(/(?<=^\| `)[\w-]+/gm)).toEqual(noticeCodes)
})

test('a change warns if a path gets other files, and offers no risky deletion', async () => {
  const app = await fnd.ok('POST /v2/apps', { name: 'typo' })
  const mounting = (mounts: string) => ({
    annotations: {
      'fnd.io/commands': { web: '' },
      'fnd.io/stopped-at': 1,
      'fnd.io/keep-image-volumes': true,
      'fnd.io/image-volumes': { '/data': true },
      'fnd.io/named-volumes': mounts,
    },
  })
  const db = { app_id: app.id, name: 'db', image: 'db:1', ...mounting('rows:/date') }
  const { id } = await fnd.ok('POST /v2/fns', db)
  const noticesOf = async (mounts: string): Promise<string> => {
    const response = await send(`PUT /v2/fns/${id}`, mounting(mounts), 'respond-async, notices')
    return JSON.stringify(((await response.json()) as { notices: unknown }).notices)
  }

  const corrected = await noticesOf('rows:/data')
  expect(corrected).toMatch(/warning: db gets other files at \/data.* stays in db-data-/)
  expect(corrected).not.toContain('fnd volumes rm')
  expect(await noticesOf('rows:/date')).toContain('its data so far stays in rows')
  expect(await noticesOf('other:/date')).toMatch(/stays in rows.*fnd volumes rm typo\/db rows/)
  expect(await noticesOf('other:/date,cache:/cache')).not.toContain('warning')
})
