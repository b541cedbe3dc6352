/** The settings of queued calls. Pure. */

import { type FnFacts, type Reason, readSettings, type Section } from '../setting.ts'
import { boolean, destination, duration, integer, methodNames, rate } from '../setting-types.ts'

export const queue = {
  isAsync: {
    name: 'async',
    type: boolean,
    default: false,
    help: 'queue every call that arrives at a trigger, and respond with 202',
    note: 'In YAML, `type: async` means the same.',
    // Instances see this setting in FN_TYPE.
    restarts: true,
  },
  asyncMethods: {
    name: 'async-methods',
    type: methodNames,
    defaultText: 'all',
    help: 'with --async, queue only these methods; others reach the function directly',
    restarts: false,
    ignoredWhen: isNotAsync,
  },
  asyncStatus: {
    name: 'async-status',
    type: { ...integer(200, 204), placeholder: 'status' },
    default: 202,
    help: 'with --async, the status that acknowledges a call; only 202 has a body',
    restarts: false,
    ignoredWhen: isNotAsync,
  },
  attempts: {
    name: 'attempts',
    type: integer(1, 100),
    default: 3,
    help: 'attempts before a queued call counts as failed',
    restarts: false,
  },
  retryDelayMs: {
    name: 'retry-delay',
    type: duration('0s', '1d'),
    default: '1s',
    help: 'delay before the first retry; it doubles with each retry',
    note: 'Jitter shortens each delay by up to a quarter.',
    restarts: false,
    ignoredWhen: delayIsNeverUsed,
  },
  retryDelayMsMax: {
    name: 'max-retry-delay',
    type: duration('0s', '1d'),
    default: '10m',
    help: 'maximum delay between retries',
    note: 'If it is not set and `retry_delay` is longer than the default, that is the maximum.',
    restarts: false,
    ignoredWhen: hasNoRetries,
  },
  runningMax: {
    name: 'max-running',
    type: integer(1, 1000),
    default: 100,
    help: 'queued calls that may run at once in the cluster',
    note: 'Unless it is set, a web service gets [only as many as it works on](../topics/queue.md#queued-calls-of-a-web-service).',
    restarts: false,
  },
  startIntervalMs: {
    name: 'max-rate',
    type: rate,
    defaultText: 'no limit',
    help: 'pace at which queued calls start in the cluster, such as 10/s; the others wait',
    note: 'See [Pacing](../topics/queue.md#pacing).',
    restarts: false,
  },
  isPaused: {
    name: 'paused',
    type: boolean,
    default: false,
    help: 'accept queued calls, but start none',
    note: '`fnd calls pause` sets it. `--prune` keeps it, and `fnd export` omits it.',
    restarts: false,
    isAnnotationOnly: true,
  },
  waitingMax: {
    name: 'max-waiting',
    type: integer(1, 1_000_000_000),
    default: 1_000_000,
    help: 'unfinished calls that the queue holds; further calls get 429',
    restarts: false,
  },
  timeoutMs: {
    name: 'async-timeout',
    type: duration('1s', '6h'),
    defaultText: "the function's timeout",
    help: 'time limit of one attempt, up to 6h',
    restarts: false,
  },
  keepResultsMs: {
    name: 'keep-results',
    type: duration('0s', '365d'),
    default: '1d',
    help: 'how long to keep successful and cancelled calls',
    note: 'They are dropped earlier when the queue needs space.',
    restarts: false,
  },
  keepFailedMs: {
    name: 'keep-failed',
    type: duration('0s', '365d'),
    default: '14d',
    help: 'how long to keep failed calls',
    note: 'They are never dropped earlier. A queue over half full does not keep their responses.',
    restarts: false,
  },
  onSuccess: {
    name: 'on-success',
    type: destination,
    help: 'send the response body of each successful call to this function or URL',
    restarts: false,
  },
  onFailure: {
    name: 'on-failure',
    type: destination,
    help: 'send the request body of each failed call to this function or URL',
    restarts: false,
  },
} as const satisfies Section

function isNotAsync({ annotations }: FnFacts): Reason {
  return !readSettings(queue, annotations).isAsync && 'it needs async'
}

function hasNoRetries({ annotations }: FnFacts): Reason {
  return readSettings(queue, annotations).attempts === 1 && 'with attempts 1 there are no retries'
}

function delayIsNeverUsed(facts: FnFacts): Reason {
  const { retryDelayMs = 0, retryDelayMsMax = Infinity } = readSettings(queue, facts.annotations)
  return hasNoRetries(facts) || (retryDelayMs > retryDelayMsMax && 'max-retry-delay is shorter')
}
