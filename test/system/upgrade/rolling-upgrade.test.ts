/** Rolling upgrades from the real binaries of the earlier releases. */

import { afterAll, beforeAll, expect, test } from 'bun:test'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { version } from '../../../src/base/version.ts'
import { type ObjectKind, settingVersions } from '../../../src/model/settings/settings.ts'
import { commandVersion } from '../../../src/store/state/codec.ts'
import { cli, clusterTimeoutMs, LocalCluster } from '../../cluster-e2e/local-cluster.ts'
import { binary, Fnd } from '../../e2e/fnd.ts'
import { until } from '../../until.ts'
import { binaryOf, type Release, releases } from './releases.ts'

const dir = mkdtempSync(join(tmpdir(), 'fnd-upgrade-'))
const at = (path: string) => join(dir, path)
const env = { FND_SPARE_WORKERS: '0', DOCKER_HOST: 'none' }

const sources: Readonly<Record<string, string>> = {
  'plain/plain.ts': "import { word } from './word.ts'\nexport default (): string => word",
  'plain/word.ts': "export const word: string = 'plain'",
  'service/Procfile': `web: node -e "require('http').createServer((_, r) => r.end()).listen($PORT)"`,
  'common.js': "require('node:https')\nmodule.exports = async () => 'common'",
  'server.js': "require('node:http').createServer((_, res) => res.end('server')).listen(3000)",
  'lambda.js': "exports.handler = async () => ({ statusCode: 200, body: 'lambda' })",
  'methods.js': "export const GET = () => new Response('methods')",
  'socket.js': 'export default { fetch: () => new Response(String(new WebSocketPair())) }',
  'linked/index.js': "import word from 'word'\nexport default () => word",
  'linked/package.json': '{ "type": "module" }',
  'linked/packages/word/index.js': "export default 'linked'",
  'program/run': '#!/bin/sh\nBUN_BE_BUN=1 exec /.fnd/fnd ./serve.js\n',
  'program/serve.js': "Bun.serve({ port: 3000, fetch: () => new Response('program') })",
  'project/app.yaml': 'name: project\n',
  'project/a/func.yaml':
    'schema_version: 20180708\nname: a\nruntime: node\nentrypoint: node a.js\n',
  'project/a/a.js': "export default () => 'a'",
  'project/b/func.yaml':
    'schema_version: 20180708\nname: b\nruntime: node\nentrypoint: node b.js\n' +
    'triggers:\n  - { name: b, type: http, source: "/b/:id" }\n',
  'project/b/b.js': "export default () => 'b'",
}

beforeAll(async () => {
  for (const [path, text] of Object.entries(sources)) {
    mkdirSync(dirname(at(path)), { recursive: true })
    writeFileSync(at(path), text, { mode: 0o755 })
  }
  mkdirSync(at('linked/node_modules'))
  symlinkSync('../packages/word', at('linked/node_modules/word'))
  await Promise.all(releases.map(binaryOf))
}, 900_000)

afterAll(() => rmSync(dir, { recursive: true, force: true }))

/** Resolves with the error message, or with `accepted`. */
type Attempt = (node: Fnd) => Promise<string>

interface Change {
  /** The feature that the refusal must name. */
  readonly feature: string
  readonly since: number
  readonly attempt: Attempt
}

const command =
  (...args: string[]): Attempt =>
  async node => {
    const { code, stderr } = await cli(node, ...args)
    return code === 0 ? 'accepted' : stderr
  }

const deploy = (name: string, path: string, ...flags: string[]) =>
  command('deploy', at(path), '--app', name, '--name', name, ...flags)

async function outcomeOf(response: Response): Promise<string> {
  return response.ok ? 'accepted' : `${response.status} ${await response.text()}`
}

