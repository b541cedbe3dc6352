/** A host name does not go to a service that lacks the secrets or the volume of the removed one. */
import { expect, setDefaultTimeout, test } from 'bun:test'
import { openWorkspace } from '../in-process-workspace.ts'
import { site } from './sites.ts'

setDefaultTimeout(120_000)
const { fnd, work } = await openWorkspace(site('web', "response.end(process.env.KEY ?? 'no key')"))

function write(name: string, services: Record<string, object>): void {
  const all = Object.entries(services).map(([one, more]) => [
    one,
    { code: '../web', memory: 128, ...more },
  ])
  work.write({ [`${name}/app.yaml`]: JSON.stringify({ name, services: Object.fromEntries(all) }) })
}

const visit = async (host: string): Promise<string> =>
  (await fetch(fnd.url, { headers: { host } })).text()

test('the deploy stops until the secrets are set for the new name', async () => {
  const host = 'keys.example'
  write('keys', { web: { host } })
  await work.ok('deploy keys')
  await work.ok('secrets set keys KEY=test')
  await work.ok('secrets set keys/web KEY=live')
  write('keys', { api: { triggers: [{ name: 'api', source: '/api/*', host }] } })
  expect((await work.run('diff keys --prune')).stderr).toContain('warning: keys/api takes')
  const said = await work.fails('deploy keys --prune')
  expect(said).toContain('keys/api takes keys.example from keys/web, but lacks its secret KEY')
  expect(said).toContain('fnd secrets set keys/api KEY')
  expect(await visit(host)).toBe('live')
  await work.ok('secrets set keys/api KEY=moved', { cwd: `${work.dir}/keys` })
  await work.ok('deploy keys --prune')
  expect(await visit(host)).toBe('moved')
})

test('a volume stops it too, unless the former service stays or --force is given', async () => {
  const host = 'files.example'
  write('files', { web: { host, volumes: ['data'] } })
  await work.ok('deploy files')
  write('files', { site: { host, volumes: ['data'] } })
  expect(await work.fails('deploy files --prune')).toMatch(
    /lacks its volume data.*fnd volumes cp files\/web:data <dir>/s,
  )
  write('files', { web: { host: [], volumes: ['data'] }, site: { host } })
  const moved = await work.run('deploy files')
  expect([moved.code, moved.stderr]).toEqual([
    0,
    expect.stringContaining('warning: files/site takes'),
  ])

  await work.ok('secrets set files/site KEY=live')
  write('files', { other: { host } })
  expect(await work.fails('deploy files --prune --yes')).toContain('lacks its secret KEY')
  await work.ok('deploy files --prune --force --yes')
  expect(await visit(host)).toBe('no key')
})
