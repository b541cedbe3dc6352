/** Tells a health command that cannot be executed from one that runs and fails. */

/** How runc and crun begin their report, by way of Docker or podman. */
const runtimeError =
  /^(?:OCI runtime exec failed|exec (?:container process )?\S+: )|\b(?:crun|runc): /
const notExecutable = /not found|no such file|permission denied|format error|is a directory/i
const shell = /(?:^|\/)(?:a|ba|da)?sh$/
/** Prints the first of its arguments that the shell could not run. */
const lookUpScript =
  'for p; do case $p in */*) test -x "$p";; *) command -v "$p" >/dev/null;; esac || ' +
  '{ echo "$p"; break; }; done'

/** Returns the program for whose lack `command` has failed, if that is certain. */
export async function findMissingProgram(
  command: readonly string[],
  output: string,
  outputOf: (command: readonly string[]) => Promise<string>,
): Promise<string | undefined> {
  const [program = '', flag, line = ''] = command
  if (runtimeError.test(output) && notExecutable.test(output) && output.includes(program))
    return program
  const needed = shell.test(program) && flag === '-c' ? neededProgramsOf(line) : []
  if (needed.length === 0) return undefined
  // The usual `curl … >/dev/null 2>&1 || exit 1` hides both the shell's message and its exit code.
  const missing = await outputOf([program, '-c', lookUpScript, program, ...needed])
  return needed.find(one => one === missing)
}

/** The programs without which a shell line cannot pass. Empty if it may have an alternative. */
function neededProgramsOf(line: string): string[] {
  const plain = line
    .trim()
    .replace(/\\.|'[^']*'|"(?:\\.|[^"\\])*"/gs, '""')
    .replace(/\s*\|\|\s*(?:exit(?: +[1-9]\d*)?|false)\s*;?$/, '')
  if (/\|\||[;\n(`#]/.test(plain)) return []
  const programs = plain.split(/&&|\|/).map(part => part.trim().split(/\s+/)[0] ?? '')
  // After any other word, the shell may look for programs elsewhere.
  const end = programs.findIndex(one => !/^(?!(?:cd|\.|source|export|eval)$)[\w./+-]+$/.test(one))
  return end < 0 ? programs : programs.slice(0, end)
}
