/** Reads the output that the daemon has kept of a container. */

import type { Engine } from '../daemon/engine.ts'
import { isOperational } from '../daemon/failures.ts'
import { Frames } from '../daemon/frames.ts'

export interface KeptLine {
  readonly timeMs: number
  readonly stream: 'stdout' | 'stderr'
  readonly text: string
}

const linesMax = 10_000

/** The last lines, oldest first. Empty if the daemon does not give them. */
export async function readKeptOutput(
  engine: Engine,
  id: string,
  hasTerminal = false,
): Promise<KeptLine[]> {
  const options = { stdout: true, stderr: true, timestamps: true, tail: linesMax } as const
  try {
    const bytes = await engine.request(docker => docker.getContainer(id).logs(options))
    return hasTerminal ? parseTerminalOutput(bytes) : parseKeptOutput(bytes)
  } catch (cause) {
    if (!isOperational(cause)) throw cause
    return []
  }
}

/**
 * Returns the lines of `kept` that came before the live output, which begins with `firstPiece`. The
 * daemon began to send that at some moment after `attachingMs`.
 */
export function linesBeforeLive(
  kept: readonly KeptLine[],
  attachingMs: number,
  firstPiece: Uint8Array | undefined,
): readonly KeptLine[] {
  if (firstPiece === undefined) return kept
  const [start = ''] = new TextDecoder().decode(firstPiece).split('\n')
  const at = kept.findIndex(({ timeMs, text }) => timeMs >= attachingMs && text.startsWith(start))
  return at < 0 ? kept : kept.slice(0, at)
}

/** Each frame is one line that begins with its time. */
function parseKeptOutput(bytes: Uint8Array): KeptLine[] {
  const decoder = new TextDecoder()
  const lines: KeptLine[] = []
  new Frames().push(bytes, (stream, frame) => lines.push(parseLine(stream, decoder.decode(frame))))
  return lines
}

function parseTerminalOutput(bytes: Buffer): KeptLine[] {
  const lines = bytes.toString().split(/\r?\n/)
  return lines.filter(line => line !== '').map(line => parseLine('stdout', line))
}

function parseLine(stream: KeptLine['stream'], line: string): KeptLine {
  const [, time = '', text = ''] = /^(\S+) (.*?)\n?$/s.exec(line) ?? []
  return { timeMs: Date.parse(time), stream, text }
}
