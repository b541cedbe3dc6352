/** Waits until a started process accepts calls, and chooses the client for its protocol. */
import { closeSync } from 'node:fs'
import { FndError } from '../../base/errors.ts'
import { Client } from '../../http/client/client.ts'
import type { ExchangeLimits } from '../../http/client/exchange.ts'
import { PlainClient } from '../../http/client/plain.ts'
import { type FdkInfo, RuntimeClient } from '../../http/client/runtime.ts'
import type { Instance } from '../driver.ts'
import { findListener } from '../instances/listener.ts'
import type { SandboxedProcess } from './sandboxed-process.ts'

/** What the clients need to know to stand in for an FDK. */
export interface ClientInfo {
  readonly fndUrl: string | undefined
  readonly fdk: FdkInfo
  /** Whether the process is fnd's runtime. */
  readonly isModule: boolean
}

/** Waits until the function listens. Rejects with `FndError`; the caller must then stop it. */
export async function waitUntilReady(
  sandboxed: SandboxedProcess,
  deadlineMs: number,
  signal: AbortSignal,
  { fndUrl, fdk, isModule }: ClientInfo,
): Promise<Pick<Instance, 'connect' | 'servesHttp' | 'takesOnlyEvents' | 'answersEndQueries'>> {
  const plainTo = (target: string | number) => (limits: ExchangeLimits) =>
    new PlainClient(target, limits, fndUrl)
  const dirFd = sandboxed.openSocketsDir()
  try {
    for (let polls = 0; ; polls++) {
      const listener = dirFd === undefined ? undefined : findListener(dirFd)
      if (listener?.kind === 'ready') {
        sandboxed.keep(listener.fd)
        const { protocol, path, servesHttp, takesOnlyEvents } = listener
        if (protocol === 'server')
          return { connect: plainTo(path), servesHttp, answersEndQueries: isModule }
        if (protocol === 'fdk') return { connect: limits => new Client(path, limits), servesHttp }
        return {
          connect: limits => new RuntimeClient(path, limits, fdk),
          servesHttp,
          takesOnlyEvents,
          answersEndQueries: isModule,
        }
      }
      if (listener?.kind === 'refused') {
        throw new FndError('init-failed', { detail: listener.reason })
      }
      const port = sandboxed.port()
      if (port !== undefined) return { connect: plainTo(port), servesHttp: true }
      if (sandboxed.child.hasExited) throw await failureOf(sandboxed)
      if (signal.aborted) throw new FndError('init-failed', { detail: 'the start was cancelled' })
      if (performance.now() >= deadlineMs) throw new FndError('init-timeout')
      await Bun.sleep(polls < 100 ? 1 : 10)
    }
  } finally {
    if (dirFd !== undefined) closeSync(dirFd)
  }
}

async function failureOf(sandboxed: SandboxedProcess): Promise<FndError> {
  const exit = await sandboxed.released
  const status = exit.signal === null ? `exit code ${exit.code}` : exit.signal
  const why = exit.outOfMemory ? 'out of memory, raise the memory of the function' : status
  const { tail } = sandboxed.child
  return new FndError('init-failed', { detail: tail === '' ? why : `${why}: ${tail}` })
}
