/**
 * Output of a runtime, attributed to calls: each whole line becomes `\x1e<call id>\x1f<line>\n` on
 * its descriptor, a line outside of any call has no prefix. Writes block while fnd does not read,
 * which slows down only the function that writes.
 */

import type { AsyncLocalStorage } from 'node:async_hooks'
import { writeSync } from 'node:fs'
import { builtins } from '#builtins'
import { nameDefaultFrames, withoutFramesOf } from './thrown.ts'

const partBytesMax = 64 * 1024

/** Unfinished lines, by descriptor and call. */
const parts = new Map<string, string>()

export class CallOutput {
  readonly #calls: AsyncLocalStorage<string>

  constructor(calls: AsyncLocalStorage<string>) {
    this.#calls = calls
  }

  write(fd: 1 | 2, given: string): void {
    const text = nameDefaultFrames(withoutFramesOf(builtins.ownFile, given))
    const callId = this.#calls.getStore() ?? ''
    const key = `${fd}${callId}`
    const waiting = parts.get(key)
    const all = waiting === undefined ? text : waiting + text
    const end = all.lastIndexOf('\n')
    if (end < all.length - 1 && all.length - end < partBytesMax) {
      parts.set(key, all.slice(end + 1))
      if (end < 0) return
      writeLines(fd, callId, all.slice(0, end))
      return
    }
    if (waiting !== undefined) parts.delete(key)
    writeLines(fd, callId, end === all.length - 1 ? all.slice(0, -1) : all)
  }

  /** Flushes the unfinished lines of a finished call. */
  end(callId: string): void {
    if (parts.size > 0) this.#flush(callId)
  }

  endAll(): void {
    for (const key of [...parts.keys()]) this.#flush(key.slice(1))
  }

  #flush(callId: string): void {
    for (const fd of [1, 2] as const) {
      const part = parts.get(`${fd}${callId}`)
      if (part === undefined) continue
      parts.delete(`${fd}${callId}`)
      writeLines(fd, callId, part)
    }
  }

  /** Unlike Node's console, Bun's does not write to the standard streams. */
  interceptBunConsole(): void {
    // Loading it takes a twentieth of a start without a spare.
    const format = (...args: unknown[]): string => require('node:util').format(...args)
    const print =
      (fd: 1 | 2) =>
      (...args: unknown[]) => {
        this.write(fd, `${format(...args)}\n`)
      }
    console.log = console.info = console.debug = print(1)
    console.warn = console.error = print(2)
    console.trace = (...args: unknown[]) => {
      const stack = new Error(format(...args)).stack ?? ''
      this.write(2, `Trace: ${stack.replace(/^Error: /, '')}\n`)
    }
    console.dir = (value: unknown) => this.write(1, `${Bun.inspect(value)}\n`)
    console.table = (...args: unknown[]) => {
      this.write(1, Bun.inspect.table(...(args as [object])))
    }
  }

  interceptStreams(): void {
    this.#wrap('stdout', 1)
    this.#wrap('stderr', 2)
  }

  /** The stream is created on first access, since most functions never use it. */
  #wrap(name: 'stdout' | 'stderr', fd: 1 | 2): void {
    let stream: object | undefined
    const make = (): object => {
      const { Writable } = require('node:stream') as typeof import('node:stream')
      // A piped stream may end a chunk inside a character.
      const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
      const write = (chunk: Buffer, _encoding: string, done: () => void): void => {
        this.write(fd, decoder.decode(chunk, { stream: true }))
        done()
      }
      return Object.assign(new Writable({ write }), { fd, isTTY: false })
    }
    // Without this, Bun first creates its own stream. That takes two fifths of the runtime's start,
    // and makes the descriptor non-blocking.
    Reflect.set(process, name, undefined)
    Object.defineProperty(process, name, {
      configurable: true,
      enumerable: true,
      get: () => {
        stream ??= make()
        return stream
      },
    })
  }
}

function writeLines(fd: 1 | 2, callId: string, text: string): void {
  const prefix = callId === '' ? '' : `\x1e${callId}\x1f`
  const lines = callId === '' ? text : prefix + text.replaceAll('\n', `\n${prefix}`)
  const bytes = Buffer.from(`${lines}\n`)
  let at = 0
  while (at < bytes.length) {
    try {
      at += writeSync(fd, bytes, at)
    } catch (cause) {
      // A function may have made the descriptor non-blocking; backpressure still applies.
      if ((cause as NodeJS.ErrnoException).code !== 'EAGAIN') throw cause
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)
    }
  }
}
