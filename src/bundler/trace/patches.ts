/** Patches code that works on Node but would fail on Bun. Line numbers are preserved. */

const undiciImport = /\b(?:from\s*|require\(|import\()["']undici(?=["'])/g
const undiciClient =
  /\bundici\w*\.(?:\w*Pool|Client)\b|\b(?:\w*Pool|Client)\b[\w\s,:]*\}[\w\s=(]*["']undici["']/

/** Bun replaces `undici`, with empty classes for its clients. A path gets the installed one. */
export function withRealUndici(text: string, isInstalled: () => boolean): string {
  if (!text.includes('undici') || !undiciClient.test(text) || !isInstalled()) return text
  return text.replace(undiciImport, '$&/index.js')
}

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
