/** Adds to a function's log what its container wrote while fnd was not running. */
import { ignoreOperational } from '../base/errors.ts'
import type { KeptLine } from '../exec/docker/survivors/kept-output.ts'
import type { CallOutput } from './local/output.ts'
import { pageLinesMax } from './local/search.ts'

type StoredLine = Pick<KeptLine, 'timeMs' | 'text'>

/** The daemon and fnd each note when they read a line. On a busy machine, one is much later. */
const skewMs = 2000
const everything = { after: 0, before: Number.MAX_SAFE_INTEGER }

/** The lines of `kept` that came after the `stored` lines. Both lists begin with the oldest. */
export function missedLinesOf(
  kept: readonly KeptLine[],
  stored: readonly StoredLine[],
): KeptLine[] {
  const lastMs = stored.at(-1)?.timeMs ?? 0
  // Earlier lines may be missing from `stored` only because it is the end of a longer log.
  const fromMs = stored.length < pageLinesMax ? 0 : (stored[0]?.timeMs ?? 0) + 1
  const unmatched = Map.groupBy(stored, ({ text }) => text)
  // All lines are paired, and not only the last, so that no pair is split by the cut.
  return kept.filter(({ timeMs, text }) => {
    if (timeMs < fromMs) return false
    const equals = unmatched.get(text) ?? []
    while ((equals[0]?.timeMs ?? Infinity) < timeMs - skewMs) equals.shift()
    if ((equals[0]?.timeMs ?? Infinity) > timeMs + skewMs) return timeMs >= lastMs - skewMs
    equals.shift()
    return false
  })
}

/** The instance's log must be open. `startedMs` is when this process of fnd started. */
export async function storeMissedOutput(
  output: CallOutput,
  { fnId, instanceId }: { readonly fnId: string; readonly instanceId: string },
  kept: readonly KeptLine[],
  startedMs: number,
): Promise<void> {
  const filter = { fnId, untilMs: startedMs }
  const request = { filter, range: everything, isBackward: true, linesMax: pageLinesMax }
  const page = await output.store.page(request).catch(ignoreOperational)
  for (const { stream, text } of missedLinesOf(kept, page?.lines.toReversed() ?? []))
    await output.output(instanceId, stream, Buffer.from(`${text}\n`))
}
