/** Each process of the app asks this listener before it starts, so the test can fail or hold it. */
import type { Deploy } from './actions.ts'

export interface Start {
  readonly service: string
  readonly release: number
  /** The version of the mounted folder that it sees. */
  readonly files: number
}

interface Hold {
  readonly reached: Promise<void>
  release(): void
}

type Rule = (start: Start) => boolean | Promise<boolean>

export class Gate implements AsyncDisposable {
  /** The starts since the step began. */
  starts: Start[] = []
  readonly url: string
  readonly #server: Bun.Server<undefined>
  /** For each broken release of `web`, how many starts still succeed. */
  readonly #passes = new Map<number, number>()
  #rule: Rule | undefined

  constructor(hostname: string, onStart: (start: Start) => void) {
    const fetch = async (request: Request): Promise<Response> => {
      const { pathname, searchParams } = new URL(request.url)
      const start = {
        service: pathname.slice(1),
        release: Number(searchParams.get('release')),
        files: Number(searchParams.get('files')),
      }
      this.starts.push(start)
      onStart(start)
      const isAllowed = !this.#isBroken(start) && ((await this.#rule?.(start)) ?? true)
      return new Response('.', { status: isAllowed ? 200 : 500 })
    }
    this.#server = Bun.serve({ hostname, port: 0, idleTimeout: 0, fetch })
    this.url = `http://${hostname}:${this.#server.port}`
  }

  beginStep(): void {
    this.starts = []
    this.#rule = undefined
  }

  /** Arranges the deploy's failure. Returns the hold at which it is to be interrupted, if any. */
  prepare({ source, flaw, interrupt }: Deploy, hasTrial: boolean): Hold | undefined {
    if (source.failsAt !== undefined && !this.#passes.has(source.web)) {
      this.#passes.set(source.web, source.failsAt === 'start' && hasTrial ? 1 : 0)
    }
    if (flaw === 'job') this.#rule = ({ service }) => service !== 'job'
    if (interrupt === undefined) return undefined
    const reached = Promise.withResolvers<void>()
    const released = Promise.withResolvers<void>()
    const held = interrupt.at === 'job' ? 'job' : 'web'
    let trials = held === 'web' && hasTrial ? 1 : 0
    this.#rule = async ({ service, release }) => {
      if (service !== held || release !== source.web || trials-- > 0) return true
      reached.resolve()
      await released.promise
      return true
    }
    return { reached: reached.promise, release: released.resolve }
  }

  #isBroken({ service, release }: Start): boolean {
    const passes = service === 'web' ? this.#passes.get(release) : undefined
    if (passes === undefined) return false
    this.#passes.set(release, passes - 1)
    return passes <= 0
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#server.stop(true)
  }
}
