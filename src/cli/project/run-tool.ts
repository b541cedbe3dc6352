/** Runs programs until they exit. Their output goes to stderr, so that `--json` stays valid. */
import { CliError } from '../../base/cli-error.ts'
import { type Launch, programLaunch, shellLaunch } from '../../bundler/platform.ts'

type Variables = Record<string, string | undefined>

/** `env` replaces the environment of this process. An error names the command as `shown`. */
export async function runTool(
  command: readonly [string, ...string[]],
  dir: string,
  env?: Variables,
  shown: string = command.join(' '),
): Promise<void> {
  const [name, ...args] = command
  const file = Bun.which(name)
  if (file === null) throw new CliError('failed', `${name} is required but not installed`)
  await run(programLaunch(file, args), shown, dir, env)
}

export function runInShell(line: string, dir: string): Promise<void> {
  return run(shellLaunch(line, Bun.which('sh') !== null), line, dir)
}

async function run(
  { command, isVerbatim }: Launch,
  shown: string,
  cwd: string,
  env?: Variables,
): Promise<void> {
  const options = { cwd, ...(env && { env }), windowsVerbatimArguments: isVerbatim }
  const code = await Bun.spawn([...command], { ...options, stdin: 'ignore', stdout: 2, stderr: 2 })
    .exited
  if (code !== 0) throw new CliError('failed', `${shown} failed with exit code ${code}`)
}