/** Changes of the function `base/base`, which the old cluster deployed. */
function changesOf({ id, appId }: { readonly id: string; readonly appId: string }): Change[] {
  const request =
    (method: string, path: string, body: object): Attempt =>
    async node =>
      outcomeOf(await node.request(method, path, body))
  const setting = (name: string, value: unknown) =>
    request('PUT', `/v2/fns/${id}`, { annotations: { [`fnd.io/${name}`]: value } })
  const trigger = (name: string, fields: object) =>
    request('POST', '/v2/triggers', { app_id: appId, fn_id: id, type: 'http', name, ...fields })
  const queued: Attempt = async node => {
    const headers = { 'fn-invoke-type': 'detached' }
    return outcomeOf(await fetch(`${node.url}/invoke/${id}`, { method: 'POST', headers }))
  }
  const route = { path: '/route', image: 'example/route' }
  const get = { 'fnd.io/methods': ['GET'] }
  const syslog = { syslog_url: 'udp://127.0.0.1:9?format=rfc3164' }
  const sinceFive: [string, Attempt][] = [
    ['web servers', deploy('server', 'server.js')],
    ['web servers', deploy('unchecked', 'server.js', '--no-check', '--no-trigger')],
    ['web servers', deploy('program', 'program', '--exec', '--no-trigger')],
    ['handlers in the form', deploy('lambda', 'lambda.js')],
    ['handlers in the form', deploy('methods', 'methods.js')],
    ['WebSockets', deploy('socket', 'socket.js')],
    ['symbolic links', deploy('linked', 'linked/index.js')],
    ['fnd.io/host', deploy('host', 'plain/plain.ts', '--host', 'shop.example')],
    ['pattern /users/:id', deploy('pattern', 'plain/plain.ts', '--path', '/users/:id')],
    ['pattern /b/:id', command('deploy', at('project'))],
    ['pattern /files/*', trigger('files', { source: '/files/*' })],
    ['fnd.io/methods', trigger('get', { source: '/get', annotations: get })],
    ['fnd.io/attempts', setting('attempts', 3)],
    ['schedules', setting('schedule.yearly', { cron: '0 0 1 1 *' })],
    ['fnd.io/route', request('POST', '/v1/apps/v1/routes', { route })],
    ['syslog_url', request('POST', '/v2/apps', { name: 'syslog', ...syslog })],
    ['empty config', request('PUT', `/v2/fns/${id}`, { empty_config: ['EMPTY'] })],
    ['secrets', command('secrets', 'set', 'base/base', 'KEY=value')],
    ['function versions', deploy('base', 'common.js', '--traffic', '10')],
    ['queued calls', queued],
  ]
  const shared = { 'fnd.io/host': 'shop.example/part/*', 'fnd.io/share-host': true }
  const sinceSix: [string, Attempt][] = [
    ['web services', deploy('service', 'service', '--mode', 'service')],
    ['schedules with more', setting('schedule.get', { cron: '0 0 1 1 *', method: 'GET' })],
    ['fnd.io/share-host', trigger('shared', { source: '/shared', annotations: shared })],
  ]
  return [
    ...sinceFive.map(([feature, attempt]) => ({ feature, attempt, since: 5 })),
    ...sinceSix.map(([feature, attempt]) => ({ feature, attempt, since: 6 })),
  ]
}

async function expectServedEverywhere({ nodes }: LocalCluster, path: string, text: string) {
  for (const node of nodes) {
    // A linearizable read, after which this node has every acknowledged change.
    await node.api('GET', '/v2/apps')
    expect(await (await fetch(node.url + path)).text()).toBe(text)
  }
}

async function lead(cluster: LocalCluster, id: number): Promise<void> {
  const leads = async () => {
    await cli(cluster.node(0), 'nodes', 'transfer', String(id))
    return (await cluster.node(id - 1).api('GET', '/fnd/v1/status')).role === 'leader'
  }
  await until(leads, `node ${id} leads`, clusterTimeoutMs)
  await cluster.waitUntilHealthy()
}

