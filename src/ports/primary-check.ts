/** Sends the primary check of a replica group's member, from the node on which that runs. */
import { ignoreOperational } from '../base/errors.ts'
import * as is from '../base/shape.ts'
import { inBody } from '../cluster/link/formats.ts'
import { gatherTimeoutMs, type PeerEndpoint, PeerMethod } from '../cluster/link/peer-method.ts'
import { statusOf } from '../exec/readiness/probe.ts'
import type { PrimaryCheck } from '../model/setting-sections/replicas.ts'
import type { LocalServers } from './local-servers.ts'
import { type CheckResult, checkResults } from './primary-choice.ts'

export interface PrimaryChecksDeps {
  readonly cluster: PeerEndpoint
  readonly servers: Pick<LocalServers, 'pick'>
  readonly nodeOf: (fnId: string) => number | undefined
  readonly checkOf: (fnId: string) => PrimaryCheck | undefined
}

const responseMsMax = 2000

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
    const { port, path } = check
    const address = servers.pick({ fnId, port })?.boundAddressOf(port)
    if (address === undefined) return 'fails'
    const head = `GET ${path} HTTP/1.1\r\nhost: localhost:${port}\r\nuser-agent: fnd-check\r\n`
    // The signal ends the wait before the request's own limit, and so tells silence from a refusal.
    const overdue = AbortSignal.timeout(responseMsMax)
    const target = { hostname: address.host, port: address.port }
    const status = await statusOf(target, head, 2 * responseMsMax, overdue)
    if (status === 200) return 'passes'
    return status === undefined && overdue.aborted ? 'silent' : 'fails'
  }
}
