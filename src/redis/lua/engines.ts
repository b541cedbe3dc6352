import { Abort, CommandError } from '../data/failure.ts'
import { Engine } from './engine.ts'
import { compileLua } from './machine.ts'

const mostEngines = 16

/** The Lua engines of the apps that ran a script last. An engine is only a cache. */
export class ScriptEngines {
  private module: WebAssembly.Module | undefined
  private readonly engines = new Map<string, Engine>()

  /** Runs `work` on the app's engine, and keeps the engine only if it is still sound. */
  use<T>(appId: string, work: (engine: Engine) => T): T {
    this.module ??= compileLua()
    const engine = this.engines.get(appId) ?? new Engine(this.module)
    this.engines.delete(appId)
    let isSound = true
    try {
      return work(engine)
    } catch (failure) {
      isSound = failure instanceof CommandError
      if (failure instanceof RangeError || failure instanceof WebAssembly.RuntimeError) {
        throw new Abort(`ERR the script was stopped and changed nothing: ${failure.message}`)
      }
      throw failure
    } finally {
      if (isSound && !engine.isOversized) this.engines.set(appId, engine)
      if (this.engines.size > mostEngines) this.drop(this.engines.keys().next().value ?? '')
    }
  }

  drop(appId: string): void {
    this.engines.delete(appId)
  }
}
