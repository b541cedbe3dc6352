/**
 * Random admin requests through all nodes of a cluster, with tokens of every kind. A model predicts
 * the valid ones. The odd ones must not fail with 500, or reach beyond their token's rights.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { hostsOf, wildcardOf } from '../../src/model/routing/hosts.ts'
import { type Client, clientOf, tarOf } from '../api/access/server.ts'
import { randomFrom } from '../random.ts'
import { rounds, seed } from '../seed.ts'
import { type Actor, actors, apps, type Dice, type Model, nextStep } from './admin-model/model.ts'
import { oddRequest, type Values } from './admin-model/odd.ts'
import { LocalCluster } from './local-cluster.ts'

setDefaultTimeout(300_000)

const random = randomFrom(seed)
const dice: Dice = {
  pick: items => items[Math.floor(random() * items.length)] as (typeof items)[number],
  chance: share => random() < share,
}
const tar = await tarOf('model')
const tokens = new Map<Actor, string>()
/** Ids that a request may have stored as a name or a value, so that another app shows them. */
const storedIds = new Set<string>()
let cluster: LocalCluster
let nodes: Client[]

beforeAll(async () => {
  // An election would leave the outcome of a request unknown.
  cluster = await LocalCluster.start(3, { FND_ELECTION_TIMEOUT: '1500ms' })
  nodes = cluster.nodes.map(({ url, token }) => clientOf(url, token))
  for (const actor of actors) {
    const { ok } = dice.pick(nodes)
    const role = actor.role === 'revoked' ? 'admin' : actor.role
    const { token } = await ok('POST /fnd/v1/tokens', { ...actor, role })
    tokens.set(actor, token)
    if (role === 'deploy') await ok(`PUT /fnd/v1/bundles/${tar.hash}`, tar.bytes, {}, token)
  }
  await dice.pick(nodes).ok('DELETE /fnd/v1/tokens/revoked')
})
afterAll(() => cluster[Symbol.asyncDispose]())

const send = (actor: Actor, line: string, body: unknown) =>
  dice.pick(nodes).send(tokens.get(actor) ?? '', line, body)
const pickActor = () => dice.pick(dice.chance(0.75) ? actors.slice(0, 4) : actors)

interface Row {
  readonly id: string
  readonly name: string
  readonly fn_id: string
  readonly memory: number
  readonly config?: Record<string, string>
  readonly annotations: Record<string, unknown>
}

type Snapshot = Record<string, Awaited<ReturnType<typeof readApp>>>

async function readApp(list: (path: string) => Promise<Row[]>, app: Row) {
  const [fns = [], triggers = [], secrets = [], registries] = await Promise.all(
    [
      `/v2/fns?per_page=100&app_id=${app.id}`,
      `/v2/triggers?per_page=100&app_id=${app.id}`,
      `/fnd/v1/apps/${app.id}/secrets`,
      `/fnd/v1/apps/${app.id}/registries`,
    ].map(list),
  )
  return { app, fns, triggers, secrets, registries }
}

/** All objects by the name of their app, without what depends on the node. */
async function snapshot(node = dice.pick(nodes)): Promise<Snapshot> {
  const list = async (path: string): Promise<Row[]> => {
    const { items } = await node.ok(`GET ${path}`)
    return JSON.parse(JSON.stringify(items).replaceAll(`:${new URL(node.url).port}`, ''))
  }
  const all = await Promise.all(
    (await list('/v2/apps?per_page=100')).map(app => readApp(list, app)),
  )
  return Object.fromEntries(all.map(one => [one.app.name, one]))
}

function hostsIn(triggers: readonly Row[] = []): string[] {
  return triggers.flatMap(({ annotations }) => {
    const texts = Object.entries(annotations).map(([key, value]) => [key, JSON.stringify(value)])
    return hostsOf(Object.fromEntries(texts)).map(({ name }) => name)
  })
}

function modelOf(found: Snapshot): Model {
  const entries = Object.values(found).map(({ app, fns, triggers, secrets }) => {
    const hostsOfFn = (id: string) => hostsIn(triggers.filter(one => one.fn_id === id))
    const own = fns.map(({ id, name, memory }) => [name, { memory, hosts: hostsOfFn(id) }])
    const names = secrets.map(({ name }) => name)
    return [app.name, { config: app.config ?? {}, secrets: names, fns: Object.fromEntries(own) }]
  })
  return Object.fromEntries(entries)
}

async function removeApps(): Promise<void> {
  for (const { app } of Object.values(await snapshot())) {
    await dice.pick(nodes).ok(`DELETE /v2/apps/${app.id}`)
  }
}

