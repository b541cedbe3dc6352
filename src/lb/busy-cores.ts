/** What the busy share of a node's cores means for placement. */

/** Above this share one more call slows the others down. */
export const crowdedShare = 0.5
/** Above this share calls wait for a core. */
export const saturatedShare = 0.85
/** Below this share a node can take load from any crowded one. */
export const quietShare = 0.3
/** Two nodes whose shares differ by less may only have been sampled at different moments. */
const clearGap = 0.25

/** Whether a node with the share `busy` would relieve one with the share `othersBusy`. */
export function hasSpareCores(busy: number, othersBusy: number): boolean {
  return othersBusy >= crowdedShare && (busy < quietShare || busy + clearGap <= othersBusy)
}
