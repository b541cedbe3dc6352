/** Uploads of a web service's bundle, file by file. */
import type { Bundles } from '../../cluster/files/bundle-port.ts'
import { bodyChunks } from '../../http/read-body.ts'
import { holdConnection } from '../../http/server/request.ts'
import { treeFilesMax } from '../../model/objects.ts'
import type { Frames } from '../../store/bundles/trees/frames.ts'
import type { TreeProofs } from '../access/tree-proofs.ts'
import { type AdminDeps, withAdminRequest } from '../admin.ts'
import type { RouteHandlers } from '../handlers.ts'
import { jsonResponse } from '../objects/json.ts'
import { hashFrom, recordUpload } from './bundles.ts'

export function treesApi(deps: AdminDeps & { readonly bundles: Bundles }): RouteHandlers {
  const { bundles } = deps
  const limits = { bytesMax: deps.config.limits.bundleBytesMax, filesMax: treeFilesMax }
  let proofs: Promise<TreeProofs> | undefined
  const receive = async (app: string | undefined, hash: string, frames: Frames) => {
    const own = app === undefined ? undefined : deps.state.bundlesOfApp(app)
    if (app === undefined || own?.has(hash) !== false) return bundles.putTree(hash, frames, limits)
    proofs ??= import('../access/tree-proofs.ts').then(
      ({ TreeProofs }) => new TreeProofs(bundles.trees, limits),
    )
    const unproven = await (await proofs).receive(app, own, hash, frames)
    return unproven.ids.length > 0 ? unproven : bundles.putTree(hash, [], limits)
  }
  return {
    'GET /fnd/v1/trees': () =>
      jsonResponse({ bytes_max: limits.bytesMax, files_max: limits.filesMax }),
    'POST /fnd/v1/trees/:hash': async ({ params, request }) => {
      const hash = hashFrom(params.hash)
      async function* frames(): AsyncGenerator<Uint8Array> {
        yield* bodyChunks(request)
        // Building and replicating a large tree outlasts the idle timeout.
        holdConnection(request)
      }
      const own = withAdminRequest(deps, request)
      const { ids, bytes } = await receive(own.adminRequest.app, hash, frames())
      if (ids.length === 0) await recordUpload(own, hash)
      return jsonResponse({ missing: ids, missing_bytes: bytes })
    },
  }
}
