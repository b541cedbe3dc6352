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
import { AppData } from './data/app-data.ts'
import { Abort } from './data/failure.ts'
import type { ScriptEngines } from './lua/engines.ts'
import { encodeReply, error, nullArray, type Reply } from './reply.ts'
import type { Args, ExecutionContext, Protocol, Request } from './types.ts'

export interface Block {
  readonly database: number
  readonly keys: Args
  /** 0 is for ever. */
  readonly timeoutMs: number
  /** The command to run when one of the keys has changed. It may block again. */
  readonly retry: Args
  readonly timeoutReply: Bytes
}

export type Outcome = { readonly reply: Bytes } | { readonly block: Block }

function run(app: AppData, args: Args, scripts: Scripts): Reply | Blocked {
  const definition = definitionOf(args[0] ?? '')
  if (definition === undefined || !fitsArity(definition.arity, args.length)) {
    return checkCommand(args) ?? null
  }
  const command = definition.run ?? scripts.command(definition.name)
  return runCommand(app.selected, command, definition, args)
}

function lacksSpace(app: AppData, args: Args): boolean {
  const definition = definitionOf(args[0] ?? '')
  return definition !== undefined && needsSpace(definition, args) && app.isFull()
}

function runRequest(app: AppData, request: Request, engines: ScriptEngines): Reply | Blocked {
  const scripts = new Scripts(app, engines)
  if ('command' in request) {
    return lacksSpace(app, request.command)
      ? error(outOfMemory)
      : run(app, request.command, scripts)
  }
  if (request.transaction.some(args => lacksSpace(app, args))) {
    return error(`EXECABORT Transaction discarded because of: ${outOfMemory}`)
  }
  return request.transaction.map(args => withoutBlocking(run(app, args, scripts)))
}

function withData<T>(context: ExecutionContext, database: number, work: (app: AppData) => T): T {
  return context.atomically(() => {
    const app = new AppData(context, database)
    const result = work(app)
    app.finish()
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
  const { database = 0 } = request
  try {
    return withData(context, database, (app): Outcome => {
      const result = runRequest(app, request, engines)
      if (result instanceof Blocked) {
        const { keys, timeoutMs, retry } = result
        const timeoutReply = encodeReply(nullArray, protocol)
        return { block: { database, keys, timeoutMs, retry, timeoutReply } }
      }
      return { reply: encodeReply(result, protocol) }
    })
  } catch (failure) {
    if (!(failure instanceof Abort)) throw failure
    return { reply: encodeReply(error(failure.message), protocol) }
  }
}

/** Deletes a key whose deadline has passed, which reports it as changed. */
export function expireIfDue(context: ExecutionContext, database: number, key: Bytes): void {
  withData(context, database, app => app.selected.find(key))
}

/** Deletes about `limit` expired keys and discarded rows. Returns whether more may be left. */
export function sweep(context: ExecutionContext, limit: number, includesHidden = true): boolean {
  // More at once could exceed what one request may write.
  return withData(context, 0, app => app.sweep(Math.min(limit, 2000), includesHidden))
}

/** Like `sweep`, but no key expires. */
export function collectGarbage(context: ExecutionContext, limit: number): boolean {
  return withData(context, 0, app => app.collectGarbage(limit) <= 0)
}
