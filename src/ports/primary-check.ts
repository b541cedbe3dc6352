/**
 * Sends the primary check to a member of a replica group, from the node on which the member runs.
 */
import { connect } from 'node:net'
import { ignoreOperational } from '../base/errors.ts'
import type { Address } from '../base/parse/address.ts'
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { gatherTimeoutMs, type PeerEndpoint, PeerMethod } from '../cluster/link/peer-method.ts'
import type { PrimaryCheck } from '../model/settings/sections/replicas.ts'
import type { LocalServers } from './local-servers.ts'
import { type CheckResult, checkResults } from './primary-choice.ts'

export interface PrimaryChecksDeps {
  readonly cluster: PeerEndpoint
  readonly servers: Pick<LocalServers, 'pick'>
  readonly nodeOf: (fnId: string) => number | undefined
  readonly checkOf: (fnId: string) => PrimaryCheck | undefined
}

const responseMsMax = 2000
const responseBytesMax = 64 * 1024

const checkMethod = new PeerMethod('port.check-primary', {
  request: inBody(is.object({ fnId: is.text })),
  response: inBody(is.literal(...checkResults)),
  timeoutMs: responseMsMax + gatherTimeoutMs,
})

export class PrimaryChecks {
  readonly #deps: PrimaryChecksDeps

  constructor(deps: PrimaryChecksDeps) {
    this.#deps = deps
    deps.cluster.handlers.register({ calls: checkMethod.serve(({ fnId }) => this.#sendHere(fnId)) })
  }

  async send(fnId: string): Promise<CheckResult> {
    const { nodeId, peers } = this.#deps.cluster
    const node = this.#deps.nodeOf(fnId)
    if (node === undefined) return 'fails'
    if (node === nodeId) return this.#sendHere(fnId)
    return (await checkMethod.call(peers, node, { fnId }).catch(ignoreOperational)) ?? 'silent'
  }

  async #sendHere(fnId: string): Promise<CheckResult> {
    const { servers, checkOf } = this.#deps
    const check = checkOf(fnId)
    if (check === undefined) return 'fails'
    const { port } = check
    const address = servers.pick({ fnId, port })?.boundAddressOf(port)
    return address === undefined ? 'fails' : sendCheck(address, check)
  }
}

/** Reads the response to its end, because servers log an error if their client leaves earlier. */
export function sendCheck(address: Address, { port, path }: PrimaryCheck): Promise<CheckResult> {
  const { promise, resolve } = Promise.withResolvers<CheckResult>()
  const headers = `Host: localhost:${port}\r\nUser-Agent: fnd-check\r\nConnection: close\r\n`
  const socket = connect(address, () => socket.write(`GET ${path} HTTP/1.1\r\n${headers}\r\n`))
  const close = (result: CheckResult): void => {
    resolve(result)
    clearTimeout(timer)
    socket.destroy()
  }
  const timer = setTimeout(() => close('silent'), responseMsMax)
  let text = ''
  socket.on('data', bytes => {
    text += bytes.toString('latin1')
    if (text.includes('\n')) resolve(/^HTTP\/1\.[01] 200\s/.test(text) ? 'passes' : 'fails')
    if (text.length > responseBytesMax) close('fails')
  })
  for (const event of ['error', 'close']) socket.on(event, () => close('fails'))
  return promise
}
