/** Stored logs for the benchmarks that search them. */
import { Block } from '../src/logs/local/block.ts'
import { Segments } from '../src/logs/local/segments.ts'

export const usualLine =
  'order 4711 of customer 42 was paid by card, and will be shipped from the main store'

/**
 * Writes the lines of eight functions, with one error at the very start. `onText` gets the same
 * lines as a plain log file would have them.
 */
export async function fillLogs(
  dir: string,
  bytesMax: number,
  onText?: (text: string) => void,
): Promise<void> {
  const segments = new Segments(dir, { bytesMax, ageMsMax: 7 * 86_400_000 })
  const startMs = Date.now() - 86_400_000
  const [usual, error] = [Buffer.from(usualLine), Buffer.from('Payment FAILED')]
  const callId = '01KAB3D5Y00000000000000012'
  for (let count = 0, turn = 0; segments.costBytes < bytesMax; turn += 1) {
    const fn = { appId: 'app', appName: 'bench', fnId: `fn${turn % 8}`, fnName: `fn${turn % 8}` }
    const block = new Block(fn)
    const prefix = `${new Date(startMs + count).toISOString()} ${callId} `
    let text = ''
    for (; block.length < 64_000; count += 1) {
      const line = { callId, timeMs: startMs + count, bytes: count === 0 ? error : usual }
      block.append({ ...line, stream: 'stdout' }, line.timeMs * 1000, 65_536)
      if (onText) text += `${prefix}${count === 0 ? error : usualLine}\n`
    }
    await segments.append(fn, [block], () => undefined)
    onText?.(text)
  }
}
