import { CliError } from '../failure.ts'

/** Runs a program to its end. Its output goes to stderr, so that `--json` stays one document. */
export async function runTool(command: readonly [string, ...string[]], dir: string): Promise<void> {
  if (Bun.which(command[0]) === null)
    throw new CliError('failed', `${command[0]} is needed, and is not installed`)
  const code = await Bun.spawn([...command], { cwd: dir, stdin: 'ignore', stdout: 2, stderr: 2 })
    .exited
  if (code !== 0) throw new CliError('failed', `${command.join(' ')} ended with exit code ${code}`)
}
