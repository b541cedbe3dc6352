import { FndError } from '../errors.ts'
import type { Reply } from '../http/exchange.ts'
import { ExchangeError } from '../http/exchange-error.ts'
import { codeOf } from './call.ts'
import { Refusal } from './docker/refusal.ts'
import type { FnSpec } from './driver.ts'

/**
 * Fn's contract for replies that are not 200; their bodies are dropped. Behind the
 * older formats is a bridge of fnd's own, which knows more than the contract can say.
 */
export function refusalOf({ format }: FnSpec, reply: Reply): FndError {
  if (reply.body instanceof ReadableStream) void discard(reply.body)
  const told = format !== 'http-stream' && reply instanceof Refusal ? reply.error : undefined
  return told ?? new FndError(codeOf(reply.status) ?? 'internal')
}

/** Reads a body to its end, so that the connection and the instance stay usable. */
async function discard(body: ReadableStream<Uint8Array>): Promise<void> {
  const reader = body.getReader()
  try {
    while (!(await reader.read()).done);
  } catch (cause) {
    // The exchange broke meanwhile; the runner has heard of that already, through its release.
    if (!(cause instanceof ExchangeError)) throw cause
  }
}
