import { FndError, StartError } from '../../base/errors.ts'
import { commandVersionGiven } from '../../base/version.ts'
import type { Command } from './commands.ts'
import { auditVersion } from './kinds/access/audit.ts'
import { ruleOf } from './kinds.ts'

/**
 * A command in the log: one byte of version, then JSON in UTF-8. A version says which kinds of
 * commands exist and what they mean, so it must be raised in every release that has a new kind, a
 * changed meaning, a new setting, or a new entry in `features.ts`.
 */
export const ownCommandVersion = 13

/** The newest version that this fnd understands. A test build may simulate a later fnd. */
export const commandVersion = commandVersionGiven ?? ownCommandVersion

/** The version of a new cluster. Never changed: a node may replay the log from its first entry. */
export const firstClusterVersion = 3

const encoder = new TextEncoder()
const decoder = new TextDecoder('utf-8', { fatal: true })

/**
 * The version from which nodes can apply the command; `featuresOf` adds what its values need.
 * Infinite for an unknown kind, which a node of a later version may have forwarded.
 */
export function versionNeeded(command: Command): number {
  if (command.audit !== undefined) return Math.max(auditVersion, versionOfKind(command.type))
  return versionOfKind(command.type)
}

export function versionOfKind(type: Command['type']): number {
  if (type === 'batch') return 4
  // `cluster.note` always needs the next version, so that upgrades can be tested.
  if (type === 'cluster.note') return commandVersionGiven ?? ownCommandVersion + 1
  return ruleOf(type)?.since ?? Number.POSITIVE_INFINITY
}

/**
 * Encodes for members that understand commands up to `clusterVersion`. Throws `FndError`
 * `upgrade-pending` when one of them would not understand this.
 */
export function encodeCommand(command: Command, clusterVersion: number): Uint8Array {
  if (versionNeeded(command) > clusterVersion) {
    throw new FndError('upgrade-pending', {
      detail: `${command.type} needs version ${versionNeeded(command)}, not ${clusterVersion}`,
    })
  }
  // Below 128, so that it is one byte of UTF-8 too.
  const version = String.fromCharCode(Math.min(clusterVersion, commandVersion))
  return encoder.encode(version + JSON.stringify(command))
}

/** Throws for an unknown version, since guessing could make this replica diverge. */
export function decodeCommand(bytes: Uint8Array): Command {
  checkCommandVersion(bytes[0] ?? 0)
  // Decoding everything and slicing the string is cheaper than creating a view of the bytes.
  const command: Command = JSON.parse(decoder.decode(bytes).slice(1))
  if (command.type === 'cluster.version') checkCommandVersion(command.version)
  return command
}

/** Throws `StartError` when this fnd does not understand commands of that version. */
export function checkCommandVersion(version: number): void {
  if (version >= 1 && version <= commandVersion) return
  throw new StartError(
    `The log holds a command of version ${version}, this fnd knows versions up to ` +
      `${commandVersion}. The data directory was used by a newer fnd: start that version or a ` +
      'later one.',
  )
}
