/**
 * Removes fnd's frames from the stack traces of a web service. That cannot be done in its process,
 * where the runtime prints errors itself. Pure.
 */
import { preloadName } from '../../runtime/fixes/names.ts'

const marker = Buffer.from(`/${preloadName}:`)
/** A frame is a line of its own, or follows an escaped line break in a line of JSON. */
const frames = /(?:^|\n|\\n) +at [^\n\\"]*?:\d[\d:]*\)?/g

/** Returns undefined if nothing is left. Output without such a frame costs no allocation. */
export function withoutPreloadFrames(output: Uint8Array): Uint8Array | undefined {
  if (!Buffer.prototype.includes.call(output, marker)) return output
  const rest = Buffer.from(output)
    .toString('latin1')
    .replace(frames, frame => (frame.includes(preloadName) ? '' : frame))
  return rest === '' ? undefined : Buffer.from(rest, 'latin1')
}
