/**
 * Copies keys so that each appears whole or not at all. A small key takes one `RESTORE`. A large
 * one is built under a temporary name, read again to see that it has not changed, and renamed.
 */
import { CliError } from '../../../base/cli-error.ts'
import { encodePayload } from '../../../redis/dump/payload.ts'
import type { Args } from '../../../redis/types.ts'
import type { Bytes } from '../../../store/redis/codec.ts'
import { addToDigest, buildCommands, type LargeKey } from './large-keys.ts'
import { ErrorReply, numberOf, type Reply, type Send, textOf } from './resp.ts'
import { isKeyType, lengthCommands, readSmallKeys, type SmallKey } from './small-keys.ts'
import { type Dump, KeyFailure, type Source, sizeOf } from './source.ts'

export interface CopyOptions {
  readonly source: Source
  /** A file, which takes every command, gives no replies. */
  readonly target: Send
  /** What to do with a key that the target has. */
  readonly existing: 'refuse' | 'keep' | 'replace'
  /** Ends the copy at its next step. */
  readonly signal: AbortSignal
  readonly onFailure: (key: Bytes, reason: string) => void
  readonly onProgress: (counts: Readonly<Counts>) => void
}

export interface Counts {
  copied: number
  /** The number of copied keys that replaced an existing key. */
  replaced: number
  kept: number
  /** Keys that expired or were deleted in the source before they were read. */
  vanished: number
  failed: number
}

export function noCounts(): Counts {
  return { copied: 0, replaced: 0, kept: 0, vanished: 0, failed: 0 }
}

const attemptsMax = 3
export const temporaryPrefix = 'fnd-copy:'
export const batchBytes = 192 * 1024
/** Older releases of fnd take no larger payload by default. */
const payloadBytesMax = 2 ** 20
/** A copy that is killed leaves its temporary key behind for this long. */
const temporaryLifeMs = 30 * 60_000

/** The length is checked because the loading of a file goes on after an error. */
export const renameScript = `local copy, key = KEYS[1], KEYS[2]
local lengthCommand, length, deadline, existing = unpack(ARGV)
local problem
if redis.call(lengthCommand, copy) ~= tonumber(length) then
  problem = 'ERR the copy is incomplete: '
elseif existing ~= 'replace' and redis.call('EXISTS', key) == 1 then
  problem = 'BUSYKEY the key exists: '
end
if problem then
  redis.call('UNLINK', copy)
  return redis.error_reply(problem .. key)
end
redis.call('RENAME', copy, key)
if deadline == '0' then return redis.call('PERSIST', key) end
return redis.call('PEXPIREAT', key, deadline)`

export async function findExisting(target: Send, keys: Args): Promise<Bytes[]> {
  const replies = await target(keys.map(key => ['EXISTS', key]))
  return keys.filter((_, at) => numberOf(replies[at]) === 1)
}

export function failIfFull(replies: readonly Reply[]): void {
  const errors = replies.filter(reply => reply instanceof ErrorReply)
  const refusal = errors.find(({ message }) => message.startsWith('OOM'))
  if (refusal === undefined) return
  if (!refusal.message.includes('maxmemory')) throw new CliError('failed', refusal.message)
  throw new CliError('failed', "the app's Redis is full", {
    hint: 'raise FND_REDIS_MAX_BYTES on all nodes, or copy fewer keys with --match',
  })
}

function dumpsOf(group: readonly SmallKey[]): Dump[] {
  return group
    .map(({ key, deadline, value }): Dump => [key, String(deadline), encodePayload(value)])
    .filter(([, , payload]) => payload.length <= payloadBytesMax)
}

export class Copier {
  readonly counts: Counts
  readonly #options: CopyOptions
  /** The keys of the current page that the target had. */
  #existing = new Set<Bytes>()

  constructor(options: CopyOptions, counts = noCounts()) {
    this.counts = counts
    this.#options = options
  }

