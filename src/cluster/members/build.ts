/**
 * The version and commit of a node. Its row holds both in the one `version` column, as semver build
 * metadata (`0.3.0+commit.1a2b3c4`), so that nodes of every release store the same row.
 */
import type { Node } from '../../model/objects.ts'

export interface Build {
  readonly version: string
  readonly commit: string | undefined
}

type Versions = Pick<Node, 'version'>

export function rowVersion(version: string, commit: string): string {
  return `${version}${version.includes('+') ? '.' : '+'}commit.${commit}`
}

export function buildOf({ version }: Versions): Build {
  const [, number = version, commit] = /^(.+?)[+.]commit\.(.+)$/.exec(version) ?? []
  return { version: number, commit }
}

/** `0.3.0 1a2b3c4`, for messages. */
export function buildText(node: Versions): string {
  const { version, commit } = buildOf(node)
  return commit === undefined ? version : `${version} ${commit}`
}
