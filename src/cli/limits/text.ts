/** Says that a function is private or has a rate limit, and how to call it. Pure. */

import { shellWord } from '../../base/shell-word.ts'
import { openInvokeSetting } from '../../model/routing/open-invoke.ts'
import {
  privateSetting,
  rateLimitBySetting,
  rateLimitSetting,
} from '../../model/settings/settings.ts'
import type { WireFn } from '../../wire/objects.ts'
import type { Deployed } from '../deploy/types.ts'

export function curlOf({ private: isPrivate }: Pick<Deployed, 'private'>): string {
  return isPrivate ? 'curl -H "Authorization: Bearer $TOKEN"' : 'curl'
}

export function privateNotes({ app, fn, host_url, private: isPrivate }: Deployed): string[] {
  if (!isPrivate) return []
  return [
    `${app}/${fn} is private; call it with ` +
      `"fnd call ${shellWord(`${app}/${fn}`)}", or with a token from:`,
    `  fnd tokens create <name> --role invoke --app ${app}`,
    ...(host_url === undefined ? [] : ['in a browser, enter the token as the password']),
  ]
}

/** The fields of `fnd fns show`. */
export function accessFields(path: string, { annotations = {} }: WireFn): [string, string][] {
  const { [rateLimitSetting]: limit, [rateLimitBySetting]: by } = annotations
  const fields: [string, string][] = []
  if (annotations[privateSetting] === true) {
    const how = `use "fnd call ${shellWord(path)}", or send "Authorization: Bearer <token or invoke key>"`
    fields.push(['access', `private; ${how}`])
  }
  if (annotations[openInvokeSetting] === true)
    fields.push(['open invoke', 'a call by id needs no trigger'])
  if (limit) fields.push(['rate limit', by ? `${limit} for each ${by}` : `${limit}`])
  return fields
}
