/** The entry to the commands: synchronous functions of an app's rows. */

import type { Bytes } from '../store/redis/codec.ts'
import { checkCommand, fitsArity } from './command-table.ts'
import { Blocked } from './commands/arguments.ts'
import {
  definitionOf,
  needsSpace,
  outOfMemory,
  runCommand,
  withoutBlocking,
} from './commands/dispatch.ts'
import { Scripts } from './commands/scripts.ts'
import { Abort } from './data/failure.ts'
import { Keyspace } from './data/keyspace.ts'
import type { ScriptEngines } from './lua/engines.ts'
import { encodeReply, error, nullArray, type Reply } from './reply.ts'
import type { Args, ExecutionContext, Protocol, Request } from './types.ts'

export interface Block {
  readonly keys: Args
  /** 0 is for ever. */
  readonly timeoutMs: number
  /** The command to run when one of the keys has changed. It may block again. */
  readonly retry: Args
  readonly timeoutReply: Bytes
}

export type Outcome = { readonly reply: Bytes } | { readonly block: Block }

function run(db: Keyspace, args: Args, scripts: Scripts): Reply | Blocked {
  const definition = definitionOf(args[0] ?? '')
  if (definition === undefined || !fitsArity(definition.arity, args.length)) {
    return checkCommand(args) ?? null
  }
  const command = definition.run ?? scripts.command(definition.name)
  return runCommand(db, command, definition, args)
}

function lacksSpace(db: Keyspace, args: Args): boolean {
  const definition = definitionOf(args[0] ?? '')
  return definition !== undefined && needsSpace(definition, args) && db.isFull()
}

function runRequest(db: Keyspace, request: Request, engines: ScriptEngines): Reply | Blocked {
  const scripts = new Scripts(db, engines)
  if ('command' in request) {
    return lacksSpace(db, request.command) ? error(outOfMemory) : run(db, request.command, scripts)
  }
  if (request.transaction.some(args => lacksSpace(db, args))) {
    return error(`EXECABORT Transaction discarded because of: ${outOfMemory}`)
  }
  return request.transaction.map(args => withoutBlocking(run(db, args, scripts)))
}

function withKeyspace<T>(context: ExecutionContext, work: (db: Keyspace) => T): T {
  return context.atomically(() => {
    const db = new Keyspace(context)
    const result = work(db)
    db.finish()
    return result
  })
}

/** Runs a request. One that meets a limit on its work has no effects. */
export function execute(
  context: ExecutionContext,
  request: Request,
  protocol: Protocol,
  engines: ScriptEngines,
): Outcome {
  try {
    return withKeyspace(context, (db): Outcome => {
      const result = runRequest(db, request, engines)
      if (result instanceof Blocked) {
        const { keys, timeoutMs, retry } = result
        return { block: { keys, timeoutMs, retry, timeoutReply: encodeReply(nullArray, protocol) } }
      }
      return { reply: encodeReply(result, protocol) }
    })
  } catch (failure) {
    if (!(failure instanceof Abort)) throw failure
    return { reply: encodeReply(error(failure.message), protocol) }
  }
}

/** Deletes a key whose deadline has passed, which reports it as changed. */
export function expireIfDue(context: ExecutionContext, key: Bytes): void {
  withKeyspace(context, db => db.find(key))
}

/** Deletes about `limit` expired keys and discarded rows. Returns whether more may be left. */
export function sweep(context: ExecutionContext, limit: number, includesHidden = true): boolean {
  // More at once could exceed what one request may write.
  return withKeyspace(context, db => db.sweep(Math.min(limit, 2000), includesHidden))
}

/** Like `sweep`, but no key expires. */
export function collectGarbage(context: ExecutionContext, limit: number): boolean {
  return withKeyspace(context, db => db.collectGarbage(limit) <= 0)
}
