/**
 * One client connection. Commands with keys go to its session in batches, several at a time. Any
 * other command waits for the batches before it, so everything takes effect in order.
 */

import { buffers } from '../../base/buffers.ts'
import { FndError } from '../../base/errors.ts'
import { free } from '../../http/relay.ts'
import type { Receiver, Transport } from '../../http/server/transport.ts'
import { isBlocking, nameOf } from '../command-table.ts'
import type { Message } from '../pubsub/topics.ts'
import { encodeReply, error, ok, type Reply, status } from '../reply.ts'
import { requestBytesMax, restoreBytesMax } from '../sizes.ts'
import type { Args, Protocol, Session } from '../types.ts'
import type { AppBuffers, Holder } from './buffers.ts'
import type { Client, LocalCommand, ServerContext } from './client.ts'
import { Output, type OutputOwner } from './output.ts'
import { type ParseFailure, type ParserLimits, RequestParser } from './parser.ts'
import { Pipeline, sizeOf } from './pipeline.ts'
import { ReadAhead } from './read-ahead.ts'
import { countLimitIn, refusalOf, tooLargeError } from './refusal.ts'
import { Selection } from './selection.ts'
import { localCommands, transactionArities } from './server-commands.ts'
import { Subscriptions } from './subscriptions.ts'
import {
  fitsSizeLimit,
  isMixed,
  runMixedTransaction,
  type Transaction,
  WatchedKeys,
} from './transactions.ts'
import { WriteGate } from './write-gate.ts'

const anonymousLimits: ParserLimits = { argumentBytes: 2048, requestBytes: 4096 }
/** Reading pauses when this much input waits behind a running command. */
const unreadBytesMax = 1024 * 1024
/** The same while the app's buffers are crowded. A blocked client must still be seen to leave. */
const crowdedBytesMax = 16 * 1024
const queued = status('QUEUED')
const unqueuedCommands = new Set([...transactionArities.keys(), 'quit', 'reset'])

export class Connection implements Client, Receiver, Holder, OutputOwner {
  readonly server: ServerContext
  readonly id: number
  readonly address: string
  readonly openedMs = performance.now()
  readonly library = { name: '', version: '' }
  readonly selection: Selection
  subscriptions: Subscriptions
  /** As charged to the app's buffers. */
  inputBytes = 0
  appId = ''
  protocol: Protocol = 2
  name = ''
  lastCommand = 'NULL'
  lastCommandMs = this.openedMs
  isBlocked = false
  isClosed = false
  readonly #transport: Transport
  readonly #output: Output
  readonly #readAhead: ReadAhead
  readonly #parser = new RequestParser(anonymousLimits)
  readonly #limits: ParserLimits
  #session: Session | undefined
  /** The buffers of the app that the connection last authenticated for. */
  #buffers: AppBuffers
  readonly #pipeline = new Pipeline()
  readonly #gate = new WriteGate(() => this.#wake())
  /** The batches and other work that the connection has yet to resume from. */
  #runningCount = 0
  /** The size of a command that runs outside the pipeline. */
  #runningBytes = 0
  /** A command that waits for the batch before it. */
  #held: Args | ParseFailure | undefined
  #transaction: Transaction | undefined
  readonly #watched = new WatchedKeys()
  /** A command runs that no other may run beside. */
  #isBusy = false
  /** A task that continues the connection waits for its slice. */
  #isDue = false
  #isBacklogged = false
  #hasEnded = false

