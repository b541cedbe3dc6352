/** Prints the result of the deploy of a file, a directory or an image. */
import { assert } from '../../../base/errors.ts'
import { shellWord } from '../../../base/shell-word.ts'
import { processNotes } from '../../apps/processes.ts'
import { curlOf, privateNotes } from '../../limits/text.ts'
import { describeScheduleWrite } from '../../output/schedule-text.ts'
import type { Session } from '../../session.ts'
import { digestKey } from '../plan/conflicts.ts'
import type { Deployed, DeployResult } from '../types.ts'
import { hostNotes, listAddresses, prefixNotes, publishedNotes, tcpNotes } from './addresses.ts'

export async function reportSingle(
  session: Session,
  { fns: [fn], functions: [deployed], changes }: DeployResult,
  startedMs: number,
): Promise<void> {
  assert(fn && deployed, 'the deploy has one function')
  const { image, content, stored, annotations: sent } = fn
  const pin = content ? undefined : { image, digest: sent[digestKey] || null }
  // While watching, print one document per line.
  const json = JSON.stringify({ ...deployed, ...pin }, null, session.flags.watch ? 0 : 2)
  if (session.isJson) return session.terminal.line(json)
  const path = `${deployed.app}/${deployed.fn}`
  const isSite = content?.manifest.kind === 'static'
  const url = deployed.url && isSite ? deployed.url.replace(/\/?$/, '/') : deployed.url
  const lines = [
    `deployed ${path} in ${((performance.now() - startedMs) / 1000).toFixed(2)} s`,
    ...(pin?.digest ? [`  pinned to ${pin.digest}`] : []),
    ...describeAddresses({ ...deployed, url }, session.flags.isDev),
    ...tcpNotes(deployed),
    ...publishedNotes(deployed),
    ...privateNotes(deployed),
    ...(deployed.note === undefined ? [] : [deployed.note]),
    ...(await describeScheduleWrite(path, { stored, sent, changes })),
  ]
  await session.terminal.line(lines.join('\n'))
}

function describeAddresses(deployed: Deployed, isDev?: boolean): string[] {
  const { app, fn, version, staged, url, host_urls = [] } = deployed
  if (staged !== undefined) {
    return [
      `v${version} gets ${staged.percent}% of the calls; try it at:\n  ${staged.url}`,
      `send it all calls with:\n  fnd traffic ${shellWord(`${app}/${fn}`)} v${version}=100%`,
    ]
  }
  if (deployed.has_web === false) return processNotes(deployed)
  return [
    ...listAddresses(host_urls.concat(url ?? []), isDev).map(one => `  ${one}`),
    url === null
      ? `it has no URL; call it with:\n  fnd call ${shellWord(`${app}/${fn}`)}`
      : `call it with:\n  ${curlOf(deployed)} ${url}`,
    ...[processNotes, hostNotes, prefixNotes].flatMap(notesOf => notesOf(deployed)),
  ]
}
