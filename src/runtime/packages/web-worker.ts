/** Patches packages that would take Bun for a browser. Positions are preserved. Pure. */

const hasSelf = `typeof self ?!==? ?["']undefined["'](?= ?&& ?`
const isWindowless = new RegExp(
  String.raw`${hasSelf}self\.document ?=== ?(?:undefined|void 0))`,
  'g',
)
const hasPostMessage = new RegExp(`${hasSelf}typeof postMessage)`, 'g')

/** Bun has `self`, so packages take it for a browser's worker and skip their Node code. */
export function withoutWebWorker(text: string): string {
  if (!text.includes('typeof self')) return text
  const no = (test: string) => 'false'.padEnd(test.length)
  const changed = text.replace(isWindowless, no)
  return text.includes('worker_threads') ? changed.replace(hasPostMessage, no) : changed
}