  constructor(server: ServerContext, transport: Transport, id: number, address: string) {
    this.server = server
    this.id = id
    this.address = address
    this.#transport = transport
    this.selection = new Selection(server)
    this.subscriptions = new Subscriptions(server.pubsub, this)
    this.#buffers = server.buffers.of('')
    this.#output = new Output(transport, server.share, this.#buffers, this)
    this.#readAhead = new ReadAhead(transport, this.#output, () => this.#wake())
    this.#limits = {
      argumentBytes: server.config.valueBytes,
      requestBytes: requestBytesMax,
      restoreBytes: restoreBytesMax,
    }
    this.#buffers.holders.add(this)
    transport.receiver = this
  }

  get queuedCount(): number {
    return this.#transaction?.commands.length ?? -1
  }

  get backlogBytes(): number {
    return this.#output.bytes
  }

  get stalledMs(): number {
    return this.#output.stalledMs
  }

  get #isIdle(): boolean {
    return this.#runningCount === 0 && this.#pipeline.isEmpty
  }

  data(bytes: Buffer): void {
    if (this.isClosed) return
    try {
      this.lastCommandMs = performance.now()
      this.#parser.feed(bytes.toString('latin1'))
      free(bytes)
      this.#wake()
      if (this.#isDue) this.#regulateInput(false)
    } catch (cause) {
      this.fail(cause)
    }
  }

  /** What was sent is still answered, but a client that may have left must not take an element. */
  ended(): void {
    this.#hasEnded = true
    if (this.isBlocked) this.close()
    else this.#wake()
  }

  drained(): void {
    if (this.#isBacklogged) this.#wake()
    this.#buffers.settle()
  }

  closed(): void {
    this.#contain(() => this.#logOut())
    this.#contain(() => this.#output.release())
    this.#buffers.holders.delete(this)
  }

  close(last?: Reply): void {
    if (this.isClosed) return
    this.#contain(() => {
      if (last !== undefined) this.#output.add(encodeReply(last, this.protocol))
      this.#logOut()
      this.#output.end()
      // A client may read only once it has sent everything. The rest of its input is dropped.
      this.#transport.resume()
    })
  }

  evict(reason: string): void {
    this.server.countLimit('buffers')
    // Otherwise the client would take the error for the reply to a command that may have run.
    if (this.#runningCount === 0 && this.#output.bytes === 0) {
      this.close(error(`ERR the connection was closed because ${reason}`))
    } else this.#destroy()
  }

  /** An error reply would claim that the command had no effect, which is not known. */
  readonly fail = (cause: unknown): void => {
    if (cause instanceof FndError) return this.close()
    this.server.onFault(cause, 'Redis connection', this.#buffers.appId || undefined)
    this.#destroy()
  }

  reply(reply: Reply): void {
    this.#pipeline.addReply(encodeReply(reply, this.protocol), this.#output)
  }

  deliver(message: Message): void {
    const output = this.#output
    const { backlogBytes } = this.server.config
    try {
      if (output.bytes > backlogBytes) output.flush()
      if (output.bytes > backlogBytes) {
        this.server.countLimit('backlog')
        output.truncate()
        const advice = 'read faster, or raise FND_REDIS_MAX_BACKLOG'
        return this.close(error(`ERR over ${backlogBytes} bytes of messages are unread; ${advice}`))
      }
      output.addShared(message.encode(this.protocol))
      output.flushSoon()
      this.#buffers.settle()
    } catch (cause) {
      this.fail(cause)
    }
  }

  resetState(): void {
    const { appId, subscriptions, server } = this
    const session = this.#session
    this.#session = undefined
    this.#transaction = undefined
    this.#watched.clear()
    if (subscriptions.size > 0) {
      this.subscriptions = new Subscriptions(server.pubsub, this)
      const report = (cause: unknown) => server.onFault(cause, 'Redis pub/sub', appId)
      server.share.start(appId, 'Redis pub/sub', subscriptions.end(appId, report))
    }
    session?.close()
  }

  #contain(run: () => void): void {
    try {
      run()
    } catch (cause) {
      this.server.onFault(cause, 'Redis connection', this.#buffers.appId || undefined)
      this.#transport.destroy()
    }
  }

  #destroy(): void {
    this.closed()
    this.#transport.destroy()
  }

  #logOut(): void {
    if (this.isClosed) return
    this.isClosed = true
    this.#held = undefined
    this.#pipeline.clear()
    this.#gate.endAll()
    this.#chargeInput(0)
    this.server.logOut(this)
    this.#parser.clear()
  }

  #wake(): void {
    if (this.#isDue || this.isClosed) return
    this.#isDue = true
    this.server.share.run(this.appId, this.#step)
  }

  readonly #step = (): void => {
    this.#isDue = false
    try {
      this.#advance()
    } catch (cause) {
      this.fail(cause)
    }
  }

  /** Runs commands until one must be waited for, the input ends, or the client reads too little. */
  #advance(): void {
    const { config, share } = this.server
    let needsInput = false
    while (!this.#isBusy && !this.isClosed) {
      if (this.#output.bytes > config.backlogBytes) this.#output.flush()
      this.#isBacklogged = this.#output.bytes > config.backlogBytes
      if (this.#isBacklogged || this.#pipeline.isFull(config.pipelineDepth)) break
      this.#parser.limits = this.appId === '' ? anonymousLimits : this.#limits
      const next = this.#held ?? this.#parser.next()
      needsInput = next === undefined
      if (next === undefined) break
      this.#held = ('failure' in next ? this.#refuseInput(next) : this.#run(next))
        ? undefined
        : next
      if (this.#held !== undefined) break
      // A batch fills quickly, and the connection then waits for the leader anyway.
      if (!this.#pipeline.hasUnsent && this.#parser.unreadBytes > 0 && share.isOver) {
        this.#wake()
        break
      }
    }
    if (this.isClosed) return
    if (!this.#isBacklogged && !this.#isBusy && this.#sendBatch()) {
      // The batch was answered at once, so no later reply will continue the connection.
      if (!needsInput || this.#pipeline.hasUnsent) this.#wake()
      // Writing to all sockets after reading them all wakes their clients less often.
      this.#output.flushSoon()
    } else this.#output.flush()
    if (needsInput && this.#hasEnded && this.#isIdle) this.close()
    else this.#regulateInput(needsInput)
  }

  /** Stops reading while too much input waits, and accounts for what the connection holds. */
  #regulateInput(needsInput: boolean): void {
    if (this.isClosed) return
    if (this.appId !== this.#buffers.appId && this.appId !== '') this.#moveBuffers()
    const readAhead = this.#buffers.isCrowded ? crowdedBytesMax : unreadBytesMax
    const unreadMax = this.appId === '' ? anonymousLimits.requestBytes : readAhead
    const unreadBytes = needsInput ? 0 : this.#parser.unreadBytes
    const isOutputFull = this.appId !== '' && (this.#isBacklogged || !this.#buffers.hasRoom)
    if (needsInput) this.#readAhead.awaitRest(this.#buffers, this.#parser.heldBytes)
    else this.#readAhead.regulate(unreadBytes > unreadMax, isOutputFull)
    const pipelineMax = unreadBytesMax + Math.floor(buffers.appBytesMax / 2)
    const isStuck = this.#isBacklogged && this.#runningCount === 0
    if (unreadBytes > pipelineMax && isStuck) return this.#refusePipeline(pipelineMax)
    const held = this.#held === undefined || 'failure' in this.#held ? 0 : sizeOf(this.#held)
    const commands = held + this.#pipeline.bytes + (this.#transaction?.bytes ?? 0)
    const kept = this.#runningBytes + this.#watched.bytes + this.subscriptions.bytes
    this.#chargeInput(this.#parser.heldBytes + commands + kept)
    this.#buffers.settle()
  }

  /** No command is running, so the error is the reply to the first one that has not run. */
  #refusePipeline(bytes: number): void {
    this.server.countLimit('pipeline')
    const what = `over ${bytes} bytes of commands waited behind unread replies, and did not run`
    this.close(error(`ERR ${what}; send shorter pipelines, or raise FND_MAX_BUFFERS`))
  }

  #chargeInput(bytes: number): void {
    this.#buffers.chargeInput(bytes - this.inputBytes)
    this.inputBytes = bytes
  }

  #moveBuffers(): void {
    this.#chargeInput(0)
    this.#buffers.holders.delete(this)
    this.#buffers = this.server.buffers.of(this.appId)
    this.#buffers.holders.add(this)
    this.#output.moveTo(this.#buffers)
  }

  /** Returns false if the batch must be answered first. */
  #refuseInput(input: ParseFailure): boolean {
    if (input.failure === 'malformed' || this.appId === '') {
      if (!this.#isIdle) return false
      const reason = 'reason' in input ? input.reason : 'unauthenticated bulk length'
      this.close(error(`ERR Protocol error: ${reason}`))
      return true
    }
    this.server.countLimit('value')
    return this.#refuse(tooLargeError(input.failure, this.#limits))
  }

  #refuse(reply: Reply): true {
    if (this.#transaction !== undefined) this.#transaction.isAborted = true
    this.reply(reply)
    return true
  }

  /** Returns false if the batch must be answered first. */
  #run(args: Args): boolean {
    const name = nameOf(args)
    const local = localCommands.get(name)
    const refusal = refusalOf(this, name, local, args)
    if (refusal !== undefined) return this.#refuse(refusal)
    const transaction = this.#transaction
    if (transaction !== undefined && !unqueuedCommands.has(name)) this.#queue(transaction, args)
    else if (local !== undefined) {
      if (!this.#isIdle) return false
      this.#runLocally(local, args)
    } else if (transactionArities.has(name)) {
      if (!this.#controlTransaction(name, args)) return false
    } else if (isBlocking(name, args)) {
      if (!this.#isIdle) return false
      this.#runBlocking(args)
    } else {
      if (name === 'unwatch') this.#watched.clear()
      this.#addToBatch(args)
    }
    this.lastCommand = name
    this.server.countCommand(this.appId)
    return true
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
      sizeOf(args),
    )
  }

  #runBlocking(args: Args): void {
    if (this.#hasEnded) return this.close()
    this.isBlocked = true
    this.#addToBatch(args)
    this.#sendBatch()
    this.#isBusy = true
  }

  #addToBatch(command: Args): void {
    this.#pipeline.add({ command, database: this.selection.use() }, sizeOf(command))
  }

  #queue(transaction: Transaction, args: Args): void {
    const { pipelineDepth } = this.server.config
    const { requestBytes } = this.#limits
    if (transaction.isAborted) return this.reply(queued)
    transaction.bytes += sizeOf(args)
    transaction.commands.push(args)
    if (transaction.commands.length <= pipelineDepth && fitsSizeLimit(transaction)) {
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
        this.#watched.add(this.selection.database, args.slice(1))
        this.#addToBatch(args)
      } else if (name === 'multi') {
        this.#transaction = { commands: [], bytes: 0, isAborted: !!this.selection.refusal }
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
      if (this.#watched.bytes > 0) this.#pipeline.add({ command: ['unwatch'] }, 0, true)
      this.reply(isExec ? error('EXECABORT Transaction discarded because of previous errors.') : ok)
    } else if (!isMixed(commands)) {
      this.#pipeline.add({ transaction: commands, database: this.selection.use() }, bytes)
    } else if (this.#isIdle) this.#await(this.#runMixedTransaction(commands), bytes)
    else return false
    this.#transaction = undefined
    this.#watched.clear()
    return true
  }

  async #runMixedTransaction(commands: readonly Args[]): Promise<void> {
    this.#session ??= this.server.session(this.appId)
    const text = await runMixedTransaction(this, this.#session, commands, bytes => {
      this.#runningBytes += bytes
      this.#regulateInput(false)
    })
    this.#output.add(text)
  }

  /** Returns true if it got replies at once, and so has sent nothing. */
  #sendBatch(): boolean {
    if (!this.#pipeline.hasUnsent) return false
    this.#session ??= this.server.session(this.appId)
    // A blocked command may stay for ever, and must not hold up others.
    const bytes = this.isBlocked ? 0 : this.#pipeline.unsentBytes
    if (!this.#session.hasRoom() || !this.#gate.admits(this.#buffers.writes, bytes)) return false
    const batch = this.#pipeline.takeBatch()
    const ready = this.#session.readAtOnce(batch, this.protocol)
    if (ready.length > 0) {
      this.#pipeline.takeReplies(batch.length, ready, this.#output)
      return true
    }
    this.#runningCount += 1
    this.#gate.begin(this.#buffers.writes, bytes)
    this.#session.send(batch, this.protocol, replies => {
      if (this.isClosed) return
      try {
        this.#gate.end()
        if (replies === undefined) throw new FndError('outcome-unknown')
        for (const reply of replies) if (reply[0] === '-') countLimitIn(reply, this.server)
        this.#pipeline.takeReplies(batch.length, replies, this.#output)
        queueMicrotask(this.#resumeInTurn)
      } catch (cause) {
        this.fail(cause)
      }
    })
    return false
  }

  #await(work: Promise<unknown>, bytes: number): void {
    this.#isBusy = true
    this.#runningCount += 1
    this.#runningBytes = bytes
    work.then(this.#resumeInTurn).catch(this.fail)
  }

  /** The messages that a script has published are earlier tasks, which later ones must not pass. */
  readonly #resumeInTurn = (): void => this.server.share.run(this.appId, this.#resume)

  readonly #resume = (): void => {
    this.#isBusy = false
    this.isBlocked = false
    this.#runningCount -= 1
    this.#runningBytes = 0
    if (!this.#isDue) this.#step()
  }
}
