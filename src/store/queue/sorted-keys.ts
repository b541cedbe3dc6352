/** A sorted set of strings, in short chunks so that an insertion moves few others. */
const pieceMax = 256

export class SortedKeys {
  readonly #pieces: string[][] = [[]]

  /** `key` must not be in the set. */
  add(key: string): void {
    const at = this.#pieceFor(key)
    const piece = this.#pieces[at] as string[]
    // Most keys arrive in order.
    if (piece.length === 0 || (piece.at(-1) as string) < key) piece.push(key)
    else piece.splice(placeOf(piece, key), 0, key)
    if (piece.length <= pieceMax) return
    // The last chunk stays full, since the next keys usually follow it.
    const keep = at === this.#pieces.length - 1 ? pieceMax : pieceMax / 2
    this.#pieces.splice(at + 1, 0, piece.splice(keep))
  }

  /** `key` must be in the set. */
  remove(key: string): void {
    const at = this.#pieceFor(key)
    const piece = this.#pieces[at] as string[]
    piece.splice(placeOf(piece, key), 1)
    if (piece.length === 0 && this.#pieces.length > 1) this.#pieces.splice(at, 1)
  }

  /** The first key at or after `key`. */
  next(key: string): string | undefined {
    const at = this.#pieceFor(key)
    const piece = this.#pieces[at] as string[]
    return piece[placeOf(piece, key)] ?? this.#pieces[at + 1]?.[0]
  }

  /** The last chunk that does not begin after `key`. */
  #pieceFor(key: string): number {
    let low = 0
    let high = this.#pieces.length - 1
    while (low < high) {
      const middle = (low + high + 1) >> 1
      if ((this.#pieces[middle]?.[0] as string) <= key) low = middle
      else high = middle - 1
    }
    return low
  }
}

/** The position at which `key` is, or would be inserted. */
function placeOf(piece: readonly string[], key: string): number {
  let low = 0
  let high = piece.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((piece[middle] as string) < key) low = middle + 1
    else high = middle
  }
  return low
}
