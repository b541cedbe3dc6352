/** Adds globals and fixes to Bun, so that code runs as on the platform that it was written for. */

import { readdirSync, readFileSync } from 'node:fs'
import { WNOHANG } from '../linux/constants.ts'
import type { ServerInterceptor } from './listen.ts'
import { awslambda } from './platforms/lambda.ts'
import { installWorkerEvents } from './platforms/service-worker.ts'
import { WebSocketPair } from './websocket.ts'

export function installRuntime(interceptor: ServerInterceptor): void {
  Object.assign(globalThis, { awslambda, WebSocketPair })
  installFetch(interceptor)
  installWorkerEvents()
  if (process.pid === 1) process.on('SIGCHLD', reapLater)
}

/**
 * Bun decompresses a response body but keeps its Content-Encoding header. Code that forwards the
 * response would send a header that no longer matches the body.
 */
function installFetch(interceptor: ServerInterceptor): void {
  const fetch = globalThis.fetch
  const decoding = async (input: string | URL | Request, init?: BunFetchRequestInit) => {
    const unix = interceptor.socketOfUrl(input)
    const response = await fetch(input, unix === undefined ? init : { unix, ...init })
    if (response.headers.has('content-encoding') && init?.decompress !== false) {
      response.headers.delete('content-encoding')
      response.headers.delete('content-length')
    }
    return response
  }
  globalThis.fetch = Object.assign(decoding, { preconnect: fetch.preconnect })
}

/** A delay that lets the runtime reap its own children first. */
const reapAfterMs = 200
let isReaping = false

/** Pid 1 of a namespace inherits orphaned processes, and must reap them. */
function reapLater(): void {
  if (isReaping) return
  isReaping = true
  const timer = setTimeout(() => {
    isReaping = false
    for (const pid of zombieChildren()) reap(pid)
  }, reapAfterMs)
  timer.unref()
}

function zombieChildren(): readonly number[] {
  const pids = readdirSync('/proc').filter(name => /^\d+$/.test(name))
  return pids.map(Number).filter(pid => {
    try {
      const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
      return stat.slice(stat.lastIndexOf(')') + 2).startsWith('Z 1 ')
    } catch {
      // The process is gone.
      return false
    }
  })
}

let wait: ((pid: number, status: null, options: number) => unknown) | undefined

function reap(pid: number): void {
  wait ??= loadWait()
  wait(pid, null, WNOHANG)
}

function loadWait(): NonNullable<typeof wait> {
  const { dlopen, FFIType } = require('bun:ffi') as typeof import('bun:ffi')
  const musl = process.arch === 'arm64' ? 'aarch64' : 'x86_64'
  const names = ['libc.so.6', `/lib/libc.musl-${musl}.so.1`]
  const args = [FFIType.i32, FFIType.ptr, FFIType.i32]
  for (const name of names) {
    try {
      return dlopen(name, { waitpid: { args, returns: FFIType.i32 } }).symbols.waitpid
    } catch {
      // Try the other libc.
    }
  }
  return () => undefined
}
