/**
 * Gives a Mach-O executable an ad hoc signature, which is a list of the hashes of its pages. Bun
 * does that only for arm64, and leaves its own, no longer valid signature in a file for x64. Pure.
 */
import { createHash } from 'node:crypto'

const headerBytes = 32
const segmentCommand = 0x19
const signatureCommand = 0x1d
const pageBits = 12
const pageBytes = 2 ** pageBits
const hashBytes = 32
/** The header of the container of blobs, with the index entry of its only blob. */
const containerBytes = 20
const directoryHeaderBytes = 88
/** "Ad hoc" and "signed by the linker", with which `codesign` may replace the signature. */
const flags = 0x2_0002

interface Commands {
  /** The offsets of the load commands of the signature and of two segments. */
  readonly signature: number
  readonly text: number
  readonly linkEdit: number
}

function findCommands(file: Buffer): Commands {
  const found = new Map<string, number>()
  let at = headerBytes
  for (let left = file.readUInt32LE(16); left > 0; left--) {
    const type = file.readUInt32LE(at)
    if (type === signatureCommand) found.set('signature', at)
    if (type === segmentCommand)
      found.set(file.toString('latin1', at + 8, at + 24).replaceAll('\0', ''), at)
    at += file.readUInt32LE(at + 4)
  }
  const [signature, text, linkEdit] = ['signature', '__TEXT', '__LINKEDIT'].map(name =>
    found.get(name),
  )
  if (signature === undefined || text === undefined || linkEdit === undefined)
    throw new Error('the executable for macOS has no signature that could be replaced')
  return { signature, text, linkEdit }
}

/** Replaces the signature at the end of `file`. */
export function signAdHoc(file: Buffer, identifier: string): Buffer {
  const { signature, text, linkEdit } = findCommands(file)
  const codeBytes = file.readUInt32LE(signature + 8)
  const pageCount = Math.ceil(codeBytes / pageBytes)
  const hashesOffset = directoryHeaderBytes + Buffer.byteLength(identifier) + 1
  const directoryBytes = hashesOffset + pageCount * hashBytes
  const signatureBytes = containerBytes + directoryBytes
  const signed = Buffer.alloc(codeBytes + signatureBytes)
  file.copy(signed, 0, 0, codeBytes)

  // The load commands are part of the first page, so they must be final before it is hashed.
  signed.writeUInt32LE(signatureBytes, signature + 12)
  const linkEditBytes = signed.length - Number(file.readBigUInt64LE(linkEdit + 40))
  signed.writeBigUInt64LE(BigInt(Math.ceil(linkEditBytes / pageBytes) * pageBytes), linkEdit + 32)
  signed.writeBigUInt64LE(BigInt(linkEditBytes), linkEdit + 48)

  // The container: its magic number, length and count, and the type and offset of the directory.
  writeWords(signed.subarray(codeBytes), [0xfade_0cc0, signatureBytes, 1, 0, containerBytes])
  const directory = signed.subarray(codeBytes + containerBytes)
  writeWords(directory, [0xfade_0c02, directoryBytes, 0x2_0400, flags, hashesOffset])
  // The identifier's offset, no hashes of other blobs, and the pages.
  writeWords(directory.subarray(20), [directoryHeaderBytes, 0, pageCount, codeBytes])
  // SHA-256, and no particular platform.
  directory.set([hashBytes, 2, 0, pageBits], 36)
  // The offset and size of the executable segment, and the flag of a main program.
  directory.writeBigUInt64BE(file.readBigUInt64LE(text + 40), 64)
  directory.writeBigUInt64BE(file.readBigUInt64LE(text + 48), 72)
  directory.writeBigUInt64BE(1n, 80)
  directory.write(identifier, directoryHeaderBytes)
  for (let page = 0; page < pageCount; page++) {
    const bytes = signed.subarray(page * pageBytes, Math.min((page + 1) * pageBytes, codeBytes))
    directory.set(createHash('sha256').update(bytes).digest(), hashesOffset + page * hashBytes)
  }
  return signed
}

function writeWords(target: Buffer, words: readonly number[]): void {
  for (const [at, word] of words.entries()) target.writeUInt32BE(word, 4 * at)
}