async function expectRefused(node: Fnd, changes: readonly Change[], { commit }: Release) {
  const logLength = async () => {
    await node.api('GET', '/v2/apps')
    return (await node.api('GET', '/fnd/v1/status')).applied_index
  }
  const before = await logLength()
  for (const { feature, attempt } of changes) {
    const message = await attempt(node)
    expect(message).toContain('requires a newer fnd on every node')
    expect(message).toContain(feature)
    expect(message).toMatch(new RegExp(`Upgrade node 1 \\([^)]*, fnd 0.1.0 ${commit}\\)`))
  }
  expect(await logLength()).toBe(before)
}

async function upgrade(cluster: LocalCluster, id: number): Promise<void> {
  await cluster.restart(id - 1)
  const isListed = async () => {
    const { items } = await cluster.node(id - 1).api('GET', '/fnd/v1/nodes')
    return items[id - 1].command_version === commandVersion
  }
  await until(isListed, 'the upgraded node has updated its row', clusterTimeoutMs)
}

test.each([...releases])(
  'a cluster of $commit is upgraded node by node',
  async release => {
    const old = await binaryOf(release)
    await using cluster = await LocalCluster.start(3, env, old)
    const [first, , third] = [cluster.node(0), cluster.node(1), cluster.node(2)]
    const base = await first.deploy(
      'base',
      { source: "export default () => 'base'" },
      { app: 'base' },
    )
    const changes = changesOf(base)
    const refused = changes.filter(({ since }) => since > release.commandVersion)
    const allowed = changes.filter(change => !refused.includes(change))

    await upgrade(cluster, 3)
    await lead(cluster, 1)
    const { stdout: table } = await cli(third, 'nodes')
    expect(table).toMatch(new RegExp(`^1 .* 0\\.1\\.0 +${release.commit} `, 'm'))
    expect(table).toMatch(new RegExp(`^3 .* ${version} +\\w+ `, 'm'))
    await expectRefused(third, refused, release)
    expect(await deploy('plain', 'plain/plain.ts')(third)).toBe('accepted')
    await expectServedEverywhere(cluster, '/t/plain/plain', 'plain')

    await upgrade(cluster, 2)
    await lead(cluster, 3)
    await expectRefused(third, refused.slice(-10), release)
    const token = { name: 'ci', role: 'deploy' }
    const early = await third.request('POST', '/fnd/v1/tokens', token)
    expect(await outcomeOf(early)).toMatch(/^409 .*upgrade-pending/)
    for (const line of ['rotate admin-token', 'rotate secrets-key', 'token revoke --all']) {
      expect((await cli(third, ...line.split(' '))).stderr).toContain('requires a newer fnd')
    }
    // This is refused before the bucket is used, so the endpoint need not be a store.
    const bucket = { url: 's3://bucket', endpoint: third.url, region: 'r', key: 'ab'.repeat(32) }
    const offsite = { ...bucket, access_key_id: 'id', secret_access_key: 'secret' }
    expect(await outcomeOf(await third.request('PUT', '/fnd/v1/offsite', offsite))).toMatch(
      /^409 .*off-site backups.*upgrade-pending/,
    )
    const signed = await third.api('POST', '/fnd/v1/token', {})
    const ofRelease = await first.api('POST', '/fnd/v1/token', {})
    expect(signed.id).toBeNull()
    for (const { attempt } of allowed) expect(await attempt(third)).toBe('accepted')
    expect(await deploy('common', 'common.js')(first)).toBe('accepted')
    await expectServedEverywhere(cluster, '/t/common/common', 'common')
    if (release.commandVersion < 5) await expectOldNodeRefuses(first, base)
    await cluster.waitUntilConverged()

    await upgrade(cluster, 1)
    for (const { attempt } of refused) expect(await attempt(third)).toBe('accepted')
    await expectServedEverywhere(cluster, '/t/server/server/below', 'server')
    await expectServedEverywhere(cluster, '/t/pattern/users/7', 'plain')
    await expectServedEverywhere(cluster, '/t/linked/linked', 'linked')
    const isRaised = async () =>
      (await first.api('GET', '/fnd/v1/status')).cluster.command_version === commandVersion
    await until(isRaised, 'the cluster has the new version', clusterTimeoutMs)
    await third.api('POST', '/fnd/v1/tokens', token)
    expect((await first.api('GET', '/fnd/v1/audit')).items[0].action).toBe('token.create')
    await cluster.waitUntilConverged()

    const { items } = await third.api('GET', '/fnd/v1/nodes')
    await using late = new Fnd({ ...env, FND_JOIN: items[2].address })
    await expect(late.start(old)).rejects.toThrow(new RegExp(`too old for the cluster.*${version}`))

    // Tokens from before the upgrade pass the token check until the admin token is rotated.
    const joinWith = async ({ token }: { token: string }) => {
      await using node = new Fnd({ ...env, FND_JOIN: items[2].address, FND_JOIN_TOKEN: token })
      return await node.start(old).catch(String)
    }
    for (const one of [signed, ofRelease]) expect(await joinWith(one)).toContain('too old')
    await third.api('POST', '/fnd/v1/rotate/admin-token', {})
    for (const one of [signed, ofRelease]) expect(await joinWith(one)).toContain('was revoked')
  },
  600_000,
)

