/** Runs programs until they exit. Their output goes to stderr, so that `--json` stays valid. */
import { CliError } from '../../base/cli-error.ts'
import { type Launch, programLaunch, shellLaunch } from '../../bundler/platform.ts'

type Variables = Record<string, string | undefined>

/**
 * `env` replaces the environment of this process. An error names the command as `shown`.
 * `onLine` also gets each line of its standard output.
 */
export async function runTool(
  command: readonly [string, ...string[]],
  dir: string,
  env?: Variables,
  shown: string = command.join(' '),
  onLine?: (line: string) => void,
): Promise<void> {
  const [name, ...args] = command
  const file = Bun.which(name)
  if (file === null) throw new CliError('failed', `${name} is required but not installed`)
  try {
    await run(programLaunch(file, args), shown, dir, env, onLine)
  } catch (error) {
    // A shell runs a script without a #! line itself. pnpm is one if its install ran no scripts.
    if ((error as NodeJS.ErrnoException).code !== 'ENOEXEC') throw error
    await run(programLaunch('/bin/sh', [file, ...args]), shown, dir, env, onLine)
  }
}

export function runInShell(line: string, dir: string): Promise<void> {
  return run(shellLaunch(line, Bun.which('sh') !== null), line, dir)
}

async function run(
  { command, isVerbatim }: Launch,
  shown: string,
  cwd: string,
  env?: Variables,
  onLine?: (line: string) => void,
): Promise<void> {
  const options = { cwd, ...(env && { env }), windowsVerbatimArguments: isVerbatim }
  const stdout = onLine === undefined ? 2 : 'pipe'
  const child = Bun.spawn([...command], { ...options, stdin: 'ignore', stdout, stderr: 2 })
  if (onLine !== undefined && child.stdout instanceof ReadableStream)
    await showLines(child.stdout, onLine)
  const code = await child.exited
  if (code !== 0) throw new CliError('failed', `${shown} failed with exit code ${code}`)
}

async function showLines(
  output: ReadableStream<Uint8Array>,
  onLine: (line: string) => void,
): Promise<void> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of output) {
    process.stderr.write(chunk)
    const lines = (rest + decoder.decode(chunk, { stream: true })).split(/[\r\n]/)
    rest = lines.pop() ?? ''
    for (const line of lines) onLine(line)
  }
}
