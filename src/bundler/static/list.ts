/** Lists the files that a static site publishes. */
import { existsSync, readdirSync, realpathSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isHiddenPath } from '../../model/manifests/site.ts'
import type { FileOnDisk } from '../bundle.ts'
import { holdsCredentials, isDeploymentFile, isDockerfile } from '../deployment-files.ts'
import type { LeftOut } from '../directory/list.ts'
import { defaultReason, type LeftOutReason } from '../directory/rules.ts'
import { isDataDir } from '../files.ts'
import { readIgnoreRules } from '../ignore-rules.ts'
import { isWithin, relativePath } from '../platform.ts'

export interface SiteListing {
  /** By path in the site. A link is listed as the files that it leads to. */
  readonly files: ReadonlyMap<string, FileOnDisk>
  readonly leftOut: readonly LeftOut[]
}

const projectFiles = /^(?:node_modules|app\.ya?ml)$|(?:^|\/)func\.(?:ya?ml|json)$/i

export function listSite(
  dir: string,
  envFiles: readonly string[],
  projectDir?: string,
): SiteListing {
  const root = realpathSync(dir)
  const rules = readIgnoreRules(root, projectDir)
  const files = new Map<string, FileOnDisk>()
  const leftOut: LeftOut[] = []
  const usesDocker = readdirSync(root).some(name => name === '.dockerignore' || isDockerfile(name))
  // Deeper in a site that is not built with Docker, a Compose file is an example for its readers.
  const isPrivate = (path: string): boolean =>
    usesDocker || !path.includes('/') ? isDeploymentFile(path) : holdsCredentials(path)

  const whyLeftOut = (path: string): LeftOutReason | undefined => {
    const file = join(root, path)
    const stat = statSync(file)
    if (isHiddenPath(path)) return 'dotfile'
    if (!stat.isFile() && !stat.isDirectory()) return 'socket, pipe or device'
    if (stat.isFile() && isDockerfile(path)) return 'project file'
    const verdict = rules.verdictOn(file, !stat.isFile())
    if (verdict) return verdict === 'ignored' ? '.fndignore' : undefined
    if (projectFiles.test(path)) return 'project file'
    if (stat.isFile() && isPrivate(path)) return 'deployment file'
    if (envFiles.includes(file)) return 'environment file'
    return defaultReason(file, '', stat.isFile())
  }
  /** A link must not publish what is left out under its own name. */
  const whyUnfollowed = (real: string, above: readonly string[]): LeftOutReason | undefined => {
    if (!isWithin(real, root)) return 'link to outside the project'
    if (above.includes(real)) return 'circular link'
    return whyLeftOut(relativePath(root, real))
  }
  const visit = (path: string, above: readonly string[]): void => {
    const named = join(root, path)
    if (!existsSync(named)) return void leftOut.push({ path, reason: 'dangling link' })
    const file = realpathSync(named)
    const reason = whyLeftOut(path) ?? (file === named ? undefined : whyUnfollowed(file, above))
    const stat = statSync(file)
    if (reason !== undefined) leftOut.push({ path, reason })
    else if (stat.isFile()) files.set(path, { file, bytes: stat.size, stat })
    else visitDir(`${path}/`, file, above)
  }
  const visitDir = (path: string, real: string, above: readonly string[]): void => {
    if (isDataDir(real)) leftOut.push({ path: path.slice(0, -1), reason: 'data directory of fnd' })
    else for (const name of readdirSync(real).sort()) visit(path + name, [...above, real])
  }
  visitDir('', root, [])
  composeMixedPaths(files)
  return { files, leftOut }
}

/** A node looks for a path with all accents composed or all decomposed, but not for mixtures. */
function composeMixedPaths(files: Map<string, FileOnDisk>): void {
  for (const [path, file] of files) {
    if (path === path.normalize('NFD') || files.has(path.normalize('NFC'))) continue
    files.delete(path)
    files.set(path.normalize('NFC'), file)
  }
}
