/** Two apps that have everything that the samples of routes.ts refer to. */
import { expect } from 'bun:test'
import { until } from '../../until.ts'
import type { Sample } from './routes.ts'
import { type Client, tarOf, treeOf } from './server.ts'

export type SampleApps = Awaited<ReturnType<typeof createSampleApps>>

export function usesUp(line: string): boolean {
  return /^(DELETE \/v[12]|DELETE.*(calls|schedules)|POST \/v[12]\/apps$|POST.*calls\/)/.test(line)
}

export async function createSampleApps(server: Client) {
  const apps = new Map<string, Record<string, string>>()
  const tree = treeOf({ 'a.txt': 'a' })
  const newTar = await tarOf('new')
  const tars = { shop: await tarOf('shop'), rival: await tarOf('rival') }
  const key = { 'fnd-invoke-key': 'SECRET-invoke-key-0123' }
  const detached = { 'fn-invoke-type': 'detached' }
  let count = 0
  let loginCode = ''

  async function removeApp(app: string): Promise<void> {
    await server.send(server.root, `DELETE /v1/apps/${app}`)
  }

  /** Every value that `read` must not see contains SECRET. The paused queue starts no instance. */
  async function seed(app: 'shop' | 'rival'): Promise<void> {
    await removeApp(app)
    const { image, hash } = tars[app]
    const config = { KEY: 'SECRET-CONFIG' }
    const schedule = { cron: '0 0 1 1 *', body: 'SECRET-BODY', headers: { Key: 'SECRET-HEADER' } }
    const annotations = {
      'fnd.io/paused': true,
      'fnd.io/schedule.s': { ...schedule, path: '/run?key=SECRET' },
      'fnd.io/on-failure': 'https://hooks.invalid/SECRET-HOOK',
    }
    const triggers = ['/f', '/'].map((source, at) => ({ name: `t${at}`, source }))
    const guarded = { 'fnd.io/jwt-key': 'SECRET-JWT', 'fnd.io/headers': { Key: ['SECRET'] } }
    const { functions } = await server.ok('POST /fnd/v1/projects', {
      name: app,
      config,
      annotations: { 'fnd.io/invoke-key': key['fnd-invoke-key'] },
      functions: [
        { name: 'f', image, config, annotations, triggers },
        { name: 'jwt', image, annotations: guarded },
      ],
    })
    const [{ fn, trigger }] = functions
    const enqueue = async () =>
      (await server.ok(`POST /invoke/${fn.id}`, 'SECRET-CALL', { ...key, ...detached })).call_id
    const [waiting, cancelled] = await Promise.all([enqueue(), enqueue()])
    await server.ok(`DELETE /fnd/v1/calls/${cancelled}`)
    const ids = { appId: fn.app_id, fn: fn.id, trigger: trigger.id, waiting, cancelled }
    apps.set(app, { ...ids, app, image, hash, deletedFn: apps.get(app)?.fn ?? '' })
  }

  function fill(text: string, app: string): string {
    const values: Record<string, string> = {
      ...apps.get(app),
      unique: `u${count++}`,
      newHash: newTar.hash,
      treeHash: tree.hash,
      host: new URL(server.url).host,
      code: loginCode,
    }
    return text.replace(/\{(\w+)\}/g, (_, name) => values[name] ?? expect.unreachable(name))
  }

  async function send([line, , body]: Sample, token: string, app: string) {
    const isTree = line.includes('{treeHash}')
    const given = body && JSON.parse(fill(JSON.stringify(body), app))
    const tar = line.includes('{newHash}') ? newTar.bytes : undefined
    const payload = isTree ? tree.framesOf([...tree.objects.keys()]) : (tar ?? given)
    for (;;) {
      const response = await server.send(token, fill(line, app), payload, detached)
      if (!isTree || !response.body.missing?.length) return response
    }
  }

  /** Restores what an earlier request used up, so that this one has something to change. */
  async function prepare(line: string, app: 'shop' | 'rival'): Promise<void> {
    if (line.endsWith('/sessions')) {
      loginCode = (await server.ok('POST /fnd/v1/sessions/links')).url.split('=')[1]
    }
    if (/^POST \/v[12]\/apps$/.test(line)) return removeApp(app)
    if (line.startsWith('DELETE') && line.includes('/registries/')) {
      await server.ok(fill(line.replace('DELETE', 'PUT'), app), { username: 'u', password: 'p' })
    }
    if (line.endsWith('{appId}/rollback')) {
      // An app's first deploy cannot be undone, and a failed one would be undone instead.
      await seed(app)
      await server.ok('POST /fnd/v1/deploys', { app, name: 'undone', image: tars[app].image })
    }
    if (!line.includes('{deletedFn}')) return
    await seed(app)
    const list = fill('GET /fnd/v1/calls?state=failed&fn_id={deletedFn}', app)
    await until(async () => (await server.ok(list)).items.length > 0, 'a call has failed')
  }

  for (const app of ['shop', 'rival'] as const) {
    await server.ok(`PUT /fnd/v1/bundles/${tars[app].hash}`, tars[app].bytes)
    await seed(app)
  }
  // Seeding again leaves a deleted function behind.
  await seed('rival')
  return { apps, seed, send, prepare }
}
