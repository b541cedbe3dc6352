/** Puts the names of services into a file in the format of hosts(5). */
import {
  closeSync,
  constants,
  fchmodSync,
  ftruncateSync,
  openSync,
  readSync,
  writeFileSync,
} from 'node:fs'
import { basename } from 'node:path'
import { FndError } from '../base/errors.ts'

const mark = ' # fnd'
/** A container can write its own file, and must not make fnd read a huge one. */
const containerBytesMax = 64 * 1024

/**
 * Adds a line for each name in `addresses`, and removes these names from the other lines, because
 * resolvers return every match.
 */
export function withNames(text: string, addresses: ReadonlyMap<string, string>): string {
  const lines = text === '' ? [] : text.replace(/\n$/, '').split('\n')
  const others = lines.flatMap(line => {
    if (line.endsWith(mark)) return []
    const [address, ...names] = wordsOf(line)
    const kept = names.filter(name => !addresses.has(name.toLowerCase()))
    if (kept.length === names.length) return line
    return kept.length === 0 ? [] : [address, ...kept].join(' ')
  })
  const own = Array.from(addresses, ([name, address]) => `${address} ${name}${mark}`)
  return [...others, ...own, ''].join('\n')
}

/** Returns the addresses that `withNames` has added, by name. */
export function addedNamesOf(text: string): Map<string, string> {
  const lines = text.split('\n').filter(line => line.endsWith(mark))
  return new Map(lines.map(wordsOf).map(([address = '', name = '']) => [name, address]))
}

export function hasName(text: string, name: string): boolean {
  return text.split('\n').some(line => wordsOf(line.toLowerCase()).includes(name, 1))
}

function wordsOf(line: string): string[] {
  return line.replace(/#.*/, '').trim().split(/\s+/)
}

/** Writes in place, because a mount does not follow a rename. The file is never empty meanwhile. */
export function writeHostsFile(path: string, text: string): void {
  const fd = openSync(path, constants.O_WRONLY | constants.O_CREAT)
  try {
    fchmodSync(fd, 0o644)
    writeFileSync(fd, text)
    ftruncateSync(fd, Buffer.byteLength(text))
  } finally {
    closeSync(fd)
  }
}

/** Throws `FndError` or a system error. */
export function readContainerFile(path: string): string {
  using opened = new DisposableStack()
  const bytes = Buffer.allocUnsafe(containerBytesMax)
  const length = readSync(opened.adopt(openSync(path, 'r'), closeSync), bytes)
  if (length === containerBytesMax) {
    const detail = `the /etc/${basename(path)} of a container has over ${containerBytesMax / 1024} KiB`
    throw new FndError('private-port-unavailable', { detail })
  }
  return bytes.toString('utf8', 0, length)
}

/** Throws `FndError` or a system error. */
export function updateContainerHosts(path: string, addresses: ReadonlyMap<string, string>): void {
  const before = readContainerFile(path)
  const after = withNames(before, addresses)
  if (after !== before) writeHostsFile(path, after)
}
