/** Names what a site's project has, but its deploy will not publish or apply. */
import { type Dirent, readdirSync, readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { headersFile, redirectsFile } from '../../model/manifests/site.ts'
import { nearestDirWith, statOf } from '../trace/references.ts'
import type { SiteListing } from './list.ts'

const foreignRules = [
  ['netlify.toml', /^\s*\[\[(?:redirects|headers)\]\]/m],
  ['vercel.json', /"(?:redirects|rewrites|headers)"\s*:\s*\[/],
] as const

/** A checkout or a copy writes the source and the build at about the same time, in any order. */
const copyMsMax = 10_000

/** A site with rules of its own has presumably moved them there. */
export function foreignRuleWarnings(project: string, { files }: SiteListing): string[] {
  if (files.has(redirectsFile) || files.has(headersFile)) return []
  return foreignRules.flatMap(([name, rules]) => {
    const dir = nearestDirWith(resolve(project), name)
    if (dir === undefined || !rules.test(readFileSync(join(dir, name), 'latin1'))) return []
    return `warning: fnd does not read the rules in ${name}; write them as ${redirectsFile} and ${headersFile}`
  })
}

/** `served` is the directory that the project's build writes. */
export function staleBuildWarnings(
  project: string,
  served: string,
  { files }: SiteListing,
): string[] {
  const builtMs = files.values().reduce((ms, { stat }) => Math.max(ms, stat?.mtimeMs ?? 0), 0)
  const changed = ['index.html', 'src', 'public']
    .values()
    .flatMap(name => filesAt(project, name))
    .find(path => (statOf(join(project, path))?.mtimeMs ?? 0) > builtMs + copyMsMax)
  if (changed === undefined) return []
  return [`warning: ${changed} is newer than ${served}; build the site again, or pass --build`]
}

function* filesAt(project: string, path: string): Generator<string> {
  if (statOf(join(project, path))?.isDirectory() !== true) return yield path
  for (const entry of entriesOf(join(project, path))) {
    if (entry.name.startsWith('.')) continue
    if (entry.isDirectory()) yield* filesAt(project, `${path}/${entry.name}`)
    else if (entry.isFile()) yield `${path}/${entry.name}`
  }
}

/** The source is not being deployed, and need not be readable. */
function entriesOf(dir: string): Dirent[] {
  try {
    return readdirSync(dir, { withFileTypes: true })
  } catch (cause) {
    if ((cause as NodeJS.ErrnoException).syscall === undefined) throw cause
    return []
  }
}
