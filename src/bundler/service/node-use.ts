/** Finds out whether a service's commands start Node, as they would on its author's machine. */
import { dirname, resolve } from 'node:path'
import { textAt } from '../files.ts'
import { embeddedFeatureIn } from '../on-node/embedded-features.ts'
import { relativePath } from '../platform.ts'
import { startOf } from '../script.ts'
import { fileAt, installedProgram } from '../start-script.ts'
import { isCode, readSource, type Source } from '../trace/source.ts'
import { commandsReachedFrom } from './commands.ts'

export interface NodeUse {
  /** What the code that `node` is given needs of Bun, and where. It must then fail on Node. */
  readonly lacks?: string | undefined
}

/** A comment of a shell script. The first line of a script is not one. */
const comment = /^\s*#(?!!).*|[ \t]#\s.*/gm
const nodeWord = /^(?:node|(?:#!)?\/\S*\/node)$/
/** The first line of a package's program, or the wrapper that pnpm writes for it. */
const startsNode = /^#!.*\bnode\b|\bexec node\b/
const wrapperBytesMax = 16_384
const namesBun = /\bBun\.|["']bun[:"']/

/**
 * Returns `bun` if the commands start Bun and never Node, and undefined if they start neither. The
 * arguments are those of `commandsReachedFrom`.
 */
export function findNodeUse(
  dir: string,
  processes: Readonly<Record<string, string>>,
  packages: readonly string[] = [],
): NodeUse | 'bun' | undefined {
  const commands = commandsReachedFrom(dir, processes, packages)
    .flatMap(({ text }) => text.replace(comment, '').split(/[\n;&|]/))
    .map(command => command.split(/[\s"'`()]+/))
  const words = new Set(commands.flat())
  // With this flag, Bun runs the programs that ask for Node.
  if (words.has('--bun')) return 'bun'
  const isProgram = (word: string) => [dir, ...packages].some(one => isNodeProgram(one, word))
  if (!words.values().some(word => nodeWord.test(word) || isProgram(word)))
    return words.has('bun') ? 'bun' : undefined
  const entries = commands.flatMap(command => {
    const at = command.indexOf('node')
    const script = at < 0 ? undefined : command.slice(at + 1).find(isCode)
    return (script && fileAt(resolve(dir, script))) || []
  })
  return { lacks: findBunApi(dir, entries) }
}

/** `npx` also takes a package's name with its scope and version. */
function isNodeProgram(dir: string, word: string): boolean {
  const name = word.replace(/^@[^/]+\//, '').replace(/@.*/, '')
  const file = /^\w/.test(name) ? installedProgram(dir, name) : undefined
  return file !== undefined && startsNode.test(startOf(file, wrapperBytesMax))
}

/** Looks at the entries, and at the project's files that they import without a condition. */
function findBunApi(dir: string, entries: readonly string[]): string | undefined {
  const files = new Set(entries)
  for (const file of files) {
    const { code, imports } = sourceOf(file)
    const own = imports.flatMap(({ specifier }): [string, string][] => {
      const found = specifier.startsWith('.') && fileAt(resolve(dirname(file), specifier))
      return found && isCode(found) ? [[specifier, found]] : []
    })
    if (own.length === 0 && !namesBun.test(code)) continue
    const { found, alwaysImported } = embeddedFeatureIn(code, new Map(own))
    if (found !== undefined && namesBun.test(found)) return `${found} in ${relativePath(dir, file)}`
    for (const one of alwaysImported) files.add(one)
  }
  return undefined
}

function sourceOf(file: string): Source {
  try {
    return readSource(file, textAt(file))
  } catch {
    // The service's start reports code that does not compile.
    return { code: '', imports: [] }
  }
}
