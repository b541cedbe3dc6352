/** Finds the host's Node, for the functions and web services with the runtime `node`. */

import { statSync } from 'node:fs'
import { FndError } from '../../base/errors.ts'
import { anyNode, rangeConjunction } from '../../model/manifests/on-node.ts'

export interface NodeInstall {
  /** The executable itself, not a version manager's wrapper. */
  readonly path: string
  /** Without the `v`. */
  readonly version: string
}

const recheckMs = 10_000
const runMsMax = 10_000

/** `range` is the project's `engines.node`. `version` is undefined on a host without Node. */
export function fitsNode(version: string | undefined, range = anyNode): boolean {
  const release = version?.replace(/-.*/, '')
  if (release === undefined) return false
  return range.split(rangeConjunction).every(one => Bun.semver.satisfies(release, one))
}

export class HostNode {
  readonly #isUsable: (node: NodeInstall) => Promise<boolean>
  #known: { readonly stamp: string; readonly found: Promise<NodeInstall | undefined> } | undefined
  #version: string | undefined
  #checkedMs = Number.NEGATIVE_INFINITY

  /** A Node that instances cannot use counts as none. */
  constructor(isUsable: (node: NodeInstall) => Promise<boolean>) {
    this.#isUsable = isUsable
  }

  /** Looks at the server's PATH each time, and runs the command only if it has changed. */
  async find(): Promise<NodeInstall | undefined> {
    const command = Bun.which('node')
    const stamp = command
      ? `${command} ${statSync(command, { throwIfNoEntry: false })?.ctimeMs}`
      : ''
    if (this.#known?.stamp !== stamp) this.#known = { stamp, found: this.#examine(command) }
    const found = await this.#known.found
    if (found === undefined) this.#known = undefined
    this.#version = found?.version
    return found
  }

  /** Rejects with `FndError` unless the version fits. */
  async require(range: string | undefined): Promise<NodeInstall> {
    const node = await this.find()
    if (node !== undefined && fitsNode(node.version, range)) return node
    throw noNodeError(range, [node?.version])
  }

  /** The last known version, for load reports. A read refreshes it in the background when due. */
  get version(): string | undefined {
    if (performance.now() - this.#checkedMs > recheckMs) {
      this.#checkedMs = performance.now()
      void this.find()
    }
    return this.#version
  }

  async #examine(command: string | null): Promise<NodeInstall | undefined> {
    const node = await describe(command)
    return node !== undefined && (await this.#isUsable(node)) ? node : undefined
  }
}

async function describe(command: string | null): Promise<NodeInstall | undefined> {
  if (command === null) return undefined
  try {
    const argv = [command, '-p', 'process.versions.node + " " + process.execPath']
    const child = Bun.spawn(argv, { stdin: 'ignore', stderr: 'ignore', timeout: runMsMax })
    const [, version, path] = /^(\d+\.\d+\.\S+) (\/.+)/.exec(await child.stdout.text()) ?? []
    return version === undefined || path === undefined ? undefined : { version, path }
  } catch {
    // A command that cannot be run is as good as none.
    return undefined
  }
}

/** `versions` are those of the nodes that were considered. */
export function missingNodeText(
  range: string | undefined,
  versions: (string | undefined)[],
): string {
  const found = [...new Set(versions.filter(Boolean))].join(', ') || 'none'
  // A further range is named only if it has ruled a version out.
  const rulesOut = (part: string) => versions.some(one => one && !fitsNode(one, part))
  const parts = range?.split(rangeConjunction).filter((part, at) => at === 0 || rulesOut(part))
  const wanted = parts && range !== anyNode ? `Node ${parts.join(rangeConjunction)}` : 'Node'
  return `it needs ${wanted} on the server's PATH (found: ${found})`
}

export function noNodeError(
  range: string | undefined,
  versions: (string | undefined)[],
  message = 'The function cannot start',
): FndError {
  const reason = missingNodeText(range, versions)
  return new FndError('init-failed', {
    message,
    detail: `${reason}; install it, or use --runtime embedded`,
    failure: { cause: 'no-runtime', reason, output: '' },
  })
}
