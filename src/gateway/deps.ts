/** What the routes that call functions need from the node. */
import type { FnRoute, Routes } from '../store/state/state.ts'
import type { CallRouteDeps, RouteCounter } from './call-handler.ts'
import type { CallTokens } from './invoke-key.ts'
import type { RateLimits } from './rate-limits.ts'
import type { VersionAt } from './version-url.ts'

export interface GatewayDeps extends CallRouteDeps<FnRoute> {
  readonly routes: Routes
  readonly tokens: CallTokens
  readonly rateLimits: Pick<RateLimits, 'take'>
  readonly versionAt: VersionAt
  readonly counterOf: (method: string, path: string) => RouteCounter
}
