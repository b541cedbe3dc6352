/** Recognises the files that describe or unlock a deployment, and are no part of the app. */
import { join } from 'node:path'
import { isWholeApp } from '../model/manifests/manifest.ts'
import type { BundleContent } from './bundle.ts'
import { isInstalled } from './directory/rules.ts'
import { readDockerIgnore } from './dockerignore.ts'
import { isBelow, slashed } from './platform.ts'

const dockerfiles = /(?:^|[/.])(?:docker|container)file(\.[^/.]+)?$/i
const webExtension = /^\.(?:html?|md|txt|[cm]?js|json|css|svg|png|jpe?g|gif|webp|avif|pdf)$/i
const composeFiles = /(?:^|\/)(?:docker-)?compose(?:[.-][\w.-]+)?\.ya?ml$/i
const serverConfigs =
  /(?:^|\/)(?:(?:nginx|httpd|default)\.conf(?:\.template)?|Caddyfile|fly\.toml)$/
const passwordFiles = /(?:^|[/.])htpasswd$|(?:^|\/)\.kamal\/secrets[^/]*$/
const railsKeys = /(?:^|\/)(?:master|credentials\/[^/]+)\.key$/

const namesShownMax = 20

/** A site may have a page about Dockerfiles, or an editor's `dockerfile.js`. */
export function isDockerfile(path: string): boolean {
  const found = dockerfiles.exec(path)
  return found !== null && !webExtension.test(found[1] ?? '')
}

export function holdsCredentials(path: string): boolean {
  return passwordFiles.test(path) || railsKeys.test(path)
}

export function isDeploymentFile(path: string): boolean {
  return composeFiles.test(path) || serverConfigs.test(path) || holdsCredentials(path)
}

/**
 * Returns a test for the deployment files that the `.dockerignore` of `dir` names. Its other lines
 * cannot be followed without a build, because they name what a build makes, such as `dist`.
 */
export function ignoredDeploymentFiles(dir: string): (file: string) => boolean {
  const rules = readDockerIgnore(join(dir, '.dockerignore'))
  return file => {
    if (!isBelow(file, dir)) return false
    const path = slashed(file.slice(dir.length + 1))
    return isDeploymentFile(path) && !isInstalled(`/${path}`) && rules.ignores(path)
  }
}

/** Without its key, Rails fails at its start with an error that does not mention the deploy. */
export function railsKeyWarnings(leftOut: readonly string[]): string[] {
  const keys = leftOut.filter(path => railsKeys.test(path)).join(', ')
  return keys === '' ? [] : [`warning: without ${keys}, Rails needs the secret RAILS_MASTER_KEY`]
}

/** Names what a bundle has although the `.dockerignore` of its directory keeps it out of images. */
export function dockerIgnoreWarnings(dir: string, { files, manifest }: BundleContent): string[] {
  const rules = readDockerIgnore(join(dir, '.dockerignore'))
  const names = new Set<string>()
  for (const { content } of files) {
    if (!('file' in content) || !isBelow(content.file, dir)) continue
    const path = slashed(content.file.slice(dir.length + 1))
    if (isRoutinelyIgnored(path) || !rules.ignores(path)) continue
    const parts = path.split('/')
    const dirs = parts.slice(1).map((_, at) => parts.slice(0, at + 1).join('/'))
    const top = dirs.find(one => rules.ignores(one) && !rules.hasExceptionIn(one))
    names.add(top === undefined ? path : `${top}/`)
  }
  if (names.size === 0) return []
  const shown = [...names].sort().slice(0, namesShownMax).join(', ')
  const more = names.size > namesShownMax ? ` and ${names.size - namesShownMax} more` : ''
  const way = isWholeApp(manifest) ? 'list it in .fndignore' : 'pass --exclude'
  const advice = `if it is private, ${way}`
  return [`warning: deployed although .dockerignore names it: ${shown}${more}; ${advice}`]
}

/** Nearly every `.dockerignore` names these, and not because they are private. */
function isRoutinelyIgnored(path: string): boolean {
  return isInstalled(`/${path}`) || isDockerfile(path) || /(?:^|\/)\.\w+ignore$/.test(path)
}
