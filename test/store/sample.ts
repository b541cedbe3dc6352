/** Sample objects and directories for the store's tests. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { assert } from '../../src/base/errors.ts'
import type { App, Fn, Trigger } from '../../src/model/objects.ts'
import { emptyReport } from '../../src/model/offsite.ts'
import type { Entry } from '../../src/raft/core/types.ts'
import type { LogWrite, StateMachine } from '../../src/raft/ports.ts'
import { journalBytes } from '../../src/store/log/journal.ts'
import { JournaledLog } from '../../src/store/log/log.ts'
import { openStore, type Store, type StoreOptions } from '../../src/store/replica.ts'
import { Snapshots, type TakenSnapshot } from '../../src/store/snapshot/snapshots.ts'
import { commandVersion, encodeCommand } from '../../src/store/state/codec.ts'
import type { Command } from '../../src/store/state/commands.ts'
import type { StateDb } from '../../src/store/state/db.ts'
import type { NodeJoin } from '../../src/store/state/kinds/nodes.ts'
import type { State } from '../../src/store/state/state.ts'

export function anApp(id: string, changes: Partial<App> = {}): App {
  return {
    id,
    name: `app-${id}`,
    config: {},
    annotations: {},
    syslogUrl: '',
    shape: '',
    createdMs: 1000,
    updatedMs: 1000,
    ...changes,
  }
}

export function aFn(id: string, appId: string, changes: Partial<Fn> = {}): Fn {
  return {
    id,
    name: `fn-${id}`,
    appId,
    image: 'example/hello:1',
    memoryMb: 128,
    timeoutS: 30,
    idleTimeoutS: 30,
    config: {},
    annotations: {},
    shape: '',
    createdMs: 1000,
    updatedMs: 1000,
    ...changes,
  }
}

export function aTrigger(
  id: string,
  appId: string,
  fnId: string,
  changes: Partial<Trigger> = {},
): Trigger {
  return {
    id,
    name: `trigger-${id}`,
    appId,
    fnId,
    type: 'http',
    source: `/${id}`,
    annotations: {},
    createdMs: 1000,
    updatedMs: 1000,
    ...changes,
  }
}

/** A fresh directory that is removed at the end of the `using` block. */
export function temporaryDir(): Disposable & { readonly path: string } {
  const path = mkdtempSync(join(tmpdir(), 'fnd-store-'))
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true, force: true }) }
}

export function openLog(
  dir: string,
  freeBytesMin = 0,
  nodeId = 1,
  fileBytes = journalBytes,
): Promise<JournaledLog> {
  const identity = () => ({ clusterId: 'c', nodeId, uuid: 'u' })
  return JournaledLog.open({ dir, identity, freeBytesMin, journalBytes: fileBytes })
}

/** A journal file of this size holds 31 small writes; a write of 4 KiB goes straight to LMDB. */
export const smallJournal = 16 * 1024

export function openSmallLog(dir: string, freeBytesMin = 0): Promise<JournaledLog> {
  return openLog(dir, freeBytesMin, 1, smallJournal)
}

/**
 * Copies an open log as a crash at this moment would leave it. No write may be in progress, but a
 * checkpoint may be: LMDB leaves live pages untouched until it writes its meta page, and if that
 * happens during the copy, everything is copied again.
 */
export function copyLog(from: string, to: string): void {
  const names = ['log.mdb', 'log-0.journal', 'log-1.journal']
  const metaPages = () => readFileSync(join(from, 'log.mdb')).subarray(0, 2 * 4096)
  for (let isSame = false; !isSame;) {
    const before = metaPages()
    for (const name of names) writeFileSync(join(to, name), readFileSync(join(from, name)))
    isSame = metaPages().equals(before)
  }
}

/** Entries of one term, each filled with its index. */
export function entriesFrom(first: number, count: number, length = 10, term = 1): Entry[] {
  return Array.from({ length: count }, (_, at) => ({
    index: first + at,
    term,
    kind: 'normal',
    bytes: new Uint8Array(length).fill(first + at),
  }))
}

/** Omitted fields keep their values; the term is raised to that of the entries. */
export function writeLog(log: JournaledLog, changes: Partial<LogWrite>): Promise<void> {
  const { hardState } = log
  const term = Math.max(hardState.term, changes.entries?.at(-1)?.term ?? 0)
  const write = { entries: [], hardState: { ...hardState, term }, dropThrough: 0, ...changes }
  return new Promise((resolve, reject) => {
    log.write(write, error => {
      if (error === undefined) resolve()
      else reject(error)
    })
  })
}

/** Five entries, each in its own segment, all checkpointed into LMDB. */
export async function withFive(dir: string): Promise<void> {
  for (const index of [1, 2, 3, 4, 5]) {
    const log = await openLog(dir)
    await writeLog(log, { entries: entriesFrom(index, 1) })
    await log.close()
  }
}

/** A snapshot of everything that was applied to `db`. */
export function snapshotOf(db: StateDb, database: string, dir: string): Promise<TakenSnapshot> {
  return new Snapshots({ database, settle: () => db.settle(), dir }).take()
}

