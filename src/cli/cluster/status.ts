import { CliError } from '../../base/cli-error.ts'
import { countOf } from '../../base/format.ts'
import { ageText } from '../../volumes/messages/texts.ts'
import type {
  WireRedisStatus,
  WireScale,
  WireStatus,
  WireVirtualIp,
} from '../../wire/operations/status.ts'
import { mebibytes } from '../apps/redis.ts'
import type { FndClient } from '../client.ts'
import { collectValues } from '../flags/options.ts'
import {
  groupFields,
  instanceFields,
  serviceCountFields,
  troubleLines,
} from '../output/service-text.ts'
import { formatFields } from '../output/table.ts'
import { printable } from '../output/terminal-text.ts'
import type { CliCommand } from '../session.ts'

interface StatusOptions {
  readonly ignore?: readonly string[]
  readonly strict?: boolean
}

export function addStatus(program: CliCommand): void {
  program
    .command('status')
    .description("show apps that are down, the cluster's health, and remedies")
    .option(
      '--ignore <code>',
      'show this warning, but do not exit with 6 for it; repeatable',
      collectValues,
    )
    .option('--strict', 'exit with 6 for any current problem, also an app that is down')
    .example('fnd status', 'exits with 0 if the cluster is healthy')
    .example('fnd status --url https://n2.example.com', 'as another node sees it')
    .example('fnd status --ignore disk-low', 'exits with 0 despite that warning')
    .example('fnd status --json', 'for scripts')
    .run(async (session, options: StatusOptions) => {
      const { client } = session
      const [status, scale] = await Promise.all([
        client.request('GET /fnd/v1/status', { query: { check: 'true' } }),
        scaleFrom(client),
      ])
      await session.print({ ...status, scale }, () => statusText(status, scale, client.url))
      const { health, warnings } = status.cluster
      if (health === 'no-quorum')
        throw new CliError('no-quorum', 'the cluster has no quorum and accepts no changes')
      // A crash is over by the time it is reported, so it never counts.
      const counted = warnings.filter(
        ({ code, expected }) =>
          ((options.strict && code !== 'fnd-crashed') || !expected) &&
          !options.ignore?.includes(code),
      )
      if (counted.length > 0 && warnings.some(({ code }) => code === 'node-wiped')) {
        throw new CliError('degraded', 'this node lost its data, and refuses calls and changes', {
          hint: 'rejoin it as the node-wiped warning describes',
        })
      }
      if (counted.length > 0) {
        const others = warnings.length - counted.length
        throw new CliError(
          'degraded',
          `the cluster works, with ${countOf(warnings.length, 'warning')}` +
            (others > 0 ? `; the exit code ignores ${others} of them` : ''),
        )
      }
    })
}

/** Returns undefined if the server gives no hint. */
async function scaleFrom(client: FndClient): Promise<WireScale | undefined> {
  const response = await client.open('GET /fnd/v1/scale')
  return response.ok ? await response.json() : undefined
}

function scaleText({ hint, nodes, reasons }: WireScale): string {
  const what = hint === 'steady' ? hint : `${hint} to ${countOf(nodes, 'node')}`
  return `${what}: ${reasons[0]?.message}`
}

function virtualIpText({ addresses, holder_id: id, holder_name: name }: WireVirtualIp): string {
  const holder = id === null ? 'no node' : `${name ?? '?'} (node ${id})`
  return `${addresses.join(', ')} held by ${holder}`.trim()
}

function backupLines({ last_backup_at: at }: WireStatus): [string, string][] {
  if (at === null) return [['backup', 'none is recorded; make one with: fnd backup']]
  return [['backup', `the last complete one is ${ageText(Date.now() - Date.parse(at))} old`]]
}

function redisText({ apps, bytes, connections, addresses }: WireRedisStatus): string {
  const here = `${countOf(connections, 'connection')} at ${addresses.join(' and ') || 'no port'}`
  return `${countOf(apps, 'app')} with ${mebibytes(bytes)}, ${here}`
}

function statusText(status: WireStatus, scale: WireScale | undefined, url: string): string {
  const { cluster, services = [] } = status
  const leader =
    cluster.leader_id === null
      ? 'none is known'
      : `${cluster.leader_name ?? '?'} (node ${cluster.leader_id}), term ${cluster.term}`
  const voters = cluster.voters.length
  const pending = cluster.commit_index - cluster.applied_index
  const lines = [
    ['cluster', `${cluster.health} (${cluster.id})`],
    ...serviceCountFields(services),
    ...instanceFields(services),
    ...groupFields(services),
    ['leader', leader],
    ['quorum', `${cluster.voters_alive} of ${voters} alive, ${cluster.quorum} needed`],
    [
      'nodes',
      `${countOf(voters, 'voter')}, ${countOf(cluster.learners.length, 'learner')}` +
        (cluster.is_joint ? ', changing' : ''),
    ],
    ...(status.virtual_ip ? [['virtual IP', virtualIpText(status.virtual_ip)] as const] : []),
    ...(scale === undefined ? [] : [['scale', scaleText(scale)] as const]),
    [
      'this node',
      `${cluster.name} (node ${cluster.node_id}): ${cluster.role}, ${cluster.state}, ` +
        `fnd ${status.version ?? '?'} at ${url}`,
    ],
    [
      'log',
      `applied ${cluster.applied_index}, ${pending} committed and not applied, ` +
        `last ${cluster.last_index}`,
    ],
    [
      'calls',
      `${status.calls_running ?? 0} running here, ${status.calls_waiting ?? 0} waiting, ` +
        `${countOf(status.instances ?? 0, 'instance')}, ` +
        `${status.memory_mb_used ?? 0} MB used, ${status.memory_mb_available ?? 0} MB free`,
    ],
    ...(status.redis ? [['redis', redisText(status.redis)] as const] : []),
    ...backupLines(status),
  ] as const
  const warnings = cluster.warnings.flatMap(({ code, message, hint }) => [
    `  ${printable(message)} [${printable(code)}]`,
    `        → ${printable(hint)}`,
  ])
  const replaced = cluster.warnings.find(({ code }) => code === 'cluster-replaced')
  return [
    ...(replaced ? [`${printable(replaced.message)}.`, ''] : []),
    ...troubleLines(services),
    formatFields(lines),
    ...(warnings.length === 0 ? [] : ['', 'Warnings:', ...warnings]),
  ].join('\n')
}
