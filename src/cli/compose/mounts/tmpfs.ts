/** The options of a service's mounts in memory. Pure. */

import { isTmpfsOption } from '../../../model/settings/container-setting-types.ts'
import { mebibytesOf } from '../spec/scalars.ts'
import type { Value } from '../spec/value.ts'

/** `item` is an entry of `tmpfs`, such as `/tmp:noexec,size=64m`. */
export function shortTmpfsOptions(item: Value): string[] {
  const options = /:(.*)/.exec(item.text())?.[1]?.split(',').filter(Boolean) ?? []
  for (const option of options.filter(one => !isTmpfsOption(one)))
    item.refuse(`is refused: fnd cannot mount it with the option ${option}; remove that`)
  return options
}

/** `item` is an entry of `volumes` with the type `tmpfs`. */
export function longTmpfsOptions(item: Value): string[] {
  const sizeMb = mebibytesOf(item.get('tmpfs', 'size'))
  const mode = modeOf(item.get('tmpfs', 'mode'))
  return [
    ...(item.get('read_only')?.flag() ? ['ro'] : []),
    ...(sizeMb === undefined ? [] : [`size=${sizeMb}m`]),
    ...(mode === undefined ? [] : [`mode=${mode}`]),
  ]
}

/** As in Compose, a text is octal, and a number is what YAML makes of it: `0700` is 448. */
function modeOf(value: Value | undefined): string | undefined {
  if (!value?.text()) return undefined
  const text = value.text()
  const octal = value.origin.isTyped ? Number(text).toString(8) : text.replace(/^0o/, '')
  return isTmpfsOption(`mode=${octal}`) ? octal : value.refuse('must be an octal mode such as 0700')
}
