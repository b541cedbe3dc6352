/** The paths of the host that the operator shares with every instance. */
import { isAbsolute, resolve } from 'node:path'
import { isWithin } from '../model/volumes/volume-settings.ts'
import type { Reader } from './reader.ts'

const ofSandbox = 'which each instance has of its own'
const ofSockets = 'where the host keeps the sockets of its services'
const ofContainers = 'where the files of containers are'

/** A shared path must neither contain one of these nor be inside one. */
const reserved: Readonly<Record<string, string>> = {
  '/etc/fnd': "where fnd's settings and keys are",
  '/etc/shadow': 'which holds secrets',
  '/run': ofSockets,
  '/var/run': ofSockets,
  '/var/lib/docker': ofContainers,
  '/var/lib/containers': ofContainers,
  '/sys': 'which controls the host',
  ...Object.fromEntries(
    ['/proc', '/dev', '/tmp', '/fn', '/.fnd', '/home/app'].map(path => [path, ofSandbox]),
  ),
}

/** Why sharing this normalized path would weaken or break the sandbox. Completes "it ...". */
export function sharingRefusalOf(path: string, dataDir: string): string | undefined {
  if (path === '/') return 'is the whole file system'
  for (const [other, why] of Object.entries({ ...reserved, [dataDir]: "fnd's data directory" })) {
    if (path === other) return `is ${other}, ${why}`
    if (isWithin(path, other)) return `is inside ${other}, ${why}`
    if (isWithin(other, path)) return `contains ${other}, ${why}`
  }
  return undefined
}

export function readSharedPaths(read: Reader, dataDir: string): string[] {
  return read.list('FND_SHARED_PATHS').flatMap(text => {
    const refusal = syntaxRefusalOf(text) ?? sharingRefusalOf(resolve(text), dataDir)
    if (refusal === undefined) return resolve(text)
    read.errors.push(
      `FND_SHARED_PATHS: cannot share ${JSON.stringify(text)}, because it ${refusal}`,
    )
    return []
  })
}

function syntaxRefusalOf(text: string): string | undefined {
  if (!isAbsolute(text)) return 'is not an absolute path'
  if (/:|[;\s]\/|\p{Cc}/u.test(text)) return 'is not one path; separate paths with commas'
  if (/[*?]/.test(text)) return 'has a wildcard; name each path'
  return text.split('/').includes('..') ? 'has ".."; write the path without it' : undefined
}
