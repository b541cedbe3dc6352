import type { DeployMark } from '../../model/deploys/mark.ts'
import type { Audit } from './kinds/access/audit.ts'
import type { AppCommand } from './kinds/apps.ts'
import type { FnCommand } from './kinds/fns.ts'
import type { PendingSecretsCommand, SecretsCommand } from './kinds/secrets/secrets.ts'
import type { TriggerCommand } from './kinds/triggers.ts'
import type { RolloutStart } from './kinds/versions/rollouts.ts'
import type { VersionCommand } from './kinds/versions/versions.ts'
import type { WantedFilesCommand } from './kinds/wanted-files.ts'
import type { RowCommand } from './kinds.ts'

export type { AppPatch } from './kinds/apps.ts'
export type { FnPatch } from './kinds/fns.ts'
export type { TriggerPatch } from './kinds/triggers.ts'

/**
 * Every durable change. The leader validates, then stamps ids and times into the command, so that
 * applying it is a pure function of the rows and the command on every node.
 */
export type Command = (
  | RowCommand
  /** All of the commands in order, or none: the first conflict is the outcome of the batch. */
  | { readonly type: 'batch'; readonly commands: readonly ObjectCommand[] }
) & {
  readonly audit?: Audit | undefined
  readonly rollout?: RolloutStart
  /** The command is refused unless the deploy lock with this id is held. */
  readonly lockId?: string
  readonly deploy?: DeployMark
}

/** Changes of Fn's objects, and of their secrets and mounted files. */
export type ObjectCommand =
  | AppCommand
  | FnCommand
  | TriggerCommand
  | VersionCommand
  | SecretsCommand
  | WantedFilesCommand
  /** Only the rollback of an app has this step, since version 11. */
  | PendingSecretsCommand

export function stepsIn(command: Command): readonly Command[] {
  return command.type === 'batch' ? command.commands : [command]
}

/** `change` must keep the type of each step. */
export function mapSteps(command: Command, change: (step: Command) => Command): Command {
  if (command.type !== 'batch') return change(command)
  return { ...command, commands: command.commands.map(change) as ObjectCommand[] }
}
