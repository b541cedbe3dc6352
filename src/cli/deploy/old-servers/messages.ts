/** Reads from the messages of earlier releases what later ones send as a field. Pure. */

export function fnNamedIn(message: string): string | undefined {
  return /^function (\S+): /.exec(message)?.[1]
}

export function namesPrivatePort(reason: string): boolean {
  return reason.includes('private port')
}

export function releaseCauseIn(message: string): string | undefined {
  if (message.includes('fnd abort')) return 'aborted'
  if (message.includes('fnd nodes usage')) return 'node-memory'
  return message.includes('out of memory') ? 'out-of-memory' : undefined
}
