/** Decodes the Huffman code of HPACK. Pure. */

/** The bits of each byte's code, and of the end marker (RFC 7541, appendix B). */
const codeLengths = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
  28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5,
  6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
  7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6,
  7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23,
  23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20, 22,
  22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22,
  23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27,
  27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25,
  24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26, 30,
]
const endMarker = 256
const shortestBits = 5

/** The code is canonical: the symbols in this order have consecutive codes. */
const symbols = Uint16Array.from(codeLengths.keys()).sort(
  (a, b) => (codeLengths[a] ?? 0) - (codeLengths[b] ?? 0) || a - b,
)
const countByLength = Uint16Array.from(
  { length: 31 },
  (_, bits) => codeLengths.filter(length => length === bits).length,
)

const scratch = Buffer.alloc(4096)

/** Returns Latin-1, or undefined for an end marker or invalid padding. */
export function decodeHuffman(bytes: Uint8Array, from: number, to: number): string | undefined {
  const lengthMax = Math.ceil(((to - from) * 8) / shortestBits)
  const text = lengthMax > scratch.length ? Buffer.alloc(lengthMax) : scratch
  let length = 0
  let bits = 0
  // The position of the bits so far among the codes of that length, and where those begin.
  let offset = 0
  let first = 0
  for (let at = from; at < to; at++) {
    const byte = bytes[at] ?? 0
    for (let shift = 7; shift >= 0; shift--) {
      offset = (offset << 1) | ((byte >> shift) & 1)
      const count = countByLength[++bits] ?? 0
      if (offset >= count) {
        offset -= count
        first += count
        continue
      }
      const symbol = symbols[first + offset] ?? endMarker
      if (symbol === endMarker) return undefined
      text[length++] = symbol
      bits = offset = first = 0
    }
  }
  const padding = (1 << bits) - 1
  if (bits > 7 || ((bytes[to - 1] ?? 0) & padding) !== padding) return undefined
  return text.toString('latin1', 0, length)
}
