/** What users and operators ask of the control plane. Each request goes to one node. */

import { assert, FndError } from '../../../src/base/errors.ts'
import { sleep } from '../../../src/base/time/wait.ts'
import { ownerOf } from '../../../src/keys/reseal.ts'
import type { Annotations } from '../../../src/model/objects.ts'
import type { Command } from '../../../src/store/state/commands.ts'
import { mapSealed } from '../../../src/store/state/kinds/secrets/sealed-commands.ts'
import { ownerOfSecret } from '../../../src/store/state/kinds/secrets/secrets.ts'
import { rolloutsSince } from '../../../src/store/state/kinds/versions/rollouts.ts'
import { aFn, allCommands } from '../../store/sample.ts'
import type { Prng } from '../prng.ts'
import { noChunks } from './host.ts'
import { newestSetting } from './oracle.ts'
import type { ControlWorld, Plane } from './plane.ts'

export const serviceApp = 'services'
export const serviceIds = ['s1', 's2'] as const
export const plaintext = 'secret'

/** The parts under test make these kinds of commands themselves. */
const ownKinds = /^(node|secrets-key|admin-token)\.|^cluster\.version/
/** These succeed only during the rollout that the sample of `secrets.update` begins. */
const duringRollout = allCommands.filter(({ type }) => /^rollout\.|^fn\.restart/.test(type))
const samples = allCommands
  .filter(one => !ownKinds.test(one.type) && !duringRollout.includes(one))
  .flatMap(one => (one.type === 'secrets.update' ? [one, ...duringRollout] : one))

export class ControlClients {
  readonly #shared: ControlWorld
  readonly #prng: Prng
  #samples = 0
  #names = 0
  #settingChanges = 0

  constructor(shared: ControlWorld) {
    this.#shared = shared
    this.#prng = shared.cluster.world.prng.fork()
  }

  /** Goes through the kinds of commands in an order in which most succeed. */
  async sendSample({ state, keys, replicator }: Plane): Promise<void> {
    const sample = samples[this.#samples++ % samples.length]
    assert(sample !== undefined, 'there are samples')
    const command =
      mapSealed(sample, value => keys.secrets.seal(plaintext, ownerOf(value))) ?? sample
    // Only this node has these bundles, so the leader must copy them before it proposes.
    for (const { bundle } of command.type === 'files.set' ? command.sources : [])
      await replicator.kind.store(bundle, { bytes: 0, chunks: noChunks() })
    const rollout = { id: 'r', atMs: 1, fnIds: ['f'] }
    const hasRollout = command.type === 'secrets.update' && state.clusterVersion() >= rolloutsSince
    await state.propose(hasRollout ? { ...command, rollout } : command)
  }

  async setSecret({ state, keys }: Plane): Promise<void> {
    const scope = { appId: serviceApp, fnId: '' }
    const name = this.#prng.pick(['A', 'B', 'C'])
    const set = { [name]: keys.secrets.seal(plaintext, ownerOfSecret(scope, name)) }
    await state.propose({ type: 'secrets.update', ...scope, atMs: 1, set, unset: [] })
  }

  async deploy({ state, replicator, clock }: Plane): Promise<void> {
    const hash = `sha256-${++this.#names}`
    await replicator.kind.store(hash, { bytes: 0, chunks: noChunks() })
    await replicator.replicate(hash)
    // The voters may change during the trial start.
    await sleep(clock, this.#prng.exponential(2000))
    const id = this.#prng.pick(serviceIds)
    const patch = { image: `bundle:${hash}` }
    await state.propose(
      state.fn(id) === undefined
        ? { type: 'fn.create', fn: aFn(id, serviceApp, patch) }
        : { type: 'fn.deploy', id, atMs: 1, patch, percent: 100 },
    )
  }

  async changeSetting({ state }: Plane): Promise<void> {
    const annotations = this.#prng.pick<Annotations>([
      { 'fnd.io/always-on': 'true' },
      { 'fnd.io/processes': `"worker=${this.#prng.between(1, 4)}"` },
    ])
    const id = this.#prng.pick(serviceIds)
    // Every other change also has a setting of the newest version, which the gate must hold back.
    const newest =
      ++this.#settingChanges % 2 === 0 ? { [newestSetting.name]: newestSetting.value } : {}
    const patch = { annotations: { ...annotations, ...newest } }
    await state.propose({ type: 'fn.update', id, atMs: 1, patch })
  }

  async rotateSecretsKey(plane: Plane): Promise<void> {
    await plane.rotation.rotateSecretsKey(false, proposerOf(plane)).catch(error => {
      if (error.code === 'secrets-unreadable-here') this.#shared.cluster.world.fail(error.message)
      throw error
    })
  }

  async rotateAdminToken(plane: Plane): Promise<void> {
    const { planes, cluster } = this.#shared
    const old = plane.keys.adminTokens.current.text
    const running = plane.state.nodes().flatMap(({ id }) => planes.get(id) ?? [])
    const text = `${++this.#names}`.padStart(64, 'a')
    const { pendingNodes } = await plane.rotation.rotateAdminToken(text, 0, proposerOf(plane))
    for (const { nodeId, process, keys } of running) {
      if (process.isOver || pendingNodes.includes(nodeId) || !plane.state.node(nodeId)) continue
      if (keys.adminTokens.find(old) !== undefined) {
        cluster.world.fail(`node ${nodeId} confirmed a rotation, but accepts the old admin token`)
      }
    }
  }

  /** Drains a node, which the autopilot then replaces as a voter, or ends a drain. */
  async drainOrUndrain({ state, members }: Plane): Promise<void> {
    const drained = state.nodes().find(row => row.state === 'draining')
    if (drained !== undefined) await members.undrain(drained.id)
    else await members.drain(this.#prng.pick(state.nodes())?.id ?? 1)
  }
}

function proposerOf({ state }: Plane): (command: Command) => Promise<void> {
  return async command => {
    const outcome = await state.propose(command)
    if (!outcome.ok) throw new FndError(outcome.code)
  }
}
