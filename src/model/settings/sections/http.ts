/** The settings for requests and responses. Pure. */

import { openInvokeSince } from '../../routing/open-invoke.ts'
import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import {
  boolean,
  callerKind,
  countPerPeriod,
  headerMap,
  integer,
  mebibytes,
  string,
} from '../setting-types.ts'
import { isNotImage } from './service.ts'

/** The gateway applies these settings to a request before it becomes a call. */
export const access = {
  isPrivate: {
    name: 'private',
    type: boolean,
    default: false,
    help: "require a token or the app's invoke key for every call",
    note: 'See [Private functions](../topics/access.md#private-functions). `--prune` keeps it.',
    restarts: false,
  },
  hasOpenInvoke: {
    name: 'open-invoke',
    since: openInvokeSince,
    type: boolean,
    default: false,
    help: 'let anyone who knows its id call it at /invoke, as in Fn',
    note: "A function that Fn's API creates gets `true`. See [Calls by id](../topics/api.md#calls-by-id).",
    restarts: false,
  },
  isTcpOnly: {
    name: 'tcp-only',
    since: 13,
    type: boolean,
    default: false,
    help: 'refuse visitors at a port that is in both port and tcp, even with a trigger',
    note: 'It has no effect with `any_port`. `--prune` and a rollback keep it.',
    restarts: false,
    isAnnotationOnly: true,
  },
  rateLimit: {
    name: 'rate-limit',
    type: countPerPeriod,
    defaultText: 'no limit',
    help: 'requests to accept, such as 100/s or 600/m; further ones get 429',
    restarts: false,
  },
  rateLimitBy: {
    name: 'rate-limit-by',
    type: callerKind,
    defaultText: 'all callers share it',
    help: 'give each address, token or header:<name> its own --rate-limit',
    restarts: false,
    ignoredWhen: hasNoRateLimit,
  },
} as const satisfies Section

export const responses = {
  keepsPrefix: {
    name: 'keep-prefix',
    type: boolean,
    default: false,
    help: 'pass on the path of --host or --path, such as /api',
    note: 'See [Prefixes](../topics/routing.md#prefixes).',
    restarts: false,
  },
  isCompressed: {
    name: 'compress',
    type: boolean,
    default: false,
    help: 'compress text responses with brotli or gzip',
    note: 'See [Compression](../topics/routing.md#compression).',
    restarts: false,
    ignoredWhen: isPrecompressed,
  },
  isSpa: {
    name: 'spa',
    type: boolean,
    default: false,
    help: "serve a static site's index.html for pages that have no file",
    note: 'See [Static sites](../topics/static-sites.md#paths).',
    restarts: false,
    ignoredWhen: isNotStatic,
  },
} as const satisfies Section

/** The fields of an API v1 route that a function of API v2 lacks. v1-route.ts maps them. */
export const route = {
  path: {
    name: 'route',
    type: string('path', 'a path of at most 4096 characters', text =>
      /^\/\P{Cc}{0,4095}$/u.test(text),
    ),
    help: 'marks the function as the API v1 route with this path',
    note: 'The `timeout` of a route may be up to 86400 s.',
    restarts: true,
    isAnnotationOnly: true,
  },
  headers: {
    name: 'headers',
    type: headerMap,
    help: 'headers to add to responses under `/r/`',
    restarts: false,
    isAnnotationOnly: true,
  },
  jwtKey: {
    name: 'jwt-key',
    type: string('key', 'a string of at most 4096 characters', text => text.length <= 4096),
    help: 'every call needs a JWT signed with this key',
    restarts: false,
    isAnnotationOnly: true,
  },
  tmpMb: {
    name: 'tmpfs-size',
    type: mebibytes(1, 2 ** 20),
    help: "size of a container's `/tmp`",
    restarts: true,
    isAnnotationOnly: true,
    ignoredWhen: isNotImage,
  },
  // This setting has no `ignoredWhen`, because every route of IronFunctions sets it, whatever the
  // route's format.
  hotInstancesMax: {
    name: 'max-concurrency',
    type: integer(1, 2 ** 31 - 1),
    help: 'maximum number of instances on one node, as in IronFunctions',
    note: 'It is ignored if the format is `default` or `max_instances` is set.',
    restarts: false,
    isAnnotationOnly: true,
  },
} as const satisfies Section

function isNotStatic({ kind }: FnFacts): Reason {
  return kind !== 'static' && 'it applies only to static sites'
}

function isPrecompressed({ kind }: FnFacts): Reason {
  return kind === 'static' && 'a static site is always compressed'
}

function hasNoRateLimit({ annotations }: FnFacts): Reason {
  return !readSettings(access, annotations).rateLimit && 'it needs rate-limit'
}
