/** Finds an access rule of another platform that a bundle would be served without. */

import { realpathSync } from 'node:fs'
import { dirname, join, posix, resolve } from 'node:path'
import type { DroppedRule } from '../../model/manifests/dropped-rule.ts'
import { siteDir } from '../../model/manifests/site.ts'
import type { BundleContent, BundleFile } from '../bundle.ts'
import { textAt } from '../files.ts'
import { isBelow, relativePath } from '../platform.ts'
import { commandsReachedFrom } from '../service/commands.ts'
import { statOf } from '../trace/references.ts'
import { gatewayFiles, gatewayFilesOfService } from './gateways.ts'
import { cloudflareRules, edgeRules, middlewareAbove, routesOfFunction } from './middleware.ts'
import type { Served } from './rule.ts'
import { directoryRules, hostRules, unappliedRules } from './site-config.ts'

/** `path` is the deployed file or directory, or the directory that a site serves. */
export function findDroppedRule(path: string, content: BundleContent): DroppedRule | undefined {
  const { manifest, files } = content
  const real = realpathSync(path)
  if (manifest.kind === 'static') {
    const paths = files.flatMap(one =>
      one.path.startsWith(`${siteDir}/`) ? one.path.slice(siteDir.length) : [],
    )
    return siteRules(
      { dir: real, paths },
      paths.map(one => one.slice(1)),
    )[0]
  }
  if (manifest.kind === 'service') {
    const { web } = manifest.processes
    if (web === undefined) return undefined
    const [file] = gatewayFilesOfService(real)
    return file
      ? { file, fix: 'check the caller in the service instead' }
      : serverRules(real, web, files)[0]
  }
  const entry = files.filter(one => one.path === manifest.entry).flatMap(sourceOf)[0]
  if (entry === undefined) return undefined
  if (manifest.kind === 'module') return functionRules(entry, content.inputs)[0]
  const dir = statOf(real)?.isDirectory() ? real : dirname(real)
  return serverRules(dir, relativePath(dir, realpathSync(entry)), files)[0]
}

function sourceOf({ origin, content }: BundleFile): string[] {
  return [origin ?? ('file' in content ? content.file : [])].flat()
}

function siteRules(served: Served, applied: readonly string[] = []): DroppedRule[] {
  return [
    ...directoryRules(served),
    ...hostRules(served),
    ...unappliedRules(served, applied),
    ...cloudflareRules(served),
    ...edgeRules(served),
  ]
}

/** Code that the function loads is assumed to be applied by it. */
function functionRules(entry: string, loaded: readonly string[]): DroppedRule[] {
  const served = { dir: dirname(entry), paths: routesOfFunction(entry) }
  const chain = 'import it in the function, as in: export const onRequest = [middleware, handler]'
  const fix = 'check the caller in the function instead'
  return [
    ...middlewareAbove(entry).map(file => ({ file, fix: chain })),
    ...gatewayFiles(entry).map(file => ({ file, fix })),
    ...[...hostRules(served), ...edgeRules(served)].map(({ file }) => ({ file, fix })),
  ].filter(({ file }) => !loaded.includes(file) || /\.json$/.test(file))
}

/** Servers that hand out the files of a directory, and read no `.htaccess`. */
const fileServers = [
  /\bphp[\d.]*\s(?=.*(?<!\S)-S\b)(?:.*(?<!\S)-t[ =]?(?<dir>\S+))?/,
  /\bfrankenphp php-server\b(?:.*(?:--root|-r)[ =](?<dir>\S+))?/,
  /\bheroku-php-nginx\b(?!.*\s-[Cc]\b)(?:.*\s(?<dir>[^\s-]\S*)\s*$)?/,
  /-m http\.server\b(?:.*(?:--directory|-d)[ =](?<dir>\S+))?/,
  /\bbusybox httpd\b(?:.*-h ?(?<dir>\S+))?/,
  new RegExp(
    String.raw`(?:^|npx (?:-\S+ )*|exec )(?:serve|http-server|sirv)(?![\w-])` +
      String.raw`(?:.*?(?<!\s-[lpa]|--listen|--port)\s(?<dir>[\w.][\w./-]*))?`,
  ),
]

/** Any other server is the project's own, which decides what it serves. */
function serverRules(dir: string, command: string, files: readonly BundleFile[]): DroppedRule[] {
  const lines = commandsReachedFrom(dir, { web: command })
    .flatMap(({ text }) => text.replace(/\\\n|["']|^\s*#.*/gm, '').split(/[\n;&|]/))
    .map(line => line.trim())
  return lines.flatMap(line => {
    const found = fileServers.map(one => one.exec(line)).find(Boolean)
    const isLaravel = /\b(?:artisan|spark) serve\b/.test(line)
    if (!found && !isLaravel) return []
    const named = resolve(dir, isLaravel ? 'public' : (found?.groups?.dir ?? '.'))
    const root = statOf(named)?.isDirectory() ? realpathSync(named) : dir
    const paths = files
      .flatMap(sourceOf)
      .flatMap(file => (isBelow(file, root) ? `/${relativePath(root, file)}` : []))
    // PHP serves files beside a router script only where that returns false.
    const router = /\s-S\b.*\s(\S+\.php)\b/.exec(line)?.[1]
    const isRouted = router !== undefined && !/\breturn\s+false\b/i.test(textAt(join(dir, router)))
    const reachable = isRouted ? paths.filter(one => one === `/${posix.basename(router)}`) : paths
    const fix = 'start a server that applies it, such as Apache in a Dockerfile'
    return siteRules({ dir: root, paths: reachable }).map(rule => ({ ...rule, fix }))
  })
}
