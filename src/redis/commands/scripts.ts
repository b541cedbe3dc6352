import type { Bytes } from '../../store/redis/codec.ts'
import { fitsArity } from '../command-table.ts'
import type { AppData } from '../data/app-data.ts'
import { Abort, CommandError, fail } from '../data/failure.ts'
import { type Budget, type Engine, type Script, sha1 } from '../lua/engine.ts'
import type { ScriptEngines } from '../lua/engines.ts'
import { error, ok, type Reply } from '../reply.ts'
import type { Args } from '../types.ts'
import { type Command, integer, type Words, withSubcommands } from './arguments.ts'
import { definitionOf, needsSpace, outOfMemory, runCommand, withoutBlocking } from './dispatch.ts'

/** Scripts may exceed the app's limit by this factor, so that a full job queue can be emptied. */
export const overdraftFactor = 1.1

/** The scripting commands of one request. A script's text is a row, beside one that marks it. */
export class Scripts {
  private readonly app: AppData
  private readonly engines: ScriptEngines
  private startedBudget: Budget | undefined

  constructor(app: AppData, engines: ScriptEngines) {
    this.app = app
    this.engines = engines
  }

  private get budget(): Budget {
    const { limits, work } = this.app.context
    const timeMs = Math.max(work.scriptMs, limits.scriptSteps / 10_000)
    this.startedBudget ??= { limits, steps: 0, deadlineMs: performance.now() + timeMs }
    return this.startedBudget
  }

  private exists(sha: string): boolean {
    return sha.length === 40 && this.app.store.get(this.app.scriptPrefix + sha) !== undefined
  }

  private compile(engine: Engine, source: Bytes, mustStore: boolean): Script {
    const { app } = this
    app.selected.checkValueSize(source.length)
    const sha = sha1(source)
    const script = engine.find(sha) ?? engine.compile(sha, source, this.budget)
    if (this.exists(sha)) return script
    if (!app.isFull()) {
      app.store.put(app.scriptPrefix + sha, '')
      app.store.put(`${app.scriptPrefix}${sha}t`, source)
    } else if (mustStore) throw new CommandError(outOfMemory)
    return script
  }

  private recall(engine: Engine, sha: string): Script {
    const source = () => this.app.store.get(`${this.app.scriptPrefix}${sha}t`) ?? ''
    return engine.find(sha) ?? engine.compile(sha, source(), this.budget)
  }

  /** The function behind `redis.call`. */
  private callerFor({ flags }: Script, isReadOnlyCommand: boolean): (args: Args) => Reply {
    const { app } = this
    const isReadOnly = isReadOnlyCommand || flags?.includes('no-writes')
    // As in Redis, a script that has begun to write may finish when the app is full.
    let mayFill = flags?.includes('allow-oom')
    if (flags && !flags.includes('no-writes')) {
      if (isReadOnly) fail('Can not execute a script with write flag using *_ro command.')
      if (!mayFill && app.isFull()) throw new CommandError(outOfMemory)
    }
    return args => {
      const definition = definitionOf(args[0] ?? '')
      if (definition === undefined) return error('ERR Unknown Redis command called from script')
      if (!fitsArity(definition.arity, args.length)) {
        return error('ERR Wrong number of args calling Redis command from script')
      }
      const { run, isWrite, name } = definition
      if (!run || name === 'unwatch')
        return error('ERR This Redis command is not allowed from script')
      if (isWrite && isReadOnly) {
        return error('ERR Write commands are not allowed from read-only scripts.')
      }
      if (!mayFill && needsSpace(definition, args) && app.isFull()) return error(outOfMemory)
      mayFill ||= isWrite
      return withoutBlocking(runCommand(app.selected, run, definition, args))
    }
  }

  private evaluate(name: string, words: Words): Reply {
    const { app } = this
    const sha = name.startsWith('evalsha') ? words[1].toLowerCase() : undefined
    const failMissing = () => fail('No matching script. Please use EVAL.', 'NOSCRIPT')
    if (sha !== undefined && sha.length !== 40) failMissing()
    const keyCount = integer(words[2])
    if (keyCount > words.length - 3) fail("Number of keys can't be greater than number of args")
    if (keyCount < 0) fail("Number of keys can't be negative")
    if (sha !== undefined && !this.exists(sha)) failMissing()
    const bytesBefore = app.context.usedBytes()
    const reply = this.engines.use(app.context.appId, engine => {
      const script = sha ? this.recall(engine, sha) : this.compile(engine, words[1], false)
      const invocation = {
        keys: words.slice(3, 3 + keyCount),
        args: words.slice(3 + keyCount),
        call: this.callerFor(script, name.endsWith('_ro')),
        random: () => app.context.random(),
      }
      const { selected } = app
      try {
        return engine.run(script, invocation, this.budget)
      } finally {
        // As in Redis, a script's `SELECT` ends with the script.
        app.selected = selected
      }
    })
    const { appBytes } = app.context.limits
    const bytesMax = Math.max(bytesBefore, appBytes * overdraftFactor)
    if (bytesBefore >= appBytes && app.exceeds(bytesMax)) throw new Abort(outOfMemory)
    return reply
  }

  private flush(words: Words): Reply {
    if (words.length > 3 || (words.length === 3 && !/^a?sync$/i.test(words[2]))) {
      fail('SCRIPT FLUSH only support SYNC|ASYNC option')
    }
    this.app.flushScripts()
    this.engines.drop(this.app.context.appId)
    return ok
  }

  command(name: string): Command {
    if (name !== 'script') return (_, words) => this.evaluate(name, words)
    const load: Command = ({ context }, [, , source]) =>
      this.engines.use(context.appId, engine => this.compile(engine, source, true).sha)
    return withSubcommands({
      load: [3, load],
      exists: [-3, (_, words) => words.slice(2).map(sha => Number(this.exists(sha.toLowerCase())))],
      flush: [-2, (_, words) => this.flush(words)],
      kill: [2, () => fail('No scripts in execution right now.', 'NOTBUSY')],
    })
  }
}
