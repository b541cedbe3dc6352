/**
 * One client connection. Commands with keys are collected into a batch for the leader. A command
 * that this node answers waits for the batch before it, so everything takes effect in order.
 */
import { FndError } from '../../base/errors.ts'
import type { Receiver, Transport } from '../../http/server/transport.ts'
import { checkCommand, commandTable, fitsArity } from '../command-table.ts'
import { topicKinds } from '../pubsub/topics.ts'
import { encodeReply, error, ok, push, type Reply, status } from '../reply.ts'
import type { Args, Bytes, Protocol, Session } from '../types.ts'
import { Batch, sizeOf } from './batch.ts'
import {
  arityError,
  type Client,
  type LimitName,
  type LocalCommand,
  type ServerContext,
  subscriptionCount,
} from './client.ts'
import { Output } from './output.ts'
import { type ParseFailure, type ParserLimits, RequestParser } from './parser.ts'
import { localCommands, transactionArities } from './server-commands.ts'

interface Transaction {
  readonly commands: Args[]
  bytes: number
  /** A command was refused, so `EXEC` will run none. */
  isAborted: boolean
}

const anonymousLimits: ParserLimits = { argumentBytes: 2048, requestBytes: 4096 }
/** Reading pauses when this much input waits behind a running command. */
const unreadBytesMax = 1024 * 1024
/** A long pipeline of commands that need no leader gives up the event loop after this many. */
const commandsPerTurn = 4096
const queued = status('QUEUED')
const unqueuedCommands = new Set([...transactionArities.keys(), 'quit', 'reset'])
const limitInError = /^-OOM |FND_REDIS_MAX_(VALUE|SCRIPT_STEPS|SCRIPT_MEMORY)/

export class Connection implements Client, Receiver {
  readonly server: ServerContext
  readonly id: number
  readonly address: string
  readonly openedMs = performance.now()
  readonly library = { name: '', version: '' }
  readonly subscriptions = {
    channel: new Set<Bytes>(),
    pattern: new Set<Bytes>(),
    shard: new Set<Bytes>(),
  }
  appId = ''
  protocol: Protocol = 2
  name = ''
  lastCommand = 'NULL'
  lastCommandMs = this.openedMs
  isBlocked = false
  isClosed = false
  readonly #transport: Transport
  readonly #output: Output
  readonly #parser = new RequestParser(anonymousLimits)
  readonly #limits: ParserLimits
  #session: Session | undefined
  #batch: Batch | undefined
  /** A command that waits for the batch before it. */
  #held: Args | ParseFailure | undefined
  #transaction: Transaction | undefined
  #isWatching = false
  #isBusy = false
  #hasEnded = false

  constructor(server: ServerContext, transport: Transport, id: number, address: string) {
    this.server = server
    this.id = id
    this.address = address
    this.#transport = transport
    this.#output = new Output(transport, () => this.#advance())
    this.#limits = { argumentBytes: server.config.valueBytes, requestBytes: 16 * 2 ** 20 }
    transport.receiver = this
  }

  get queuedCount(): number {
    return this.#transaction?.commands.length ?? -1
  }

  get backlogBytes(): number {
    return this.#output.bytes
  }

  data(bytes: Buffer): void {
    this.lastCommandMs = performance.now()
    this.#parser.feed(bytes.toString('latin1'))
    this.#advance()
  }

  /** What was sent is still answered, but a client that may have left must not take an element. */
  ended(): void {
    this.#hasEnded = true
    if (this.isBlocked) this.close()
    else this.#advance()
  }

  closed(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.server.logOut(this)
  }

  close(last?: Reply): void {
    if (this.isClosed) return
    if (last !== undefined) this.#output.add(encodeReply(last, this.protocol))
    this.closed()
    this.#output.end()
  }

