/** Becomes a command's error reply. A command throws it before its first write. */
export class CommandError extends Error {}

/** Ends the whole request and discards its effects. No script can catch it. */
export class Abort extends Error {}

export function fail(message: string, code = 'ERR'): never {
  throw new CommandError(`${code} ${message}`)
}
