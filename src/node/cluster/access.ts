/** Wires access control: the tokens and their lease, the authorizer and the guard. */

import { Guard } from '../../api/access/guard.ts'
import { Tokens } from '../../api/access/tokens.ts'
import { Authorizer } from '../../api/auth.ts'
import { Links } from '../../api/console/links.ts'
import { openFileReview } from '../../api/rules/files.ts'
import { rulesWith } from '../../api/rules/list.ts'
import type { Facts } from '../../api/rules/rule.ts'
import { idForm } from '../../base/ids/ids.ts'
import type { Logger } from '../../base/log.ts'
import { systemClock as clock } from '../../base/time/clock.ts'
import { nothing } from '../../cluster/link/formats.ts'
import type { PeerHandlerRegistry } from '../../cluster/link/handlers.ts'
import { PeerMethod, silentMembers } from '../../cluster/link/peer-method.ts'
import type { Config } from '../../config/config.ts'
import { isConnectionOfApp } from '../../exec/process/sockets/owner.ts'
import type { NodeCatchUp } from '../../gateway/node-catch-up.ts'
import type { OpenAddresses } from '../../health/addresses.ts'
import { clientPort } from '../../http/server/request.ts'
import { Rotation } from '../../keys/rotation.ts'
import { type AnnounceNames, openAnnouncements } from '../../network/announce.ts'
import type { AppNetworks } from '../../network/app-networks.ts'
import { type NetworkSurvey, openNetworkSurvey } from '../../network/survey.ts'
import { openPortSurvey } from '../../ports/published/survey.ts'
import { fnIdOf } from '../../queue/envelope.ts'
import type { RolloutService } from '../../rollout/service.ts'
import { databaseWarnings } from '../../volumes/outside/databases.ts'
import { DiscardReview } from '../../volumes/outside/discard-review.ts'
import { serveOutsideFiles } from '../../volumes/outside/outside-files.ts'
import { type ClaimUploads, shareUploadClaims } from '../../volumes/uploads/claims.ts'
import type { ExecNode } from '../exec.ts'
import type { ClusterNode } from './cluster.ts'

export interface AccessNode extends Disposable {
  readonly authorizer: Authorizer
  readonly guard: Guard
  readonly tokens: Tokens
  readonly links: Links
  readonly rotation: Rotation
  readonly announceNames: AnnounceNames
  readonly claimUploads: ClaimUploads
  readonly survey: NetworkSurvey
}

const catchUpMethod = new PeerMethod('tokens.catch-up', { request: nothing(), response: nothing() })

export function openAccess(deps: {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterNode
  readonly handlers: PeerHandlerRegistry
  readonly catchUp: NodeCatchUp
  readonly rollouts: RolloutService
  readonly exec: ExecNode
  readonly networks: AppNetworks
  readonly addresses: OpenAddresses
  readonly nodeVersions: Facts['nodeVersions']
}): AccessNode {
  const { config, log, cluster, handlers, catchUp, exec } = deps
  const { store, state, peers, readBarrier, keys } = cluster
  const { nodeId } = store.identity
  const tokens = new Tokens({
    state,
    clock,
    log,
    confirmedMs: () => readBarrier.confirmedMs,
    linearize: () => readBarrier.linearize(),
    isAlone: () => catchUp.isSingle,
    async waitForPeers() {
      const confirmed = await catchUpMethod.gather(peers, undefined)
      return silentMembers(confirmed, state.nodes(), nodeId).length === 0
    },
  })
  store.onTable('tokens', () => tokens.reload())
  handlers.register({ calls: catchUpMethod.serve(() => readBarrier.linearize()) })
  const authorizer = new Authorizer({
    adminToken: config.isAuthOff ? undefined : keys.adminTokens,
    tokens,
    jwtKey: config.legacy.jwtKey,
    publicUrl: config.publicUrl,
    corsOrigins: config.cors.origins,
  })
  const discards = new DiscardReview(cluster, exec, config.dataDir)
  serveOutsideFiles({ cluster, exec })
  cluster.problems.add(() => databaseWarnings(exec.driver))
  const isSandboxed = () => exec.driver.isolation().level === 'namespaces'
  const { nodeVersions } = deps
  const { secrets } = cluster
  const facts = { state, bundles: cluster.replicator, secrets, isSandboxed, nodeVersions }
  const survey = openNetworkSurvey(cluster, deps.networks)
  const ports = { routes: store.routes, survey: openPortSurvey(cluster, deps) }
  const guard = new Guard({
    config,
    state,
    clock,
    log,
    nodeId,
    authorizer,
    tokens,
    catchUp: () => catchUp.confirm(),
    isFromApp: request =>
      isConnectionOfApp(clientPort(request), deps.addresses.get('main')?.port ?? 0),
    rollouts: deps.rollouts,
    discards,
    routes: store.routes,
    rules: rulesWith(facts, ports, openFileReview(cluster, exec, discards), survey),
    fnOfCall(id) {
      const row = idForm.test(id) ? store.queue.call(id) : undefined
      return row && fnIdOf(row.fnId)
    },
  })
  const links = new Links({ nodeId, clock, peers })
  handlers.register({ calls: links.handlers })
  // `NodeLifecycle` reports a failure to catch up.
  catchUp.current.then(
    () => keys.caughtUp(),
    () => undefined,
  )
  const rotation = new Rotation(cluster, log)
  const announceNames = openAnnouncements(cluster, deps.networks)
  const close = () => {
    rotation[Symbol.dispose]()
    tokens[Symbol.dispose]()
  }
  return {
    authorizer,
    guard,
    tokens,
    links,
    rotation,
    announceNames,
    claimUploads: shareUploadClaims(cluster, exec),
    survey,
    [Symbol.dispose]: close,
  }
}
