/** The parts of the runtime that differ between Bun (`main.ts`) and Node (`on-node/main.ts`). */
import type { Server } from 'node:http'
import type { Manifest } from '../model/manifests/manifest.ts'
import type { RuntimeTickets } from './admission.ts'
import type { ServerInterceptor } from './listen.ts'

export type Exports = Readonly<Record<string, unknown>>

/** The runtime's own server, which passes requests to `Calls`. */
export interface CallServer {
  /** Without `isForced`, running calls may finish. */
  stop(isForced?: boolean): unknown
  ref(): unknown
  /** Neither the server nor its connections then keep the event loop alive. */
  unref(): unknown
}

export interface Engine {
  /** Binds the socket before it returns. */
  listen(path: string): CallServer
  openTickets(fd: number): RuntimeTickets
  /** Installs the globals and interceptors that the function's code needs. */
  prepare(interceptor: ServerInterceptor, manifest: Omit<Manifest, 'version'>): void
  /** Makes a server of the function fit for fnd, which terminates TLS and calls in plain HTTP. */
  adaptServer(server: Server): void
  /** Makes the file the main module, as in `node FILE`. */
  setMain(file: string): void
  importFile(file: string, options?: { readonly isForDeno: boolean }): Promise<Exports>
  /** Imports a package as the file `from` would. */
  importPackage(name: string, from: string): Promise<Exports>
}
