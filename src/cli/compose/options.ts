/** What the commands that take Compose files have in common. */

import { CliError } from '../../base/cli-error.ts'
import { shellWord } from '../../base/shell-word.ts'
import type { DeployOptions } from '../deploy/types.ts'
import type { CliCommand, Session } from '../session.ts'
import { composeFilesIn } from './find.ts'
import type { ComposeFlags } from './read.ts'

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
export async function checkWithoutCompose(
  session: Session,
  command: 'deploy' | 'diff' | 'dev',
  path: string | undefined,
  options: ComposeFlags & Pick<DeployOptions, 'image' | 'app' | 'envFile'>,
): Promise<void> {
  const { profile, image } = options
  const [file] = image === undefined && !session.isJson ? composeFilesIn(path ?? '.') : []
  if (file !== undefined) {
    const { findRememberedArguments } = await import('./forgotten/check.ts')
    const remembered =
      command === 'dev' ? undefined : await findRememberedArguments(session, file, options)
    session.terminal.note(
      `${file} is read only if you name it: fnd ${command} ${remembered ?? shellWord(file)}`,
    )
  }
  if (profile !== undefined) throw new CliError('usage', '--profile only applies to a Compose file')
}
