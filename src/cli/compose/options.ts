/** What the commands that take Compose files have in common. */
import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { DeployOptions } from '../deploy/types.ts'
import type { CliCommand, Session } from '../session.ts'
import { composeFilesIn } from './find.ts'

export interface ComposeFlags {
  readonly profile?: readonly string[]
}

export function addComposeOptions(command: CliCommand): CliCommand {
  const collect = (name: string, before: string[] = []): string[] => [...before, name]
  return command
    .argument('[overrides...]', 'further Compose files, which override the first')
    .option(
      '--profile <name>',
      'also run the Compose services of this profile; repeatable',
      collect,
    )
}

/** A directory never deploys its Compose file, which is often meant only for development. */
export function checkWithoutCompose(
  { terminal, isJson }: Session,
  command: string,
  path: string | undefined,
  { profile, image }: ComposeFlags & Pick<DeployOptions, 'image'>,
): void {
  const [file] = image === undefined && !isJson ? composeFilesIn(path ?? '.') : []
  if (file !== undefined)
    terminal.note(`${file} is read only if you name it: fnd ${command} ${shellWord(file)}`)
  if (profile !== undefined) throw new CliError('usage', '--profile only applies to a Compose file')
}