  reply(reply: Reply): void {
    const text = encodeReply(reply, this.protocol)
    if (this.#batch === undefined) this.#output.add(text)
    else this.#batch.addReply(text)
  }

  deliver(items: readonly Bytes[]): void {
    const output = this.#output
    const { backlogBytes } = this.server.config
    if (output.bytes > backlogBytes) output.flush()
    if (output.bytes > backlogBytes) {
      this.server.countLimit('backlog')
      output.discard()
      const advice = 'read faster, or raise FND_REDIS_MAX_BACKLOG'
      return this.close(error(`ERR over ${backlogBytes} bytes of messages are unread; ${advice}`))
    }
    output.add(encodeReply(push(items), this.protocol))
    output.flushSoon()
  }

  resetState(): void {
    for (const kind of topicKinds) {
      for (const name of this.subscriptions[kind]) {
        this.server.pubsub.setSubscribed(this.appId, kind, name, this, false)
      }
      this.subscriptions[kind].clear()
    }
    this.#session?.close()
    this.#session = undefined
    this.#transaction = undefined
    this.#isWatching = false
  }

  /** Runs commands until one must be waited for, the input ends, or the client reads too little. */
  #advance(): void {
    const { backlogBytes, pipelineDepth } = this.server.config
    let needsInput = false
    for (let count = 0; !this.#isBusy && !this.isClosed; count++) {
      if (this.#output.bytes > backlogBytes) this.#output.flush()
      if (this.#output.bytes > backlogBytes || this.#batch?.isFull(pipelineDepth)) break
      if (count >= commandsPerTurn && this.#batch === undefined) {
        this.#await(new Promise(resolve => setImmediate(resolve)))
        break
      }
      this.#parser.limits = this.appId === '' ? anonymousLimits : this.#limits
      const next = this.#held ?? this.#parser.next()
      needsInput = next === undefined
      if (next === undefined) break
      this.#held = ('failure' in next ? this.#refuseInput(next) : this.#run(next))
        ? undefined
        : next
      if (this.#held !== undefined) break
    }
    if (this.isClosed) return
    if (this.#batch !== undefined) this.#sendBatch()
    this.#output.flush()
    if (needsInput && this.#hasEnded && !this.#isBusy) return this.close()
    const unreadMax = this.appId === '' ? anonymousLimits.requestBytes : unreadBytesMax
    if (!needsInput && this.#parser.unreadBytes > unreadMax) this.#transport.pause()
    else this.#transport.resume()
  }

  /** Returns false if the batch must be answered first. */
  #refuseInput(input: ParseFailure): boolean {
    if (input.failure === 'malformed' || this.appId === '') {
      if (this.#batch !== undefined) return false
      const reason = 'reason' in input ? input.reason : 'unauthenticated bulk length'
      this.close(error(`ERR Protocol error: ${reason}`))
      return true
    }
    this.server.countLimit('value')
    const { argumentBytes, requestBytes } = this.#limits
    const text =
      input.failure === 'argument-too-large'
        ? `an argument is larger than ${argumentBytes} bytes; raise FND_REDIS_MAX_VALUE`
        : `the command is larger than ${requestBytes} bytes; split it`
    return this.#refuse(error(`ERR ${text}`))
  }

  #refuse(reply: Reply): true {
    if (this.#transaction !== undefined) this.#transaction.isAborted = true
    this.reply(reply)
    return true
  }

  /** Returns false if the batch must be answered first. */
  #run(args: Args): boolean {
    const name = (args[0] ?? '').toLowerCase()
    const local = localCommands.get(name)
    const refusal = this.#check(name, local, args)
    if (refusal !== undefined) return this.#refuse(refusal)
    const transaction = this.#transaction
    if (transaction !== undefined && !unqueuedCommands.has(name)) this.#queue(transaction, args)
    else if (local !== undefined) {
      if (this.#batch !== undefined) return false
      this.#runLocally(local, args)
    } else if (transactionArities.has(name)) {
      if (!this.#controlTransaction(name, args)) return false
    } else if (mayBlock(name, args)) {
      if (this.#batch !== undefined) return false
      this.#runBlocking(args)
    } else this.#addToBatch(args)
    this.lastCommand = name
    this.server.countCommand()
    return true
  }

  #check(name: string, local: LocalCommand | undefined, args: Args): Reply | undefined {
    if (this.appId === '' && !local?.flags?.includes('open')) {
      return error('NOAUTH Authentication required.')
    }
    const arity = local?.arity ?? transactionArities.get(name) ?? commandTable.get(name)?.arity
    if (arity === undefined) return checkCommand(args)
    if (!fitsArity(arity, args.length)) return arityError(name)
    if (this.#transaction !== undefined && local?.flags?.includes('no-multi')) {
      return error('ERR Command not allowed inside a transaction')
    }
    if (this.protocol === 3 || subscriptionCount(this) === 0) return undefined
    if (local?.flags?.includes('subscribed')) return undefined
    const allowed = '(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET'
    return error(`ERR Can't execute '${name}': only ${allowed} are allowed in this context`)
  }

  #runLocally(command: LocalCommand, args: Args): void {
    const result = command.run(this, args)
    if (!(result instanceof Promise)) return result === undefined ? undefined : this.reply(result)
    this.#output.isHeld = true
    this.#await(
      result.then(reply => {
        this.#output.isHeld = false
        if (reply !== undefined) this.reply(reply)
      }),
    )
  }

  #runBlocking(args: Args): void {
    if (this.#hasEnded) return this.close()
    this.isBlocked = true
    this.#addToBatch(args)
    this.#sendBatch()
  }

  #addToBatch(command: Args, isSilent = false): void {
    this.#batch ??= new Batch()
    this.#batch.add({ command }, sizeOf(command), isSilent)
  }

  #queue(transaction: Transaction, args: Args): void {
    const { pipelineDepth } = this.server.config
    const { requestBytes } = this.#limits
    if (transaction.isAborted) return this.reply(queued)
    transaction.bytes += sizeOf(args)
    if (transaction.commands.push(args) <= pipelineDepth && transaction.bytes <= requestBytes) {
      return this.reply(queued)
    }
    this.server.countLimit('pipeline')
    const limits = `${pipelineDepth} commands (FND_REDIS_MAX_PIPELINE) and ${requestBytes} bytes`
    this.#refuse(error(`ERR a transaction can have at most ${limits}; split it`))
  }

  /** Runs `MULTI`, `EXEC`, `DISCARD` or `WATCH`. Returns false if the batch must go first. */
  #controlTransaction(name: string, args: Args): boolean {
    const transaction = this.#transaction
    if (transaction === undefined) {
      if (name === 'watch') {
        this.#isWatching = true
        this.#addToBatch(args)
      } else if (name === 'multi') {
        this.#transaction = { commands: [], bytes: 0, isAborted: false }
        this.reply(ok)
      } else this.reply(error(`ERR ${name.toUpperCase()} without MULTI`))
      return true
    }
    if (name === 'multi') this.reply(error('ERR MULTI calls can not be nested'))
    else if (name === 'watch') this.reply(error('ERR WATCH inside MULTI is not allowed'))
    else return this.#endTransaction(transaction, name === 'exec')
    return true
  }

  #endTransaction({ commands, bytes, isAborted }: Transaction, isExec: boolean): boolean {
    if (!isExec || isAborted) {
      if (this.#isWatching) this.#addToBatch(['unwatch'], true)
      this.reply(isExec ? error('EXECABORT Transaction discarded because of previous errors.') : ok)
    } else if (commands.every(isForLeader)) {
      this.#batch ??= new Batch()
      this.#batch.add({ transaction: commands }, bytes)
    } else if (this.#batch === undefined) this.#await(this.#runMixedTransaction(commands))
    else return false
    this.#transaction = undefined
    this.#isWatching = false
    return true
  }

  /** The leader echoes a marker in place of a command such as `INFO`, which then runs here. */
  async #runMixedTransaction(commands: readonly Args[]): Promise<void> {
    const marker = crypto.randomUUID()
    const transaction = commands.map(args => (isForLeader(args) ? args : ['echo', marker]))
    const local = commands.filter(args => !isForLeader(args))
    this.#session ??= this.server.session(this.appId)
    const [reply = ''] = await this.#session.execute([{ transaction }], this.protocol)
    let [text = '', ...rest] = reply.split(encodeReply(marker, 2))
    for (const [at, part] of rest.entries()) {
      if (this.isClosed) return
      const args = local[at] ?? []
      const own = await localCommands.get(args[0]?.toLowerCase() ?? '')?.run(this, args)
      text += encodeReply(own ?? null, this.protocol) + part
    }
    this.#output.add(text)
  }

  #sendBatch(): void {
    const batch = this.#batch
    if (batch === undefined) return
    this.#batch = undefined
    this.#isBusy = true
    this.#session ??= this.server.session(this.appId)
    this.#session.execute(batch.requests, this.protocol).then(replies => {
      for (const reply of replies) if (reply[0] === '-') this.#countLimitIn(reply)
      this.#output.add(batch.join(replies))
      this.#resume()
    }, this.#fail)
  }

  #countLimitIn(reply: Bytes): void {
    const match = limitInError.exec(reply)
    if (match !== null) this.server.countLimit((match[1]?.toLowerCase() ?? 'bytes') as LimitName)
  }

  #await(work: Promise<unknown>): void {
    this.#isBusy = true
    work.then(this.#resume, this.#fail)
  }

  readonly #resume = (): void => {
    this.#isBusy = false
    this.isBlocked = false
    this.#advance()
  }

  /** An error reply would claim that the command had no effect, which is not known. */
  readonly #fail = (cause: unknown): void => {
    if (!this.isClosed && !(cause instanceof FndError)) this.server.onError(cause)
    this.close()
  }
}

function mayBlock(name: string, args: Args): boolean {
  if (!commandTable.get(name)?.flags.includes('blocking')) return false
  return !name.startsWith('xread') || args.some(arg => /^block$/i.test(arg))
}

function isForLeader([name = '']: Args): boolean {
  // The leader's `INFO` has only the keyspace.
  return commandTable.has(name.toLowerCase()) && name.toLowerCase() !== 'info'
}
