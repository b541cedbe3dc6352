/** Which running commands a planned move or a drain would cut off. Pure. */

export interface RunningCommand {
  readonly app: string
  readonly fn: string
  /** The call of a scheduled command. A release command or a job has none. */
  readonly callId?: string | undefined
}

export interface CommandReport {
  readonly commands: readonly RunningCommand[]
  /** The apps with a volume or a private port on the node, to which a command may be connected. */
  readonly servedApps: readonly string[]
}

/** A volume of `app` leaves the node. Without `app`, everything does. */
export interface PlannedMove {
  readonly node: number
  readonly app?: string | undefined
}

export function affectedBy(
  move: PlannedMove,
  reports: readonly { readonly node: number; readonly value: CommandReport }[],
): { apps: string[]; commands: RunningCommand[] } {
  const own = reports.find(({ node }) => node === move.node)?.value
  // A node that does not respond has cut its connections already.
  if (own === undefined) return { apps: [], commands: [] }
  const apps = move.app ? [move.app] : [...own.servedApps, ...own.commands.map(({ app }) => app)]
  const commands = reports.flatMap(({ value }) => value.commands)
  return { apps: [...new Set(apps)], commands: commands.filter(({ app }) => apps.includes(app)) }
}

export function commandsText(commands: readonly RunningCommand[]): string {
  const textOf = ({ app, fn, callId }: RunningCommand): string =>
    callId === undefined
      ? `the release command or job of ${app}/${fn}`
      : `the scheduled command of ${app}/${fn} (call ${callId})`
  // A release command is reported by the node that runs it, and by the one that has its client.
  return [...new Set(commands.map(textOf))].join(' and ')
}