/** The old node validates nothing itself, but the client and the new leader do. */
async function expectOldNodeRefuses(old: Fnd, base: { id: string; appId: string }) {
  expect(await deploy('server', 'server.js')(old)).toContain('too old for web servers')
  expect(await deploy('service', 'service', '--mode', 'service')(old)).toContain(
    'too old for web services',
  )
  const withHost = deploy('host', 'plain/plain.ts', '--host', 'shop.example')
  expect(await withHost(old)).toContain('too old for host names')
  const trigger = { app_id: base.appId, fn_id: base.id, type: 'http', name: 'x', source: '/x/*' }
  const refusal = await outcomeOf(await old.request('POST', '/v2/triggers', trigger))
  expect(refusal).toMatch(/^409 .*pattern \/x\/\*.*Upgrade node 1 .*upgrade-pending/)
}

test.each([...releases])("each setting's version agrees with $commit", async release => {
  await using node = new Fnd(env)
  await node.start(await binaryOf(release))
  const app_id = await node.appId('app')
  const fn_id = (await node.api('POST', '/v2/fns', { app_id, name: 'fn', image: 'fn' })).id
  const objects: Record<ObjectKind, object> = {
    app: {},
    fn: { app_id, image: 'x' },
    trigger: { app_id, fn_id, type: 'http', source: '/x' },
  }
  for (const kind of ['app', 'fn', 'trigger'] as const) {
    const body = { ...objects[kind], name: 'x', annotations: { 'fnd.io/unknown': 1 } }
    const refusal = await outcomeOf(await node.request('POST', `/v2/${kind}s`, body))
    const [, list = ''] = /\(known: ([^)]*)\)/.exec(refusal) ?? []
    const known = list === 'none' ? [] : list.replaceAll('fnd.io/', '').split(', ')
    const expected = Object.entries(settingVersions[kind])
      .filter(([name, since]) => since <= release.commandVersion && !/[=.]/.test(name))
      .map(([name]) => name)
    expect(known.sort()).toEqual(expected.sort())
  }
})

test.each([...releases])('a single node of $commit accepts new changes at once', async release => {
  await using node = new Fnd(env)
  await node.start(await binaryOf(release))
  const { id } = await node.deploy('base', { source: 'export default () => 1' })
  await node.stop()
  await node.start(binary)
  await node.api('PUT', `/v2/fns/${id}`, { annotations: { 'fnd.io/attempts': 3 } })
  const { items } = await node.api('GET', '/fnd/v1/nodes')
  expect(items).toHaveLength(1)
})
