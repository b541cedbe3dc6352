/** Recognises errors that the embedded runtime throws because it lacks a feature of Node. Pure. */

/** A name that is in neither list is taken for a mistake, which Node would report too. */
const missingModules = ['ffi', 'sea', 'test/reporters']
const missingExports = {
  crypto: ['decapsulate', 'encapsulate'],
  domain: ['Domain'],
  inspector: ['Network'],
  module: ['findPackageJSON', 'registerHooks', 'stripTypeScriptTypes'],
  util: ['transferableAbortController', 'transferableAbortSignal'],
  v8: ['queryObjects'],
  worker_threads: ['locks'],
}

/** Parts of the messages of Bun 1.5, as patterns. A line of JSON has its quotes escaped. */
const gaps = [
  'is not (?:yet )?implemented in Bun',
  "Inspector error -32601: '(?:Heap)?Profiler\\.",
  `(?:No such built-in module: |Could not resolve: \\\\?")node:(?:${missingModules.join('|')})\\b`,
  ...Object.entries(missingExports).map(
    ([name, all]) => `Export named '(?:${all.join('|')})' not found in module '(?:node:)?${name}'`,
  ),
  // The TLS library lacks these curves, types of key and key exchanges.
  'OPENSSL_internal:(?:UNKNOWN_GROUP|UNSUPPORTED_ALGORITHM)',
  'Failed to create key using named curve',
  'Automatic DH parameter selection is not supported',
  // An addon uses V8 or libuv directly.
  'This version of Bun requires NODE_MODULE_VERSION',
  'undefined symbol: _ZN(?:K?2v8|4node)',
  'Bun encountered a crash when running a NAPI module that tried to call',
]

/** These messages leave out the name, and are the same for a name that is misspelt. */
const possibleGaps = ['Unknown cipher', 'Unknown DH group', 'Digest method not supported']

const gap = new RegExp(gaps.join('|'))
const possibleGap = new RegExp(`(?:[Ee]rror: |"(?:message|msg)":")(?:${possibleGaps.join('|')})\\b`)

/** What fnd adds to the log after a line of code that runs on the embedded runtime. */
export function nodeHintFor(line: string): string | undefined {
  if (gap.test(line)) {
    return 'fnd: the embedded runtime lacks this feature of Node; deploy with --runtime node'
  }
  if (!possibleGap.test(line)) return undefined
  return (
    'fnd: the embedded runtime lacks some algorithms of Node; if the name is right, deploy with ' +
    '--runtime node'
  )
}

const levelField = new TextEncoder().encode('{"level":')
const [five, six] = new TextEncoder().encode('56')

/** Pino, and so Fastify, logs errors to stdout, with the level 50 or 60 as the first field. */
export function isLoggedError(line: Uint8Array): boolean {
  const digit = line[levelField.length]
  return (digit === five || digit === six) && levelField.every((byte, at) => line[at] === byte)
}
