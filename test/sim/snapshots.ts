/**
 * Simulates snapshot transfers, in slow pieces over links that may be cut meanwhile. A snapshot is
 * on the receiver's disk before its Raft core gets the message. The acknowledgement may be lost.
 */
import type { Message, NodeId } from '../../src/raft/core/types.ts'
import type { MachineImage } from './machine.ts'
import type { SimNet } from './net.ts'
import { Crash, type SimNode } from './node.ts'
import type { Prng } from './prng.ts'
import type { QueueImage } from './queue-medium.ts'
import type { RedisImage } from './redis-medium.ts'
import type { World } from './world.ts'

const resumesMax = 6

export class SnapshotCarrier {
  readonly #world: World
  readonly #prng: Prng
  readonly #net: SimNet
  readonly #nodes: ReadonlyMap<NodeId, SimNode>
  readonly #busy = new Set<string>()
  #count = 0

  constructor(world: World, prng: Prng, net: SimNet, nodes: ReadonlyMap<NodeId, SimNode>) {
    this.#world = world
    this.#prng = prng
    this.#net = net
    this.#nodes = nodes
  }

  send(sender: SimNode, message: Message, done: (isOk: boolean) => void): void {
    const { process, machine } = sender
    if (process === undefined || machine === undefined || process.isOver) return
    const route = `${sender.id}/${message.to}`
    const end = (isOk: boolean) => process.dispatch(() => done(isOk))
    if (this.#busy.has(route)) {
      this.#world.count('branch: second snapshot refused')
      this.#world.after(0, () => end(false))
      return
    }
    const image = machine.inner.image()
    if (image.index < (message.snapshot?.index ?? 0)) {
      this.#world.fail(`a snapshot at ${image.index} is older than what raft promised`)
    }
    this.#world.count('branch: snapshot sent')
    const pieces = this.#prng.between(1, 5)
    const finish = (isOk: boolean) => {
      this.#busy.delete(route)
      end(isOk)
    }
    const begin = (queue?: QueueImage, redis?: RedisImage) => {
      this.#busy.add(route)
      this.#next({
        sender,
        message,
        image,
        queue,
        redis,
        piecesLeft: pieces,
        pieces,
        resumes: 0,
        finish,
      })
    }
    try {
      // The other machines are copied after the state, as in the real code.
      if (sender.redis !== undefined) sender.redis.copy(redis => begin(undefined, redis))
      else if (sender.queue === undefined) begin()
      else sender.queue.copy(begin)
    } catch (error) {
      // The driver would report a simulated crash in the copy's flush as a bug.
      if (!(error instanceof Crash)) throw error
    }
  }

  #next(transfer: Transfer): void {
    const { options } = this.#net
    this.#world.after(this.#prng.exponential(options.snapshotMeanMs / transfer.pieces), () => {
      if (transfer.sender.process?.isOver !== false) return transfer.finish(false)
      const receiver = this.#nodes.get(transfer.message.to)
      if (receiver === undefined || receiver.state === 'gone') return transfer.finish(false)
      const isCut =
        receiver.state !== 'up' ||
        this.#net.isCut(transfer.sender.id, receiver.id) ||
        this.#prng.chance(options.snapshotCut)
      if (!isCut) {
        if (transfer.piecesLeft > 1)
          return this.#next({ ...transfer, piecesLeft: transfer.piecesLeft - 1 })
        return this.#arrive(transfer, receiver)
      }
      if (transfer.resumes === resumesMax) {
        this.#world.count('fault: snapshot given up')
        return transfer.finish(false)
      }
      this.#world.count('branch: snapshot resumed')
      this.#next({ ...transfer, resumes: transfer.resumes + 1 })
    })
  }

  #arrive({ message, image, queue, redis, finish }: Transfer, receiver: SimNode): void {
    this.#count += 1
    const data = `snapshot-${image.index}-${this.#count}`
    receiver.disk.snapshots.set(data, image)
    if (queue !== undefined) receiver.disk.queueSnapshots.set(data, queue)
    receiver.disk.redisSnapshots.set(data, redis)
    const { index, term, confState } = image
    receiver.receive({ ...message, snapshot: { index, term, confState, data } })
    const isAcknowledged = !this.#prng.chance(this.#net.options.snapshotCut / 2)
    if (!isAcknowledged) this.#world.count('fault: arrival of a snapshot not told')
    finish(isAcknowledged)
  }
}

interface Transfer {
  readonly sender: SimNode
  readonly message: Message
  readonly image: MachineImage
  readonly queue: QueueImage | undefined
  readonly redis: RedisImage
  readonly pieces: number
  readonly piecesLeft: number
  readonly resumes: number
  readonly finish: (isOk: boolean) => void
}