async function followModel(steps: number): Promise<void> {
  const model: Model = {}
  const ids = new Map<string, string>()
  for (let at = 1; at <= steps; at++) {
    const actor = pickActor()
    const step = nextStep(model, actor, tar.image, dice)
    const fnPath = `${step.app}/${step.fn}`
    const line = step.line
      .replace('{app}', ids.get(step.app) ?? '')
      .replace('{fn}', ids.get(fnPath) ?? '')
    const { status, text, body } = await send(actor, line, step.body)
    expect(status, `${actor.name}: ${JSON.stringify(step)}: ${text}`).toBe(step.status)
    if (status === 200 && line.startsWith('POST')) {
      const { app = body, fn } = body.functions?.[0] ?? body
      ids.set(step.app, app.id)
      if (fn !== undefined) ids.set(fnPath, fn.id)
    }
    // Most requests follow the last one at once, and may reach a node that has not applied it.
    if (at % 20 === 0) expect(modelOf(await snapshot())).toEqual(model)
  }
}

/** Gives each app a function with a trigger, a schedule and queued calls. */
async function fillApps(): Promise<Values[]> {
  await removeApps()
  const annotations = { 'fnd.io/paused': true, 'fnd.io/schedule.s': { cron: '0 0 29 2 *' } }
  const all: Values[] = []
  for (const name of apps) {
    const { ok } = dice.pick(nodes)
    const fields = { app: name, name: 'f', image: tar.image, has_trigger: true, annotations }
    const { app, fn, trigger } = await ok('POST /fnd/v1/deploys', fields)
    const headers = { 'fn-invoke-type': 'detached', 'fnd-delay': '1h' }
    const enqueue = async () => (await ok(`POST /invoke/${fn.id}`, {}, headers)).call_id
    const [waiting, cancelled] = [await enqueue(), await enqueue()]
    await ok(`DELETE /fnd/v1/calls/${cancelled}`)
    const ids = { appId: app.id, fn: fn.id, deletedFn: fn.id, trigger: trigger.id }
    all.push({ app: name, image: tar.image, ...ids, waiting, cancelled })
  }
  return all
}

/** Returns whether the request succeeded, and a description of it. */
async function sendOdd(actor: Actor, all: readonly Values[]) {
  const own = all.find(({ app }) => app === actor.app) ?? dice.pick(all)
  const { line, body } = oddRequest(own, all, dice)
  const sent = `${line} ${JSON.stringify(body)}`
  const others = all.filter(one => one !== own)
  const ids = others.flatMap(({ appId = '', fn = '', trigger = '' }) => [appId, fn, trigger])
  for (const id of ids) if (sent.includes(id) && !line.startsWith('GET')) storedIds.add(id)
  const { status, text } = await send(actor, line, body)
  const note = `${actor.name}: ${sent}: ${status} ${text.slice(0, 500)}`
  expect(status, note).not.toBe(500)
  const shown = ids.filter(id => text.includes(id) && !sent.includes(id) && !storedIds.has(id))
  if (actor.app !== undefined) expect(shown, note).toEqual([])
  return { isOk: status < 400, note }
}

function expectWithinRights(actor: Actor, before: Snapshot, after: Snapshot, note: string): void {
  if (actor.role !== 'admin' && actor.role !== 'deploy') expect(after, note).toEqual(before)
  if (actor.app === undefined) return
  const { [actor.app]: old, ...others } = before
  const { [actor.app]: now, ...othersNow } = after
  expect(othersNow, note).toEqual(others)
  const allowed = [...hostsIn(old?.triggers), ...(actor.hosts ?? [])]
  const isAllowed = (name: string) => allowed.includes(name) || allowed.includes(wildcardOf(name))
  expect(
    hostsIn(now?.triggers).filter(name => !isAllowed(name)),
    note,
  ).toEqual([])
}

/** Sends requests one by one, and then several at once by one token. */
async function sendOddRequests(singles: number, bursts: number): Promise<void> {
  const all = await fillApps()
  let before = await snapshot()
  for (let at = 0; at < singles + bursts; at++) {
    const actor = pickActor()
    const length = at < singles ? 1 : 12
    const sent = await Promise.all(Array.from({ length }, () => sendOdd(actor, all)))
    const note = sent.map(one => one.note).join('\n')
    const after = await snapshot()
    if (!sent.some(one => one.isOk)) expect(after, note).toEqual(before)
    expectWithinRights(actor, before, after, note)
    before = after
  }
}

async function expectEqualReplicas(): Promise<void> {
  await cluster.waitUntilConverged()
  const [first, ...others] = await Promise.all(nodes.map(node => snapshot(node)))
  expect(others).toEqual([first, first] as Snapshot[])
  for (const node of cluster.nodes) {
    expect([node.process.exitCode, node.process.signalCode]).toEqual([null, null])
    expect(node.logText().match(/^.*"level":(?:50|60|"error"|"fatal").*$/gm)).toBeNull()
  }
}

test.each(Array.from({ length: rounds }, (_, at) => at + 1))('round %d', async () => {
  await removeApps()
  await followModel(120)
  await expectEqualReplicas()
  for (let part = 0; part < 2; part++) {
    await sendOddRequests(20, 15)
    await expectEqualReplicas()
  }
})