export function installed(db: StateMachine, name: string): Promise<void> {
  return new Promise((resolve, reject) => {
    db.install(name, error => (error === undefined ? resolve() : reject(error)))
  })
}

/** The entry that holds the command. */
export function entryOf(index: number, command: Command, term = 1): Entry {
  return { index, term, kind: 'normal', bytes: encodeCommand(command, commandVersion) }
}

export function aJoin(uuid: string, changes: Partial<NodeJoin> = {}): NodeJoin {
  return {
    uuid,
    name: `node-${uuid}`,
    peerAddress: `${uuid}:8081`,
    apiUrl: `http://${uuid}:8080`,
    version: '1.0.0',
    commandVersion,
    atMs: 1000,
    ...changes,
  }
}

export const aToken = {
  id: 'i',
  name: 'ci',
  sha256: 'h',
  role: 'deploy',
  app: 'a',
  createdBy: 'c',
  createdMs: 1,
  expiresMs: 0,
} as const
const login = { appId: 'a', host: 'h', username: 'u', sealed: 's', updatedMs: 1 }
const maps = { config: { a: '1' }, annotations: { k: '1' } }
const limits = { memoryMb: 1, timeoutS: 1, idleTimeoutS: 1 }
const byKind: { readonly [Kind in Command['type']]: Extract<Command, { type: Kind }> } = {
  'deploy-lock.acquire': {
    type: 'deploy-lock.acquire',
    app: 'a',
    id: 'l',
    holder: 'ci',
    scope: 'deploy',
    atMs: 5,
  },
  'deploy-attempt.put': { type: 'deploy-attempt.put', appId: 'a', id: 'd', atMs: 1, author: 'ada' },
  'deploy-attempt.succeed': { type: 'deploy-attempt.succeed', appId: 'a', id: 'other' },
  'deploy-attempt.settle': { type: 'deploy-attempt.settle', appId: 'a', id: 'other', target: '' },
  'deploy-lock.release': { type: 'deploy-lock.release', app: 'a', id: 'other' },
  'deploy.record': { type: 'deploy.record' },
  'files.set': {
    type: 'files.set',
    appId: 'a',
    sources: [
      { volume: 'v', subpath: '', service: 'f', target: '/v', bundle: 'b', covered: ['c'] },
    ],
  },
  'state.check': { type: 'state.check' },
  'fn.restart': { type: 'fn.restart', id: 'f', atMs: 5, stopsFirst: false },
  'rollout.workers': {
    type: 'rollout.workers',
    fnId: 'f',
    id: 'r',
    excused: ['worker.1'],
    areSwitched: true,
  },
  'rollout.step': { type: 'rollout.step', fnId: 'f', id: 'r', node: 1, step: 'start' },
  'rollout.fail': { type: 'rollout.fail', fnId: 'f', id: 'r', failure: { node: 1, reason: 'x' } },
  'rollout.finish': { type: 'rollout.finish', fnId: 'f', id: 'r' },
  'service.finish': { type: 'service.finish', fnId: 'f', atMs: 5, revision: 1, restarts: 0 },
  'version.started': { type: 'version.started', fnId: 'f', version: 2 },
  'backup.saved': { type: 'backup.saved', atMs: 1 },
  'queue.resume': { type: 'queue.resume' },
  'app.create': { type: 'app.create', app: anApp('a', { config: { a: '1' } }) },
  'app.update': { type: 'app.update', id: 'a', atMs: 5, patch: { ...maps, syslogUrl: '' } },
  'fn.create': { type: 'fn.create', fn: aFn('f', 'a') },
  'fn.update': { type: 'fn.update', id: 'f', atMs: 5, patch: { ...maps, ...limits, image: 'i' } },
  'trigger.create': { type: 'trigger.create', trigger: aTrigger('t', 'a', 'f') },
  'trigger.update': {
    type: 'trigger.update',
    id: 't',
    atMs: 5,
    patch: { name: 'n', source: '/s', fnId: 'f' },
  },
  batch: {
    type: 'batch',
    commands: [
      { type: 'fn.create', fn: aFn('g', 'a') },
      { type: 'trigger.create', trigger: aTrigger('u', 'a', 'g') },
    ],
  },
  'fn.deploy': { type: 'fn.deploy', id: 'f', atMs: 6, patch: { image: 'j' }, percent: 10 },
  'fn.traffic': { type: 'fn.traffic', id: 'f', atMs: 7, shares: [{ version: 1, percent: 100 }] },
  'secrets.update': {
    type: 'secrets.update',
    appId: 'a',
    fnId: 'f',
    atMs: 8,
    set: { K: 's' },
    unset: [],
  },
  'secrets.prepare': {
    type: 'secrets.prepare',
    appId: 'a',
    name: 'later',
    fnId: 'l',
    atMs: 8,
    set: { K: 's' },
    unset: [],
  },
  'volume.create': { type: 'volume.create', id: 'v', name: 'a/f', home: 1 },
  'volume.change': { type: 'volume.change', id: 'v', revision: 0, change: { do: 'open' } },
  'volume.snapshots.delete': {
    type: 'volume.snapshots.delete',
    id: 'v',
    revision: 0,
    numbers: [1],
  },
  'volume.name': { type: 'volume.name', id: 'v', names: { media: ':media' }, replaces: false },
  'volume.delete': { type: 'volume.delete', id: 'v' },
  'redis.enable': { type: 'redis.enable', appId: 'a', atMs: 9, sealed: 's', generation: 'g' },
  'redis.rotate': { type: 'redis.rotate', appId: 'a', atMs: 10, sealed: 't' },
  'redis.flush': { type: 'redis.flush', appId: 'a', generation: 'h' },
  'redis.disable': { type: 'redis.disable', appId: 'a', atMs: 11 },
  'redis.suspend': { type: 'redis.suspend', appId: 'a', atMs: 11 },
  'token.create': { type: 'token.create', token: aToken },
  'token.use': { type: 'token.use', ids: ['i'], atMs: 12 },
  'token.delete': { type: 'token.delete', name: 'ci' },
  'token.revoke': { type: 'token.revoke', name: 'ci', keepsCreated: false },
  'audit.record': { type: 'audit.record' },
  'bundle.upload': { type: 'bundle.upload', app: 'a', hash: 'h', atMs: 13 },
  'offsite.enable': {
    type: 'offsite.enable',
    sealed: 'v1.o',
    settings: {
      url: 's3://b',
      endpoint: 'http://127.0.0.1:1',
      region: 'r',
      everyMs: 1,
      clusterId: 'c',
      setMs: 1,
    },
  },
  'offsite.report': { type: 'offsite.report', setMs: 1, report: emptyReport },
  'offsite.disable': { type: 'offsite.disable' },
  'webhook.set': { type: 'webhook.set', sealed: 'v1.u', setMs: 1 },
  'webhook.delete': { type: 'webhook.delete' },
  'webhook.delivered': {
    type: 'webhook.delivered',
    delivery: { setMs: 1, sentMs: 2, began: [], ended: [] },
  },
  'registry.set': { type: 'registry.set', login },
  'registry.delete': { type: 'registry.delete', appId: 'a', host: 'h' },
  'certificate.set': { type: 'certificate.set', name: 'n', patch: { chain: 'c', dueMs: 5 } },
  'certificate.delete': { type: 'certificate.delete', name: 'n' },
  'acme.account': { type: 'acme.account', directory: 'd', sealedKey: 'k' },
  'join-token.create': {
    type: 'join-token.create',
    id: 'j',
    sha256: 'h',
    createdBy: 'c',
    createdMs: 1,
    expiresMs: 2,
  },
  'join-token.delete': { type: 'join-token.delete', id: 'j' },
  'join-tokens.delete': { type: 'join-tokens.delete' },
  'admin-token.rotate': {
    type: 'admin-token.rotate',
    id: 'admin:c:2',
    previousId: 'admin:c:1',
    wrapped: 'w',
    atMs: 14,
    graceMs: 0,
  },
  'secrets-key.rotate': { type: 'secrets-key.rotate', generation: 1, wrapped: 'w' },
  'secrets-key.reseal': {
    type: 'secrets-key.reseal',
    generation: 1,
    values: [{ table: 'acme_accounts', key: ['d'], sealed: 'k1.k' }],
  },
  'secrets-key.complete': { type: 'secrets-key.complete', generation: 1 },
  'node.join': { type: 'node.join', ...aJoin('u') },
  'node.update': {
    type: 'node.update',
    id: 1,
    atMs: 5,
    patch: { state: 'draining', name: 'm' },
  },
  'node.remove': { type: 'node.remove', id: 1 },
  'cluster.version': { type: 'cluster.version', version: 3 },
  'cluster.note': { type: 'cluster.note', text: 'n' },
  'trigger.delete': { type: 'trigger.delete', id: 't' },
  'fn.delete': { type: 'fn.delete', id: 'f' },
  'app.delete': { type: 'app.delete', id: 'a' },
}
/** One of each kind, in an order in which they can be applied. */
export const allCommands: readonly Command[] = Object.values(byKind)

export type LoneStore = Store & { readonly state: State }

/** Opens the store of a single-node leader, as a server has it soon after startup. */
export async function openAlone(options: StoreOptions): Promise<LoneStore> {
  const store = await openStore(options)
  await store.start()
  await store.group.read(10_000)
  const propose = async (command: Command) => (await store.state.proposeLocally(command)).outcome
  return { ...store, state: { ...store.state, propose, checkUpgrade: async () => undefined } }
}

/** Runs a fixture, kills it `forMs` after its first output, and returns all its output. */
export async function outputUntilKilled(args: readonly string[], forMs: number): Promise<string> {
  const child = Bun.spawn([process.execPath, ...args], { stdout: 'pipe', stderr: 'inherit' })
  let text = ''
  const decoder = new TextDecoder()
  for await (const chunk of child.stdout) {
    if (text === '') setTimeout(() => child.kill('SIGKILL'), forMs)
    text += decoder.decode(chunk, { stream: true })
  }
  await child.exited
  assert(child.signalCode === 'SIGKILL', 'it is killed, and does not end by itself')
  return text
}
