/** Function versions: rollbacks, canaries, retention and backups. */

import { expect, test } from 'bun:test'
import { existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { clusterTimeoutMs, LocalCluster } from '../cluster-e2e/local-cluster.ts'
import { Fnd, sharedFnd } from '../e2e/fnd.ts'
import { until } from '../until.ts'
import { respondsWith, Workspace } from './workspace.ts'

const fnd = sharedFnd()

const post = { method: 'POST' }

async function tally(work: Workspace, url: string, calls: number) {
  const counts: Record<string, number> = {}
  for (let count = 0; count < calls; count++) {
    const response = await work.get(url)
    counts[response] = (counts[response] ?? 0) + 1
  }
  return counts
}

function deploy(work: Workspace, name: string, word: string, flags = '') {
  work.write({ [`${name}.ts`]: respondsWith(word, 'K') })
  return work.json(`deploy ${name}.ts ${flags}`.trim())
}

test('a rollback restores code and config, and skips versions rolled back earlier', async () => {
  using work = new Workspace(fnd)
  const { url } = await deploy(work, 'back', 'good', '--config K=1')
  expect(await work.fails('rollback back')).toContain('no version before v1')
  expect((await deploy(work, 'back', 'bad', '--config K=2')).version).toBe(2)
  expect((await deploy(work, 'back', 'bad')).version).toBe(2)
  await work.ok('config set default/back K=3')
  expect(await work.ok('rollback default/back')).toBe('calls of default/back: 100% to v1\n')
  expect(await work.get(url)).toBe('good 1')
  await deploy(work, 'back', 'worse')
  await work.ok('rollback back')
  expect(await work.get(url)).toBe('good 1')
  await work.ok('rollback back v2')
  expect(await work.get(url)).toBe('bad 3')
  expect(await work.fails('rollback back v9')).toMatch(/^5 .*no version v9\n.*v3, v2, v1/s)
})

test('a version is tested at its own URL, gets a canary share, then all calls', async () => {
  using work = new Workspace(fnd)
  const { url } = await deploy(work, 'try', 'old', '--config K=1')
  const { staged } = await deploy(work, 'try', 'new', '--no-traffic --config K=2')
  expect([await work.get(url), await work.get(staged.url)]).toEqual(['old 1', 'new 2'])
  for (const guess of ['@v2', `@v2-${'0'.repeat(16)}`, '@v1$1']) {
    expect(await work.get(staged.url.replace(/@v2(-\w+)/, guess))).toBe('404')
  }
  await work.ok('traffic try v2=50%')
  const [second, first] = await work.json('versions try')
  expect(await work.get(second.invoke_url, post)).toBe('new 2')
  expect(await tally(work, first.url, 30)).toEqual({ 'old 1': 30 })
  expect(Object.keys(await tally(work, url, 40)).sort()).toEqual(['new 2', 'old 1'])
  const queued = async (to: string) => {
    const { headers } = await fetch(to, { headers: { 'fn-invoke-type': 'detached' } })
    return work.get(`${headers.get('location')}/response?wait=30`)
  }
  const answersOf = async (to: string) =>
    new Set(await Promise.all(Array.from({ length: 30 }, () => queued(to))))
  expect(await answersOf(url)).toEqual(new Set(['old 1', 'new 2']))
  expect(await answersOf(second.url)).toEqual(new Set(['new 2']))
  const series = (await work.get('/metrics')).match(/^fn_container\S+/gm) ?? []
  expect(series).toEqual([...new Set(series)] as typeof series)
  expect(await work.fails('traffic try v1=60 v2=60')).toContain('add up to 120%')
  expect(await work.fails('traffic try v1=60')).toContain('the other 40%')
  expect(await work.fails('traffic try v2=lots')).toStartWith('2 ')
  await work.ok('rollback try')
  expect(await tally(work, url, 30)).toEqual({ 'old 1': 30 })
  await work.ok('traffic try v2=100%')
  expect(await tally(work, url, 30)).toEqual({ 'new 2': 30 })
})

test('the end of a canary stops its instance, and no other', async () => {
  using work = new Workspace(fnd)
  const deployAs = (word: string, flags: string) => {
    const code = `const id = '${word} ' + Math.random()\nexport default () => id`
    work.write({ 'ended.ts': code })
    return work.json(`deploy ended.ts ${flags}`)
  }
  const { url } = await deployAs('old', '--idle-timeout 3600')
  const current = await work.get(url)
  const { staged } = await deployAs('new', '--traffic 50%')
  const canary = await work.get(staged.url)
  await work.ok('traffic ended v2=20%')
  expect(await work.get(staged.url)).toBe(canary)
  await work.ok('rollback ended')
  const afterwards = await work.get(staged.url)
  expect(afterwards).toStartWith('new ')
  expect(afterwards).not.toBe(canary)
  expect(await work.get(url)).toBe(current)

  // The current version has instances of its own, so the canary's would be one too many.
  await work.ok('traffic ended v2=20%')
  await work.ok('traffic ended v2=100%')
  expect(await work.get(staged.url)).not.toBe(afterwards)
})

test("image updates through Fn's API create versions, and ten are kept", async () => {
  const { id } = await fnd.create('many', 'image:1')
  for (let tag = 2; tag <= 14; tag++)
    await fnd.api('PUT', `/v2/fns/${id}`, { image: `image:${tag}` })
  const { items } = await fnd.api('GET', `/fnd/v1/fns/${id}/versions`)
  expect(items).toHaveLength(10)
  expect(items.at(-1)).toMatchObject({ version: 5, image: 'image:5' })
  expect(
    (await fnd.request('PUT', `/fnd/v1/fns/${id}/traffic`, { shares: { 4: 100 } })).status,
  ).toBe(404)
  using work = new Workspace(fnd)
  expect(await work.fails('rollback e2e/many v1')).toMatch(
    /^5 .*no version v1, because it is too old/s,
  )
})

test('a backup contains the code of retained versions', async () => {
  using work = new Workspace(fnd)
  await deploy(work, 'saved', 'first', '--config K=1')
  await deploy(work, 'saved', 'second')
  await work.ok('backup all.fnd')
  await using server = new Fnd()
  await work.ok(`restore all.fnd --data ${server.dataDir}`)
  await server.start()
  await work.ok('rollback saved', { server })
  expect(await work.get(`${server.url}/t/default/saved`)).toBe('first 1')
})

test('forwarded calls keep their version, and the canary share is applied once', async () => {
  await using cluster = await LocalCluster.start(3)
  const [front, other] = [cluster.node(1), cluster.node(2)]
  using work = new Workspace(front)
  const { url } = await deploy(work, 'far', 'old')
  await work.ok('secrets set default K=s')
  const { staged } = await deploy(work, 'far', 'new', '--traffic 40%')
  await work.ok('nodes drain 2')
  const ranHere = () => front.currentMetric('fn_calls')
  const forwards = async () => {
    const before = await ranHere()
    await tally(work, url, 30)
    return (await ranHere()) === before
  }
  await until(forwards, 'the drained node forwards all calls', clusterTimeoutMs)
  expect(await tally(work, staged.url, 30)).toEqual({ 'new s': 30 })
  const { 'new s': fresh = 0, 'old s': old = 0 } = await tally(work, url, 1000)
  expect(fresh + old).toBe(1000)
  // The margin is six standard deviations. Choosing on both nodes would give 640.
  expect(Math.abs(fresh - 400)).toBeLessThan(95)

  const [{ image }] = await work.json('versions far')
  await other.stop('SIGKILL')
  rmSync(join(other.dataDir, 'bundles'), { recursive: true })
  await other.start()
  const bundle = join(other.dataDir, 'bundles', image.slice('bundle:'.length))
  await until(() => existsSync(bundle), "the version's code is prefetched", clusterTimeoutMs)
  const again = await tally(work, url.replace(front.url, other.url), 50)
  expect(Object.keys(again).sort()).toEqual(['new s', 'old s'])
  await cluster.waitUntilConverged()
}, 180_000)

test('an empty variable stays empty after a redeploy', async () => {
  using work = new Workspace(fnd)
  const { url } = await deploy(work, 'empty', 'is', '--config K=')
  expect((await deploy(work, 'empty', 'is', '--config K=')).version).toBe(1)
  expect(await work.get(url)).toBe('is ')
  await work.ok('fns update empty --config K=')
  expect(await work.get(url)).toBe('is undefined')
})

test('the short hash of earlier code selects that code again', async () => {
  using work = new Workspace(fnd)
  const { url } = await deploy(work, 'hash', 'old')
  const [hash] = / [0-9a-f]{12} /.exec(await work.ok('versions hash')) ?? ['']
  for (const back of ['rollback hash ', 'fns update hash --image bundle:sha256-']) {
    await deploy(work, 'hash', 'new')
    await work.ok(back + hash.trim())
    expect(await work.get(url)).toBe('old undefined')
  }
  expect(await work.fails('rollback hash 000000000000')).toMatch(/^5 .*no version with the code/)
})
