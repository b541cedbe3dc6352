/** Wires the webhook. Its code is loaded, and its timer runs, only if one is set. */

import { every } from '../base/faults.ts'
import type { Logger } from '../base/log.ts'
import { SingleFlight } from '../base/serial.ts'
import { systemClock } from '../base/time/clock.ts'
import { withTimeout } from '../base/time/wait.ts'
import type { ClusterStatus } from '../cluster/members/control.ts'
import type { ClusterParts } from '../cluster/parts.ts'
import type { Config } from '../config/config.ts'
import type { SecretBox } from '../store/secrets.ts'
import type { WireWebhook } from '../wire/operations/webhook.ts'
import type { Notifier } from './notifier.ts'

export interface WebhookService {
  describe(): Promise<WireWebhook>
  /** Returns why the message was not delivered. Rejects with `FndError` if no webhook is set. */
  test(): Promise<string | undefined>
}

export interface WebhookDeps {
  readonly config: Config
  readonly log: Logger
  readonly cluster: ClusterParts & { readonly secrets: SecretBox }
  readonly status: { cluster(isFresh: boolean): Promise<ClusterStatus> }
  readonly lifecycle: { readonly isStopping: boolean }
}

const checkMs = 5000
/** A message that is cut off by a shutdown may be sent again. */
const lastMessageMs = 2000

export function openWebhook(deps: WebhookDeps): WebhookService & AsyncDisposable {
  const { store } = deps.cluster
  const closing = new AbortController()
  let loading: Promise<Notifier> | undefined
  let timer: Disposable | undefined
  const load = (): Promise<Notifier> => {
    loading ??= loadNotifier(deps, closing.signal)
    return loading
  }
  const checks = new SingleFlight(async () => {
    if (!deps.lifecycle.isStopping) await (await load()).check()
  })
  const followRow = (): void => {
    if (!closing.signal.aborted && store.state.hasWebhook()) {
      timer ??= every(systemClock, 'notifying the webhook', checkMs, () => checks.run())
    } else {
      timer?.[Symbol.dispose]()
      timer = undefined
    }
  }
  store.onTable('webhook', followRow)
  followRow()
  return {
    describe: async () => (await load()).describe(),
    test: async () => (await load()).test(),
    async [Symbol.asyncDispose]() {
      await withTimeout(systemClock, checks.settled(), lastMessageMs)
      closing.abort()
      timer?.[Symbol.dispose]()
    },
  }
}

async function loadNotifier(deps: WebhookDeps, closing: AbortSignal): Promise<Notifier> {
  const { config, log, cluster, status } = deps
  const { store, state, secrets } = cluster
  const { Notifier } = await import('./notifier.ts')
  const notifier = new Notifier({
    endpoint: cluster,
    state,
    secrets,
    log,
    closing,
    clock: systemClock,
    dataDir: config.dataDir,
    sender: { clusterId: store.identity.clusterId, name: config.cluster.name },
    leaderId: () => store.member.lead,
    warnings: async () => (await status.cluster(false)).warnings,
  })
  cluster.problems.add(() => notifier.warnings())
  return notifier
}
