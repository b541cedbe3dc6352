/**
 * The version and commit of a node. Its row holds both in the one `version` column, as semver build
 * metadata (`0.3.0+commit.1a2b3c4`), so that nodes of every release store the same row.
 */
import type { Node } from '../../model/objects.ts'

export interface Build {
  readonly version: string
  readonly commit: string | undefined
}

type Versions = Pick<Node, 'version' | 'commandVersion'>

/** The first two releases both report 0.1.0 and no commit, but differ in their command version. */
const commitsOfFirstReleases: Readonly<Record<number, string>> = { 3: 'ae7da61', 5: 'f532011' }

export function rowVersion(version: string, commit: string): string {
  return `${version}${version.includes('+') ? '.' : '+'}commit.${commit}`
}

export function buildOf({ version, commandVersion }: Versions): Build {
  const [, number, commit] = /^(.+?)[+.]commit\.(.+)$/.exec(version) ?? []
  if (number !== undefined) return { version: number, commit }
  return {
    version,
    commit: version === '0.1.0' ? commitsOfFirstReleases[commandVersion] : undefined,
  }
}

/** `0.3.0 1a2b3c4`, for messages. */
export function buildText(node: Versions): string {
  const { version, commit } = buildOf(node)
  return commit === undefined ? version : `${version} ${commit}`
}
