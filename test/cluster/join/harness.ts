/** Starts a member that accepts joining nodes, with a real listener and its own files. */
import { mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ClusterCa } from '../../../src/cluster/join/ca.ts'
import type { JoinOptions, JoinStep } from '../../../src/cluster/join/client.ts'
import type { JoinRequest } from '../../../src/cluster/join/messages.ts'
import {
  JoinServer,
  type JoinServerOptions,
  type KnownLeader,
} from '../../../src/cluster/join/server.ts'
import { type PeerSettings, startPeer, type TestPeer } from '../harness.ts'

export interface JoinMember extends TestPeer {
  readonly ca: ClusterCa
  readonly server: JoinServer
  readonly requests: JoinRequest[]
  leader: KnownLeader
  stop(): void
}

export interface MemberSettings {
  readonly clusterId?: string
  readonly nodeId?: number
  readonly ca?: ClusterCa
  readonly join?: Partial<JoinServerOptions>
  readonly peer?: Partial<PeerSettings>
}

export function tempDir(): string {
  return mkdtempSync(join(tmpdir(), 'fnd-cluster-'))
}

export function openCa(dataDir: string, more: Partial<Parameters<typeof ClusterCa.open>[0]> = {}) {
  const first = { clusterId: 'test', nodeId: 1, wallMs: () => Date.now(), isFirst: true }
  return ClusterCa.open({ dataDir, ...first, ...more })
}

export function createFirstCa(clusterId = 'test', nodeId = 1): Promise<ClusterCa> {
  return openCa(tempDir(), { clusterId, nodeId })
}

export async function startMember(settings: MemberSettings = {}): Promise<JoinMember> {
  const { clusterId = 'test', nodeId = 1 } = settings
  const ca = settings.ca ?? (await createFirstCa(clusterId, nodeId))
  const requests: JoinRequest[] = []
  const server = new JoinServer({
    clusterId,
    ca,
    wallMs: () => Date.now(),
    addresses: () => [],
    leader: () => member.leader,
    factsOf: () => ({ epoch: 0 }),
    catchUp: async () => true,
    propose: async request => {
      requests.push(request)
      return { nodeId: 10 + requests.length, nodes: [{ id: 1 }] }
    },
    secrets: async () => ({ adminToken: 'admin', secretsKey: new Uint8Array([1, 2, 255]) }),
    onPending: () => undefined,
    onBug: error => member.bugs.push(error),
    ...settings.join,
  })
  const peer = await startPeer({
    ...settings.peer,
    clusterId,
    nodeId,
    authority: ca.pair,
    events: { joiner: (link, hello) => server.serve(link, hello), ...settings.peer?.events },
  })
  const stop = () => {
    server.stop()
    peer.peers.stop()
  }
  const member: JoinMember = {
    ...peer,
    ca,
    server,
    requests,
    leader: { kind: 'self' },
    stop,
  }
  return member
}

export function joinOptions(
  ports: readonly number[],
  more: Partial<JoinOptions> = {},
): JoinOptions & { readonly steps: JoinStep[] } {
  const steps: JoinStep[] = []
  return {
    targets: ports.map(port => ({ host: '127.0.0.1', port })),
    token: '',
    uuid: 'u-1',
    name: 'second',
    apiUrl: 'http://127.0.0.1:8090',
    address: '127.0.0.1:8091',
    version: '0.1.0',
    commandVersion: 12,
    wallMs: () => Date.now(),
    onProgress: step => steps.push(step),
    timeoutMs: 20_000,
    ...more,
    steps,
  }
}
