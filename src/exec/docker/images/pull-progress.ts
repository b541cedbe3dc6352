/** Tracks the progress of a pull from the messages that the daemon streams. Pure. */

import { tryParseJson } from '../../../base/parse/json-text.ts'
import * as is from '../../../base/shape.ts'

export interface PullMessage {
  readonly id?: string
  readonly status?: string
  readonly error?: string
  readonly errorDetail?: { readonly message?: string }
  readonly progressDetail?: { readonly current?: number; readonly total?: number }
}

export interface Progress {
  readonly layers: number
  readonly layersDone: number
  /** Counts only layers whose size is known so far. */
  readonly bytes: number
  readonly bytesDone: number
}

/** Each message is a line of JSON; this bounds the memory for an unterminated one. */
const lineLengthMax = 1024 * 1024

/** Splits the daemon's stream into messages. */
export class MessageLines {
  readonly #decoder = new TextDecoder()
  #rest = ''

  push(chunk: Uint8Array): readonly PullMessage[] {
    const lines = (this.#rest + this.#decoder.decode(chunk, { stream: true })).split('\n')
    this.#rest = (lines.pop() ?? '').slice(0, lineLengthMax)
    // Blank lines and other text are ignored.
    return lines.map(tryParseJson).filter(is.anyObject)
  }
}

/** The error in a message, if it has one. */
export function pullErrorOf(message: PullMessage): string | undefined {
  return message.errorDetail?.message ?? message.error
}

interface Layer {
  bytes: number
  bytesDone: number
  isDone: boolean
}

const layerStates = new Set([
  'Pulling fs layer',
  'Waiting',
  'Downloading',
  'Verifying Checksum',
  'Download complete',
  'Extracting',
  'Pull complete',
  'Already exists',
])

export class PullProgress {
  readonly #layers = new Map<string, Layer>()

  update(message: PullMessage): void {
    const { id, status = '', progressDetail } = message
    if (id === undefined || !layerStates.has(status)) return
    const layer = this.#layers.getOrInsert(id, { bytes: 0, bytesDone: 0, isDone: false })
    // Extraction counts from zero again, so only the download is tracked.
    if (status === 'Downloading' && progressDetail?.current !== undefined) {
      // Behind some proxies, a registry's response has no length.
      layer.bytes = progressDetail.total ?? 0
      layer.bytesDone = progressDetail.current
    }
    if (/^(Verifying|Download complete|Extracting|Pull complete|Already)/.test(status)) {
      layer.bytes = Math.max(layer.bytes, layer.bytesDone)
      layer.bytesDone = layer.bytes
      layer.isDone = status === 'Pull complete' || status === 'Already exists'
    }
  }

  get now(): Progress {
    const layers = [...this.#layers.values()]
    return {
      layers: layers.length,
      layersDone: layers.filter(layer => layer.isDone).length,
      bytes: layers.reduce((sum, layer) => sum + layer.bytes, 0),
      bytesDone: layers.reduce((sum, layer) => sum + layer.bytesDone, 0),
    }
  }
}

/** Formats progress as `34 of 120 MB` or `34 MB so far`, or says that nothing has arrived. */
export function progressText({ layers, bytes, bytesDone }: Progress): string {
  const largest = Math.max(bytes, bytesDone)
  if (largest === 0) return layers === 0 ? 'the registry has not responded' : 'no bytes yet'
  const [unit, size] = largest < 1e6 ? (['kB', 1e3] as const) : (['MB', 1e6] as const)
  const done = Math.floor(bytesDone / size)
  return bytesDone > bytes
    ? `${done} ${unit} so far`
    : `${done} of ${Math.ceil(bytes / size)} ${unit}`
}
