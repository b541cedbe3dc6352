/** The encrypted values in commands. */

import { type Command, mapSteps } from '../../commands.ts'
import type { Rows } from '../../rows.ts'
import { offsiteRowId } from '../offsite.ts'
import { webhookRowId } from '../webhook.ts'
import { isSealedBefore, type SealedTable, type SealedValue } from './sealed.ts'
import { generationIn } from './secrets-key.ts'

/** Whether the command would store a value under a key that has been replaced. */
export function usesReplacedKey(rows: Rows, command: Command): boolean {
  let isReplaced = false
  let generation: number | undefined
  mapSealed(command, ({ sealed }) => {
    generation ??= generationIn(rows)
    isReplaced ||= isSealedBefore(sealed, generation)
    return sealed
  })
  return isReplaced
}

/** Replaces the encrypted values that a command stores. Undefined if it stores none. */
export function mapSealed(
  command: Command,
  replace: (value: SealedValue) => string,
): Command | undefined {
  const at = (table: SealedTable, sealed: string, ...key: string[]) =>
    replace({ table, key, sealed })
  switch (command.type) {
    case 'batch':
      if (!command.commands.some(({ type }) => type.startsWith('secrets.'))) return undefined
      return mapSteps(command, step => mapSealed(step, replace) ?? step)
    case 'secrets.update':
    case 'secrets.prepare': {
      const { appId, fnId } = command
      const set = Object.entries(command.set).map(([name, sealed]) => [
        name,
        at('secrets', sealed, appId, fnId, name),
      ])
      return { ...command, set: Object.fromEntries(set) }
    }
    case 'registry.set': {
      const { login } = command
      const sealed = at('registries', login.sealed, login.appId, login.host)
      return { ...command, login: { ...login, sealed } }
    }
    case 'redis.enable':
    case 'redis.rotate':
      return { ...command, sealed: at('redis_apps', command.sealed, command.appId) }
    case 'certificate.set': {
      const { patch, name } = command
      if (!patch.sealedKey) return undefined
      const sealedKey = at('certificates', patch.sealedKey, name)
      return { ...command, patch: { ...patch, sealedKey } }
    }
    case 'acme.account':
      return { ...command, sealedKey: at('acme_accounts', command.sealedKey, command.directory) }
    case 'webhook.set':
      return { ...command, sealed: at('webhook', command.sealed, webhookRowId) }
    case 'offsite.enable':
      return { ...command, sealed: at('offsite', command.sealed, offsiteRowId) }
    default:
      return undefined
  }
}
