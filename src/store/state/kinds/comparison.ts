/** The entry at which all members hash their rows, in order to compare them. It changes nothing. */
import { done, type Rules } from '../kind.ts'

/** The command version from which members compare their rows, and checksums cover LMDB keys. */
export const damageVersion = 7

export const checkCommand = { type: 'state.check' } as const

const rules: Rules<typeof checkCommand> = {
  'state.check': { since: damageVersion, shape: {}, apply: () => done() },
}

export const comparison = { tables: '', rules, queries: () => ({}) }
