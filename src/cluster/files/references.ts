/** The files that a command makes the replicated state refer to. */

import { storedHashesOf } from '../../model/images/stored-image.ts'
import type { Content, QueueCommand } from '../../store/queue/commands.ts'
import type { Command } from '../../store/state/commands.ts'
import type { FileRef } from './kind.ts'

const none: readonly FileRef[] = []

export function filesOfStep(command: Command): readonly FileRef[] {
  switch (command.type) {
    case 'fn.create':
      return filesOfBundles(storedHashesOf(command.fn))
    case 'fn.update':
    case 'fn.deploy':
      return filesOfBundles(storedHashesOf(command.patch))
    case 'files.set':
      return filesOfBundles(command.sources.map(({ bundle }) => bundle))
    case 'volume.change':
      if (command.change.do !== 'snapshot') return none
      return Object.keys(command.change.packs).map(hash => ({ kind: 'pack', hash }))
    default:
      return none
  }
}

function filesOfBundles(hashes: readonly string[]): readonly FileRef[] {
  return hashes.map(hash => ({ kind: 'bundle', hash }))
}

/** Allocates nothing for the usual command, whose bodies are all inline. */
export function filesOfQueueCommand(command: QueueCommand): readonly FileRef[] {
  let files = none
  if (command.type === 'keep') {
    for (const { request } of command.calls) files = withBody(files, request)
  } else if (command.type === 'end') {
    for (const { answer, followUps } of command.ends) {
      files = withBody(files, answer)
      for (const { request } of followUps) files = withBody(files, request)
    }
  }
  return files
}

function withBody(files: readonly FileRef[], content: Content | undefined): readonly FileRef[] {
  const file = content?.file
  return file === undefined ? files : [...files, { kind: 'body', hash: file.hash }]
}
