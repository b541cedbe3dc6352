/** Presents what a function threw. */
import { builtins } from '#builtins'
import { exceptionLine } from '../base/exception-line.ts'

/** One line for any value, even one that cannot be converted to a string. */
export function describeThrown(value: unknown): string {
  try {
    return exceptionLine(textOf(value), builtins.stripAnsi) ?? 'an empty string was thrown'
  } catch {
    return 'a value that cannot be printed was thrown'
  }
}

function textOf(value: unknown): string {
  if (typeof value !== 'object' || value === null) return String(value)
  if (value instanceof Response) return `a Response with the status ${value.status} was thrown`
  const { name, message } = value as Partial<Error>
  // Many subclasses set no name of their own.
  const kind = value instanceof Error && name === 'Error' ? value.constructor.name || name : name
  if (value instanceof Error || (typeof message === 'string' && message !== ''))
    return [kind, message].filter(Boolean).join(': ')
  const { inspect } = require('node:util') as typeof import('node:util')
  return inspect(value, { breakLength: Infinity, compact: true })
}

/**
 * Removes the frames of the runtime's file from the stack traces in a text, and the built-in frames
 * between them. The error's properties may follow the last frame on its line.
 */
export function withoutFramesOf(path: string, text: string): string {
  if (!text.includes(path)) return text
  return text.replace(frames, frame =>
    frame.includes(`(${path}:`) || frame.includes(` ${path}:`) || builtIn.test(frame) ? '' : frame,
  )
}

/** Bun's name for the frame of an anonymous default export appears nowhere in the code. */
export function nameDefaultFrames(text: string): string {
  return text.replace(defaultFrame, '$1default (')
}

/** In a line of JSON, the line breaks are escaped. */
const frames = /\n[ \t]+at [^\n]*[\d)]|\\n +at [^\n\\"]*?:\d[\d:]*\)?/g
const defaultFrame = /( at (?:async )?)starDefault \(/g
const builtIn = /\((?:node:async_hooks|node:_http_server|native|unknown)[:\d]*\)$/
