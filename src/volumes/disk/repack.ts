/**
 * Removes obsolete chunks from the packs of a snapshot before they are stored. Each pass copies
 * what has changed since the one before, so during an import many chunks are copied several times.
 */

import { assert } from '../../base/errors.ts'
import type { Catalog, PackUse } from './catalog.ts'
import { decodeExtents, extentsOf } from './format.ts'
import type { PackWriter } from './pack-writer.ts'

/** A pack is rewritten only if at least this much is obsolete: a sixteenth of a full pack. */
const obsoleteBytesMin = 2 * 2 ** 20
/** A frequent snapshot soon expires, so rewriting a pack pays only if a third of it is obsolete. */
const frequentObsoletePart = 1 / 3

/** Call it before the index is stored. The parts in new packs are marked as changed already. */
export function dropObsoleteChunks(catalog: Catalog, writer: PackWriter, isFrequent = false): void {
  if (writer.bytes < obsoleteBytesMin) return
  const drafts = writer.draftSizes()
  const newUses = catalog.packUses('changed').filter(([pack]) => drafts.has(pack))
  const usesByPack = Map.groupBy(newUses, ([pack]) => pack)
  const wasteful = Array.from(drafts, ([id, bytes]) => {
    const uses = usesByPack.get(id) ?? []
    return { id, bytes, uses, usedBytes: uses.reduce((sum, use) => sum + use[3], 0) }
  }).filter(
    ({ bytes, usedBytes }) =>
      bytes - usedBytes >=
      Math.max(obsoleteBytesMin, isFrequent ? bytes * frequentObsoletePart : 0),
  )
  // No chunk may move into a pack that is about to be deleted.
  if (wasteful.length > 0) writer.endPack()
  for (const { id, uses, usedBytes } of wasteful) {
    if (usedBytes > 0 && !writer.hasRoomFor(usedBytes)) continue
    for (const use of uses) moveChunks(catalog, writer, use)
    writer.deleteDraft(id)
  }
}

function moveChunks(catalog: Catalog, writer: PackWriter, [pack, path, number]: PackUse): void {
  const part = catalog.part(path, number)
  assert(part !== undefined, 'a part that uses a pack exists')
  const chunks = writer.copyFromDraft(pack, decodeExtents(part.extents))
  catalog.putPart(path, number, { ...part, extents: JSON.stringify(extentsOf(chunks)) })
}
