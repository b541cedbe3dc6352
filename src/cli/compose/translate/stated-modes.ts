/** The `mode`, `uid` and `gid` of an entry of `secrets` or `configs`. Pure. */

import type { FileMode, FileModes } from '../../../model/images/file-modes.ts'
import type { Value } from '../spec/value.ts'

/** Undefined if the entry states none of the three. */
export function statedModeOf(item: Value): FileMode | undefined {
  const mode = modeOf(item.get('mode'))
  const [uid, gid] = ['uid', 'gid'].map(key => idOf(item.get(key)))
  const owner = (uid ?? gid) === undefined ? undefined : `${uid ?? 0}:${gid ?? 0}`
  if (mode === undefined && owner === undefined) return undefined
  return { ...(mode && { mode }), ...(owner && { owner }), exact: true }
}

/** What an entry does not state still comes from the local file, as for a private key. */
export function withStatedModes(local: FileModes, stated: FileModes): FileModes {
  const merged = Object.entries(stated).map(([path, entry]) => [path, { ...local[path], ...entry }])
  return { ...local, ...Object.fromEntries(merged) }
}

/** As in Compose, a text is octal, and a number is what YAML makes of it: `0440` is 288. */
function modeOf(value: Value | undefined): string | undefined {
  const text = value?.text() ?? ''
  if (value === undefined || text === '') return undefined
  const { isTyped } = value.origin
  if (!(isTyped ? /^\d+$/ : /^(?:0o)?[0-7]+$/).test(text))
    return value.refuse('must be an octal mode such as 0440')
  const bits = isTyped ? Number(text) : Number.parseInt(text.replace('0o', ''), 8)
  const octal = bits.toString(8).padStart(3, '0')
  const advice = 'write an octal mode with a leading zero, such as 0440'
  if (bits > 0o777) return value.refuse(`means 0${octal}, which is above 0777; ${advice}`)
  if (isTyped && /^4[04][04]$/.test(text))
    value.warn(`is the decimal number ${text}, which means 0${octal}; ${advice}`)
  return octal
}

function idOf(value: Value | undefined): number | undefined {
  return value?.text() ? value.count() : undefined
}