  async run(): Promise<void> {
    const { source, target, existing } = this.#options
    for await (const { keys: page, dumps } of source.pages()) {
      if (existing !== 'refuse') this.#existing = new Set(await findExisting(target, page))
      const left = new Set(page.filter(key => existing !== 'keep' || !this.#existing.has(key)))
      this.counts.kept += page.length - left.size
      const wanted = dumps.filter(([key]) => left.has(key))
      for (const key of await this.#restore(wanted)) left.delete(key)
      for await (const group of readSmallKeys(source, [...left])) {
        for (const key of await this.#restore(dumpsOf(group))) left.delete(key)
      }
      for (const key of left) await this.#copyAlone(key)
    }
  }

  #step(): void {
    this.#options.signal.throwIfAborted()
    this.#options.onProgress(this.counts)
  }

  #countCopy(key: Bytes): void {
    this.counts.copied++
    if (this.#existing.has(key)) this.counts.replaced++
  }

  /** Returns the keys that the target has taken. */
  async #restore(dumps: readonly Dump[]): Promise<Bytes[]> {
    this.#step()
    const { target, existing } = this.#options
    const flags = existing === 'replace' ? ['ABSTTL', 'REPLACE'] : ['ABSTTL']
    const replies = await target(dumps.map(dump => ['RESTORE', ...dump, ...flags]))
    const taken = dumps.flatMap(([key], at) => (replies[at] instanceof ErrorReply ? [] : key))
    for (const key of taken) this.#countCopy(key)
    failIfFull(replies)
    return taken
  }

  /** An error reply is a reason to try again, since the key may have changed between two reads. */
  async #copyAlone(key: Bytes): Promise<void> {
    let reason = 'it kept changing while it was read; stop the programs that write to it'
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      try {
        if (await this.#attempt(key)) return
      } catch (cause) {
        if (!(cause instanceof KeyFailure || cause instanceof ErrorReply)) throw cause
        reason = cause.message
        if (cause instanceof KeyFailure || /^(BUSYKEY|NOPERM)/.test(reason)) break
      }
    }
    if (reason.startsWith('BUSYKEY')) {
      if (this.#options.existing === 'keep') {
        this.counts.kept++
        return
      }
      reason = 'the app has created a key of this name meanwhile'
    }
    this.counts.failed++
    this.#options.onFailure(key, reason)
  }

  /** Returns false if the key has changed meanwhile. */
  async #attempt(key: Bytes): Promise<boolean> {
    this.#step()
    const { source, target } = this.#options
    const type = textOf(await source.call('TYPE', key))
    if (type === 'none') {
      this.counts.vanished++
      return true
    }
    if (!isKeyType(type)) throw new KeyFailure(`fnd does not have its type, ${type}`)
    const length = numberOf(await source.call(lengthCommands[type], key))
    const large = { key, type, length, copy: temporaryPrefix + crypto.randomUUID() }
    let isRenamed = false
    try {
      const isSame = (await this.#build(large)) === (await this.#readDigest(large))
      isRenamed = isSame && (await this.#rename(large))
      return isRenamed
    } finally {
      // If this fails too, the first error matters more, and the temporary key expires.
      if (!isRenamed) await target([['UNLINK', large.copy]]).catch(() => undefined)
    }
  }

  /** Returns the digest of what was written. */
  async #build(large: LargeKey): Promise<bigint> {
    const batch: Args[] = []
    const flush = () =>
      this.#write([...batch.splice(0), ['PEXPIRE', large.copy, String(temporaryLifeMs)]])
    let digest = 0n
    let bytes = 0
    for await (const command of buildCommands(this.#options.source, large)) {
      digest = addToDigest(digest, large.type, command)
      if (bytes > 0 && bytes + sizeOf(command) > batchBytes) {
        await flush()
        bytes = 0
      }
      batch.push(command)
      bytes += sizeOf(command)
    }
    await flush()
    return digest
  }

  async #readDigest(large: LargeKey): Promise<bigint> {
    let digest = 0n
    for await (const command of buildCommands(this.#options.source, large)) {
      this.#options.signal.throwIfAborted()
      digest = addToDigest(digest, large.type, command)
    }
    return digest
  }

  /** Returns false if the key has another length by now, or is gone. */
  async #rename({ key, type, length, copy }: LargeKey): Promise<boolean> {
    const { source, existing } = this.#options
    const lengthCommand = lengthCommands[type]
    const [lengthNow, time] = await source.send([[lengthCommand, key], source.deadlineCommand(key)])
    const deadline = source.deadlineOf(time)
    if (deadline === undefined || numberOf(lengthNow) !== length) return false
    const args = [lengthCommand, String(length), String(deadline), existing]
    await this.#write([['EVAL', renameScript, '2', copy, key, ...args]])
    this.#countCopy(key)
    return true
  }

  async #write(commands: readonly Args[]): Promise<void> {
    this.#step()
    const replies = await this.#options.target(commands)
    failIfFull(replies)
    for (const reply of replies) if (reply instanceof ErrorReply) throw reply
  }
}
