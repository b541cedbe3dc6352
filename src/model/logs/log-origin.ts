/** Names what wrote a line of output, for the command line and the console. Pure. */

interface Origin {
  readonly process?: string | null | undefined
  readonly version?: number | null | undefined
}

/** Returns a text such as `worker.1 v3`, or `''` for a line without a process and a version. */
export function originText({ process, version }: Origin): string {
  return [process, version && `v${version}`].filter(Boolean).join(' ')
}
