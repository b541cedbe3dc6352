import { CliError } from '../../base/cli-error.ts'

/** Runs a program until it exits. Its output goes to stderr, so that `--json` stays valid. */
export async function runTool(command: readonly [string, ...string[]], dir: string): Promise<void> {
  if (Bun.which(command[0]) === null)
    throw new CliError('failed', `${command[0]} is required but not installed`)
  const code = await Bun.spawn([...command], { cwd: dir, stdin: 'ignore', stdout: 2, stderr: 2 })
    .exited
  if (code !== 0) throw new CliError('failed', `${command.join(' ')} failed with exit code ${code}`)
}
