/** A unix socket has no remote address, so servers are given the one that fnd saw. */
export function peerOf(forwardedFor: string | null | undefined): string | undefined {
  return forwardedFor?.slice(forwardedFor.lastIndexOf(',') + 1).trim()
}
