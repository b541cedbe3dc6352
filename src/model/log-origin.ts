/** Names what wrote a line of output, for the command line and the console. Pure. */

interface Origin {
  readonly process?: string | null | undefined
  readonly version?: number | null | undefined
}

/** Such as `worker.1 v3`. Empty for a line that has neither. */
export function originText({ process, version }: Origin): string {
  return [process, version && `v${version}`].filter(Boolean).join(' ')
}
