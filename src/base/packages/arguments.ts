/** Parses the command lines of npm, npx, yarn and pnpm. Pure. */

export interface Request {
  readonly tool: string
  /** The arguments that are not options of the tool. */
  readonly words: readonly string[]
  /** The values of the tool's options; none for a switch. */
  readonly options: Partial<Record<Option, string[]>>
}

type Option = 'dir' | 'filter' | 'exclude' | 'ignored' | Switch
type Switch = 'all' | 'root' | 'withRoot' | 'optional' | 'parallel'

/** An error whose message is printed, after which the command exits with `code`. */
export class Refusal extends Error {
  readonly code: number

  constructor(message: string, code = 127) {
    super(message)
    this.code = code
  }
}

export function isExec(word = ''): boolean {
  return /^(?:exec|x|dlx)$/.test(word)
}

/** Whether the command chooses packages of a workspace, and does not just run where it is. */
export function selectsPackages({ options }: Request): boolean {
  return (options.all ?? options.filter ?? options.root) !== undefined
}

/** The name of the script or program that the command runs, followed by its arguments. */
export function targetOf({ words }: Request): readonly string[] {
  const [verb = '', ...rest] = words
  return /^run/.test(verb) || isExec(verb) ? rest : words
}

/** Undefined if the command runs a program. */
export function scriptNameOf(request: Request): string | undefined {
  return isExec(request.words[0]) ? undefined : targetOf(request)[0]
}

/** The spellings of each option. Yarn writes some of them as commands. */
function optionsOf(tool: string): Record<'withValue' | 'switches', [Option, string][]> {
  const withValue: [Option, string][] = [
    ['dir', '--prefix|--cwd|--dir|-C'],
    ['filter', '--filter|--filter-prod|-F|--workspace|workspace|--include|--from'],
    ['exclude', '--exclude'],
    ['ignored', '--package|--loglevel|--reporter|--workspace-concurrency|-j|--jobs'],
  ]
  const switches: [Option, string][] = [
    ['all', '--workspaces|workspaces|--?ws|-r|--recursive|recursive|--parallel'],
    ['withRoot', '--include-workspace-root|foreach'],
    ['optional', '--if-present|foreach'],
    ['parallel', '--parallel'],
  ]
  if (tool === 'pnpm') switches.push(['root', '-w|--workspace-root'])
  else withValue.push(['filter', '-w'])
  if (tool === 'yarn') switches.push(['parallel', '-[a-zA-Z]*p[a-zA-Z]*'])
  else withValue.push(['ignored', '-p'])
  return { withValue, switches }
}

export function parseArguments([tool = '', ...given]: readonly string[]): Request {
  const { withValue, switches } = optionsOf(tool)
  const args = /x$/.test(tool) ? ['exec', ...given] : given
  const words: string[] = []
  const options: Request['options'] = {}
  // npm takes options up to `--`. The others leave everything after the script's name to it.
  const wordsMax = () => {
    if (tool === 'npm' && !isExec(words[0])) return Infinity
    return /^run/.test(words[0] ?? '') || isExec(words[0]) ? 2 : 1
  }
  while (args.length > 0 && args[0] !== '--' && words.length < wordsMax()) {
    const arg = args.shift() ?? ''
    const [name = '', inline] = arg.split('=')
    const mayBeOption = arg.startsWith('-') || words.length === 0
    const isMeant = ([, names]: [Option, string]) =>
      mayBeOption && new RegExp(`^(?:${names})$`).test(name)
    const [key] = withValue.find(isMeant) ?? []
    const set = switches.filter(isMeant)
    if (key !== undefined) options[key] = [...(options[key] ?? []), inline ?? args.shift() ?? '']
    else if (set.length === 0 && !arg.startsWith('-')) words.push(arg)
    else if (inline !== 'false') for (const [one] of set) options[one] = []
  }
  return { tool, words: [...words, ...args.slice(args[0] === '--' ? 1 : 0)], options }
}
