import { toRawResponse } from '../../http/server/response.ts'
import { compressSetting } from '../../model/settings/settings.ts'
import type { FnRoute } from '../../store/state/state.ts'
import type { CallRouteDeps } from '../call-handler.ts'
import type { Compressor } from './compressor.ts'

/** Loads the compressor when the first response needs it. */
export function openCompression(
  isStatic: (route: FnRoute) => boolean,
): NonNullable<CallRouteDeps<FnRoute>['compression']> {
  let compressor: Promise<Compressor> | undefined
  return {
    appliesTo: route => route.fn.annotations[compressSetting] === 'true' && !isStatic(route),
    async compress({ app }, request, response) {
      compressor ??= import('./compressor.ts').then(({ Compressor }) => new Compressor())
      return (await compressor).compress(app.id, request, await toRawResponse(response))
    },
  }
}
