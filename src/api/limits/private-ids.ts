/** Keeps the ids of private functions out of scrapes that have no token. */
import type { Signer } from '../../gateway/version-url.ts'
import { includesRole } from '../../model/access.ts'
import { isPrivate } from '../../model/settings/settings.ts'
import type { Routes } from '../../store/state/state.ts'
import type { Authorizer } from '../auth.ts'
import type { MetricsView } from '../metrics.ts'

export interface PrivateIdsDeps {
  readonly routes: Pick<Routes, 'fnById'>
  readonly authorizer: Pick<Authorizer, 'identify'>
  readonly signer: Signer
}

/** An alias, the same on all nodes, replaces the id. Without the series, sums would be wrong. */
export function hidingPrivateIds({ routes, authorizer, signer }: PrivateIdsDeps): MetricsView {
  const hide = (text: string) => {
    const aliases = new Map<string, string>()
    return text.replace(/fn_id="(\w{26})/g, (label, id: string) => {
      if (!isPrivate(routes.fnById(id)?.fn.annotations ?? {})) return label
      const alias = aliases.get(id) ?? signer.fingerprint(`metrics ${id}`).slice(0, 12)
      aliases.set(id, alias)
      return `fn_id="private-${alias}`
    })
  }
  // Anyone may scrape, so this work is cached for as long as the scrape is.
  let last = { text: '', hidden: '' }
  return (request, text) => {
    const identity = authorizer.identify(request)
    if (identity && includesRole(identity.role, 'read') && !identity.token?.app) return text
    if (last.text !== text) last = { text, hidden: hide(text) }
    return last.hidden
  }
}
